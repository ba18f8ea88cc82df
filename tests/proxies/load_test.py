"""Very unequal tenants, sent by wrk through a proxy to five balanced instances: load_test.py haproxy|nginx ROUTE_TENANTS"""
import collections
import contextlib
import os
import re
import signal
import subprocess
import sys
import time

from proxies import HOST, PATIENCE, PROXIES, Processes, fetch, eventually, skip_without

Proxy, ROUTE_TENANTS = PROXIES[sys.argv[1]], sys.argv[2]
skip_without(*Proxy.needs, "wrk")
NUMBERS = range(5)

# Draws 300 tenants by Zipf's law, and prints which instance has served each request. The delay leaves CPU time for other tests.
SCRIPT = """
local sums, total = {}, 0
for rank = 1, 300 do total = total + rank ^ -1.3; sums[rank] = total end
function delay() return 10 end
function request()
  local draw, rank = math.random() * total, 1
  while sums[rank] < draw do rank = rank + 1 end
  return wrk.format("GET", "/", {["X-Tenant"] = "tenant-" .. rank})
end
function response(status, headers, body)
  io.write("from ", body:match("served by (%w+)") or status, "\\n")
  io.flush()
end
"""


def start_instance(number):
    """With a MAX_WIDTH above 1, an instance forwards nothing, so only the proxy's routing can balance the load."""
    control = f"{HOST}:{7100 + number}"
    instance = processes.start([ROUTE_TENANTS], stderr=subprocess.DEVNULL, env=os.environ | {
        "INSTANCE_IP": HOST, "LIFERING_NAME": f"n{number}", "LIFERING_CLUSTER": "shop", "LIFERING_BIND": f"{HOST}:{7000 + number}",
        "LIFERING_SEEDS": f"{HOST}:7000,{HOST}:7001", "LIFERING_SERVICE": f"{HOST}:{8080 + number}", "LIFERING_CONTROL": control,
        "MAX_WIDTH": "8", "MIN_LOAD": "10", "INTERVAL_MS": "1500"})
    if number > 0:  # The first waits for the second seed.
        eventually(lambda: fetch(control, "/ready")[0] == 200, lambda: f"n{number} did not start")
    return instance


def responses():
    """The instance, or else the status, of every response so far."""
    return re.findall(r"^from (\w+)\n", (processes.directory / "wrk").read_text(), re.M)


def next_responses(count):
    first, deadline = len(responses()), time.monotonic() + 2 * PATIENCE
    while len(responses()) < first + count:
        assert wrk.poll() is None, "wrk exited early"
        assert time.monotonic() < deadline, "the responses have stopped"
        time.sleep(0.2)
    return collections.Counter(responses()[first:])


def busiest(counts):
    return max(counts.values()) * len(NUMBERS) / counts.total()


with contextlib.ExitStack() as stack:
    processes = stack.enter_context(Processes())
    instances = [start_instance(number) for number in NUMBERS]
    proxy = stack.enter_context(Proxy([f"{HOST}:{7100 + number}" for number in NUMBERS]))
    eventually(lambda: proxy.gauge("members") == 5 and fetch(proxy.address, "/")[0] == 200)
    (processes.directory / "tenants.lua").write_text(SCRIPT)
    wrk = processes.start(["wrk", "-t1", "-c16", "-d1h", "--timeout", "60s", "-s", "tenants.lua", f"http://{proxy.address}/"],
                          stdout=stack.enter_context(open(processes.directory / "wrk", "w")))

    peaks = [busiest(next_responses(400))]
    assert peaks[0] > 1.3, f"the initial load is too even to test the balancer: {peaks}"
    eventually(lambda: peaks.append(busiest(next_responses(4000))) or peaks[-1] <= 1.2, lambda: f"no balance: {peaks}")
    print("busiest instance / mean:", ", ".join(f"{peak:.2f}" for peak in peaks))

    for number in NUMBERS:
        instances[number].terminate()
        instances[number].wait()
        instances[number] = start_instance(number)
        eventually(lambda: next_responses(100)[f"n{number}"] > 0)
    instances[2].kill()
    eventually(lambda: proxy.gauge("members") == 4)
    next_responses(500)

    wrk.send_signal(signal.SIGINT)
    wrk.wait()
    failures = re.findall(r"Socket errors.*|Non-2xx.*", (processes.directory / "wrk").read_text())
    print(f"{len(responses())} requests through a rolling restart and a kill; failures: {failures or 'none'}")
    assert not failures, proxy.log()
