"""Compares one pass through the HTTP router with one pass through HAProxy. Both have one thread, and nginx is their server.

    bench_http.py HTTP_MEMBER [cost] [writes] [idle]

cost     The proxy's CPU time per request with 8 connections, and the added median latency with one. The cases alternate, and each
         figure is the median of eleven rounds. HAProxy has its defaults, so it reuses connections to the server for writes too.
         "HAProxy, no reuse" opens one for each request, as the router does for a write.
writes   Two minutes of forwarded writes at full rate, with the numbers of descriptors and of TCP sockets in any state.
idle     The memory of 5,000 connections that are idle after one request.
"""
import collections
import pathlib
import re
import resource
import statistics
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "components/http"))
from routers import HOST, MIB, Cluster, skip_without
from namespaces import isolate

SERVER = f"{HOST}:8081"


def cpu_microseconds(process):
    return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{process.pid}/task").glob("*/schedstat")) / 1000


class Benchmark(Cluster):
    def prepare(self):
        self.setUp()
        self.processes.start_services([SERVER])
        self.start(SERVER=SERVER)
        report = 'done = function(all, latency) print("result", all.requests, latency:percentile(50)) end\n'
        (self.processes.directory / "read.lua").write_text(report)
        (self.processes.directory / "write.lua").write_text(report + 'wrk.method = "POST"\nwrk.body = string.rep("x", 100)\n')

    def load(self, kind, address, key, connections, seconds):
        return self.processes.start(["wrk", "-t1", f"-c{connections}", f"-d{seconds}", "-s", f"{kind}.lua", "-H", f"X-Tenant: {key}",
                                     f"http://{address}/"], stdout=subprocess.PIPE, text=True)

    def result(self, load):
        """Returns the number of requests, and their median latency in microseconds."""
        report = load.communicate()[0]
        assert "Non-2xx" not in report and "Socket errors" not in report, report
        return tuple(map(int, re.search(r"result\s+(\d+)\s+(\d+)", report).groups()))

    def cost(self):
        first, second = self.members
        defaults, no_reuse = f"{HOST}:8000", f"{HOST}:8001"
        (self.processes.directory / "haproxy.cfg").write_text(f"""
            global
              maxconn 400
              nbthread 1
            defaults
              mode http
              option forwardfor
            listen with_defaults
              bind {defaults}
              server nginx {SERVER}
            listen no_reuse
              bind {no_reuse}
              option http-server-close
              server nginx {SERVER}\n""")
        haproxy = self.processes.start(["haproxy", "-q", "-db", "-f", "haproxy.cfg"])
        time.sleep(1)
        for kind in "read", "write":
            cases = {"no proxy": (SERVER, "k", []), "HAProxy": (defaults, "k", [haproxy]), "HAProxy, no reuse": (no_reuse, "k", [haproxy]),
                     "router": (first.address, first.key, [first.process]),
                     "router, forwarded": (first.address, second.key, [first.process, second.process])}
            rounds = collections.defaultdict(list)
            for _ in range(11):
                for name, (address, key, proxies) in cases.items():
                    before = sum(map(cpu_microseconds, proxies))
                    requests, _ = self.result(self.load(kind, address, key, 8, 1))
                    cpu = (sum(map(cpu_microseconds, proxies)) - before) / requests
                    rounds[name].append((cpu, self.result(self.load(kind, address, key, 1, 1))[1]))
            medians = {name: [statistics.median(column) for column in zip(*values)] for name, values in rounds.items()}
            _, direct = medians.pop("no proxy")
            for name, (cpu, latency) in medians.items():
                print(f"{kind}, {name}: {cpu:.0f} µs of CPU time ({cpu / medians['HAProxy'][0]:.2f}), {latency - direct} µs more latency")

    def writes(self):
        first, second = self.members
        load, descriptors, sockets = self.load("write", first.address, second.key, 64, 120), 0, 0
        while load.poll() is None:
            descriptors = max(descriptors, first.descriptors(), second.descriptors())
            sockets = max(sockets, pathlib.Path("/proc/net/tcp").read_text().count("\n"))
            time.sleep(1)
        print(f"{self.result(load)[0]} writes without an error; at most {descriptors} descriptors in a member, and {sockets} sockets")

    def idle(self):
        first = self.members[0]
        before = first.peak_memory()
        for _ in range(5000):
            assert self.begin("GET /").response()[0] == 200
        assert first.descriptors() > 5000, "the router has closed connections; increase ulimit -n"
        print(f"5,000 idle connections: {(first.peak_memory() - before) / MIB:.0f} MiB")


skip_without("haproxy", "nginx", "wrk")
isolate()
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
benchmark = Benchmark()
try:
    benchmark.prepare()
    for part in sys.argv[2:] or ["cost", "writes", "idle"]:
        getattr(benchmark, part)()
finally:
    benchmark.doCleanups()
