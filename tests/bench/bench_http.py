"""The HTTP router's use of descriptors and memory, in front of nginx. survey/routers.py has its CPU time.

    bench_http.py HTTP_MEMBER [writes] [idle]

writes   Two minutes of forwarded writes at full rate, with the numbers of descriptors and of TCP sockets in any state.
idle     The memory of 5,000 connections that are idle after one request.
"""
import pathlib
import re
import resource
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "components/http"))
from routers import HOST, MIB, Cluster, skip_without
from namespaces import isolate

SERVER = f"{HOST}:8081"


class Benchmark(Cluster):
    def prepare(self):
        self.setUp()
        self.processes.start_services([SERVER])
        self.start(SERVER=SERVER)
        report = 'done = function(all, latency) print("result", all.requests, latency:percentile(50)) end\n'
        (self.processes.directory / "write.lua").write_text(report + 'wrk.method = "POST"\nwrk.body = string.rep("x", 100)\n')

    def load(self, kind, address, key, connections, seconds):
        return self.processes.start(["wrk", "-t1", f"-c{connections}", f"-d{seconds}", "-s", f"{kind}.lua", "-H", f"X-Tenant: {key}",
                                     f"http://{address}/"], stdout=subprocess.PIPE, text=True)

    def result(self, load):
        """Returns the number of requests, and their median latency in microseconds."""
        report = load.communicate()[0]
        assert "Non-2xx" not in report and "Socket errors" not in report, report
        return tuple(map(int, re.search(r"result\s+(\d+)\s+(\d+)", report).groups()))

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


skip_without("nginx", "wrk")
isolate()
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
benchmark = Benchmark()
try:
    benchmark.prepare()
    for part in sys.argv[2:] or ["writes", "idle"]:
        getattr(benchmark, part)()
finally:
    benchmark.doCleanups()
