"""Members of the guide's shop with a dedicated PostgreSQL server, for its tests and bench/bench_shop.py."""
import collections
import os
import pathlib
import re
import resource
import signal
import socket
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / "support/hosts"), str(TESTS / "proxies")]
from proxies import EXAMPLES, PATIENCE, Haproxy, Processes, eventually, fetch, skip_without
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
  if body:find("^version") then added = added + 1 elseif status ~= 200 then print(status, body) end
  if is_enough and added == sent then
    local file = io.open("completed", "w")
    file:write(added)
    file:close()
    wrk.thread:stop()
  end
end
"""


class Shops(Processes):
    def __init__(self, program, hosts=None, database_settings=(), **variables):
        """`hosts` has a namespaces.Host for each member. By default, the members are those of HOSTS, on loopback."""
        skip_without()
        super().__init__()
        self.program, self.hosts, self.variables, self.running = os.path.abspath(program), hosts, variables, {}
        self.ips = {name: host.ip for name, host in hosts.items()} if hosts else HOSTS
        self.database = Postgres(self, *database_settings)
        self.database.query((EXAMPLES / "services/shop/schema.sql").read_text())

    def spawn(self, name, **variables):
        words = self.hosts[name].inside(self.program) if self.hosts else [self.program]
        self.running[name] = self.start(words, stderr=self.enter_context(open(self.directory / name, "a")), env={
            "LIFERING_NAME": name, "LIFERING_CLUSTER": "shop", "INSTANCE_IP": self.ips[name], "PGAPPNAME": name,
            "LIFERING_ALLOW": "10.0.0.0/8,127.0.0.0/8",
            "LIFERING_SEEDS": ",".join(self.ips.values()), "DATABASE": self.database.address, **self.variables, **variables})

    def launch(self, *names, **variables):
        """Returns when these members are ready."""
        for name in names:
            self.spawn(name, **variables)
        for name in names:
            eventually(lambda: self.is_ready(name), lambda: self.log(name))

    def is_ready(self, name):
        return fetch(f"{self.ips[name]}:7947", "/ready")[0] == 200

    def log(self, name):
        return (self.directory / name).read_text()

    def before_each_update(self, statements):
        """Runs PL/pgSQL while a cart's row is locked. With RETURN NULL, the shop sees a conflict."""
        self.database.query(f"CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statements}; RETURN NEW; END $$;"
                            "CREATE TRIGGER hook BEFORE UPDATE ON carts FOR EACH ROW EXECUTE FUNCTION hook()")

    def delete_rows(self, customer):
        self.database.query(";".join(f"DELETE FROM {table} WHERE customer = '{customer}'" for table in ("cart_items", "carts")))

    def metric(self, member, name):
        found = re.search(rf"^lifering_{re.escape(name)} (\S+)", fetch(f"{self.ips[member]}:7947", "/metrics")[1].decode(), re.M)
        return float(found[1]) if found else 0

    def wait_for_one_ring(self):
        eventually(lambda: time.sleep(0.1) or all(self.metric(name, "ring_nodes") == len(self.running) for name in self.running))

    def customers_of(self, name):
        """Yields customers that this member owns, once all members have their shares."""
        self.wait_for_one_ring()
        for customer in (f"tenant-{number}" for number in range(3000)):
            if fetch(f"{self.ips[name]}:8080", "/cart", headers={"X-Tenant": customer})[1].startswith(name.encode()):
                yield customer

    def anvils(self):
        """The stored quantity for each customer."""
        rows = self.database.query("SELECT customer, quantity FROM cart_items WHERE product = 'anvil'")
        return collections.Counter({customer: int(count) for customer, count in (row.split("|") for row in rows.splitlines())})

    def stop(self, name):
        self.running[name].terminate()
        assert self.running[name].wait(PATIENCE) == 0, self.log(name)

    def add_anvils_through_a_rolling_restart(self, connections, tenants, script="", edits=()):
        """wrk calls HAProxy, which has the guide's configuration. Fails unless every request has succeeded, and the database
        has each addition once when all members have stopped. Returns wrk's report."""
        class Proxy(Haproxy):
            max_connections = connections + 100

        proxy = self.enter_context(Proxy([f"{host}:7947" for host in HOSTS.values()], edits, token=""))
        eventually(lambda: fetch(proxy.address, "/cart", headers={"X-Tenant": "acme"})[0] == 200, proxy.log)
        (self.directory / "add.lua").write_text(ADD_ANVILS.replace("TENANTS", str(tenants)) + script)
        report, completed = self.directory / "report", self.directory / "completed"
        wrk = self.start(["wrk", "-t1", f"-c{connections}", "-d1h", f"--timeout={PATIENCE}s", "--latency", "-s", "add.lua",
                          f"http://{proxy.address}"], stdout=self.enter_context(open(report, "w")))
        eventually(lambda: len(self.anvils()) > tenants // 2)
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
        stored = self.anvils().total()
        assert stored == int(completed.read_text()), f"{completed.read_text()} anvils were added, and {stored} are stored"
        return f"{report.read_text()}No request has failed, and each of the {stored} additions is stored once."
