#!/usr/bin/env python3
"""Compares the CPU time that a proxy needs for a request, with the ring table and with its own consistent hash.

    python3 -B tests/bench/bench_proxies.py haproxy|nginx [RUNS]

wrk sends requests of 10,000 tenants to five services. The two configurations take turns, two seconds each.
Both reuse their connections to the services.
"""
import os
import pathlib
import random
import re
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "proxies"))
from proxies import HOST, PROXIES, Processes
from table_server import Table, TableServer

SERVICES = [f"{HOST}:{8080 + number}" for number in range(5)]
SCRIPT = """
local requests = {}
function init() for i = 1, 10000 do requests[i] = wrk.format("GET", "/", {["X-Tenant"] = "tenant-" .. i}) end end
function request() return requests[math.random(#requests)] end
"""
# The edits that send the requests to a plain backend instead.
OWN_HASH = {
    "haproxy": [("  default_backend tenants\n", "  default_backend plain\nbackend plain\n  balance hdr(x-tenant)\n  hash-type consistent\n" +
                 "".join(f"  server s{number} {address}\n" for number, address in enumerate(SERVICES)))],
    "nginx": [("http://tenants", "http://plain"),
              ("  upstream tenants {", "upstream plain { hash $http_x_tenant consistent; " +
               "".join(f"server {address}; " for address in SERVICES) + "keepalive 256; }\n  upstream tenants {")],
}


def cpu_seconds(proxy):
    fields = [pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in proxy.workers()]
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")


def microseconds(kind, edits):
    with PROXIES[kind]([server.address], PROXIES[kind].keep_alive + edits) as proxy:
        proxy.await_ring(server.table.tag)
        (proxy.directory / "keys.lua").write_text(SCRIPT)
        before = cpu_seconds(proxy)
        report = subprocess.check_output(["wrk", "-t1", "-c32", "-d2s", "-s", proxy.directory / "keys.lua", f"http://{proxy.address}/"], text=True)
        assert "Non-2xx" not in report, report
        return 1e6 * (cpu_seconds(proxy) - before) / int(re.search(r"(\d+) requests in", report)[1])


names = list("abcde")
server = TableServer(Table(dict(zip(names, SERVICES)), random.choices(names, k=1 << 18)))
with Processes() as processes:
    processes.start_services(SERVICES)
    kind = sys.argv[1]
    runs = [(microseconds(kind, OWN_HASH[kind]), microseconds(kind, [])) for _ in range(int((sys.argv[2:] or [5])[0]))]
print(f"{kind}: {statistics.median(own for own, _ in runs):.1f} us with its own hash, {statistics.median(ours for _, ours in runs):.1f} us "
      "with the table; the ratios are", ", ".join(f"{ratio:.2f}" for ratio in sorted(ours / own for own, ours in runs)))
