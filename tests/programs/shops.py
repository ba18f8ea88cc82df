"""Three members of the guide's shop with a dedicated PostgreSQL server, for shop_test.py and bench/bench_shop.py."""
import os
import pathlib
import re
import resource
import signal
import socket
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / "support"), str(TESTS / "proxies")]
from proxies import EXAMPLES, PATIENCE, Haproxy, Processes, fetch, eventually
from servers import Postgres

# Loopback addresses of this run alone, so that their fixed ports are free.
HOSTS = {f"shop-{number}": socket.inet_ntoa((127 << 24 | number << 22 | os.getpid()).to_bytes(4, "big")) for number in (1, 2, 3)}
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

# Each request adds one anvil, so one that is lost or repeated shows in the sum. After the file `enough` has appeared, wrk only
# reads, and makes the file `completed` once it has the responses to all additions. wrk discards the first request that it makes.
ADD_ANVILS = """
local requests, sent, added, is_enough = 0, 0, 0, false
function request()
  requests = requests + 1
  if requests % 100 == 0 and not is_enough then is_enough = os.remove("enough") end
  local headers = { ["X-Tenant"] = "tenant-" .. math.random(TENANTS) }
  if requests == 1 or is_enough then return wrk.format("GET", "/cart", headers) end
  sent = sent + 1
  return wrk.format("POST", "/cart/anvil", headers, "")
end
function response(status, headers, body)
  if body == "added\\n" then added = added + 1 elseif status ~= 200 then print(status, body) end
  if is_enough and added == sent then
    local file = io.open("completed", "w")
    file:write(added)
    file:close()
    wrk.thread:stop()
  end
end
"""


class Shops(Processes):
    def __init__(self, program, **variables):
        super().__init__()
        self.program, self.variables, self.running = os.path.abspath(program), variables, {}
        self.database = Postgres(self)
        self.database.query((EXAMPLES / "services/schema.sql").read_text())

    def launch(self, *names):
        """Returns when these members are ready."""
        for name in names:
            self.running[name] = self.start([self.program], stderr=self.enter_context(open(self.directory / name, "a")), env={
                "LIFERING_NAME": name, "LIFERING_CLUSTER": "shop", "INSTANCE_IP": HOSTS[name],
                "LIFERING_JOIN": ",".join(HOSTS.values()), "DATABASE": self.database.address, **self.variables})
        for name in names:
            eventually(lambda: fetch(f"{HOSTS[name]}:7947", "/ready")[0] == 200, (self.directory / name).read_text)

    def wait_until_balanced(self):
        def gauges(name):
            pages = "".join(fetch(f"{host}:7947", "/metrics")[1].decode() for host in HOSTS.values())
            return [int(value) for value in re.findall(rf"^lifering_ownership_{name}{{.*}} (\d+)", pages, re.M)]

        eventually(lambda: all(shards := gauges("shards")) and sum(shards) == 16384 and not any(gauges("shards_moving")))

    def stop(self, name):
        self.running[name].terminate()
        assert self.running[name].wait(PATIENCE) == 0, (self.directory / name).read_text()

    def add_anvils_through_a_rolling_restart(self, connections, tenants, script="", edits=()):
        """wrk calls HAProxy, which has the guide's configuration. Fails unless every request has succeeded, and the database
        has each addition once when all members have stopped. Returns wrk's report."""
        class Proxy(Haproxy):
            max_connections = connections + 100

        edits = [("global\n", "global\n  setenv LIFERING_RING_tenants tenants\n"), *edits]
        proxy = self.enter_context(Proxy([f"{host}:7947" for host in HOSTS.values()], edits, token=""))
        eventually(lambda: fetch(proxy.address, "/cart", headers={"X-Tenant": "acme"})[0] == 200, proxy.log)
        (self.directory / "add.lua").write_text(ADD_ANVILS.replace("TENANTS", str(tenants)) + script)
        report, completed = self.directory / "report", self.directory / "completed"
        wrk = self.start(["wrk", "-t1", f"-c{connections}", "-d1h", f"--timeout={PATIENCE}s", "--latency", "-s", "add.lua",
                          f"http://{proxy.address}"], stdout=self.enter_context(open(report, "w")))
        eventually(lambda: int(self.database.query("SELECT count(*) FROM lifering_tenants")) > tenants // 2)
        for name in HOSTS:
            self.stop(name)
            self.launch(name)
            time.sleep(1)  # So that it serves some requests before the next member stops.
        (self.directory / "enough").touch()
        try:
            eventually(lambda: completed.exists() and completed.read_text(), lambda: "an addition has failed")
        finally:
            wrk.send_signal(signal.SIGINT)
            wrk.wait(PATIENCE)
            assert not re.search("Socket errors|Non-2xx", report.read_text()), report.read_text()[-3000:]
        for name in HOSTS:
            self.stop(name)
        stored = sum(map(int, re.findall(r"(\d+) anvil", self.database.query("SELECT encode(state, 'escape') FROM lifering_tenants"))))
        assert stored == int(completed.read_text()), f"{completed.read_text()} anvils were added, and {stored} are stored"
        return f"{report.read_text()}No request has failed, and each of the {stored} additions is stored once."
