#!/usr/bin/env python3
"""lifering::cache beside groupcache, and then lifering-cache beside memcached, in about three minutes.

    tests/bench/bench_loader.py [BUILD TREE [restart|many|unhealthy|memcached]...]

It needs root, for network namespaces, and nftables. The tree, by default build/release, needs the targets bench_loader and lifering-cache-server.
The yardsticks need golang-go, golang-github-golang-groupcache-dev, memcached and libmemcached-tools.
The two caches take turns, since the speed of a shared machine drifts.
Each figure is a median, with the range beside it.
"""
import contextlib
import ctypes
import itertools
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "support/hosts"))
import namespaces

TURNS = 7


class Member:
    """A process of bench_loader.cpp or of its twin in Go."""

    def __init__(self, program, index, members, mebibytes=256, replicas=1, joining=False):
        self.command = [str(each) for each in (program, index, members, mebibytes, replicas)] + ["joining"] * joining
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process.stdout.readline()

    def request(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        return float(self.process.stdout.readline())

    def stop(self):
        self.process.communicate()

    def cpu_seconds(self):
        # This is the clock of clock_getcpuclockid(), which includes threads that have ended.
        return time.clock_gettime(~self.process.pid << 3 | 2)


def settle(members):
    for each in members:
        print("settle", file=each.process.stdin, flush=True)
    for each in members:
        float(each.process.stdout.readline())


def start_cluster(program, size, **settings):
    members = [Member(program, index, size, **settings) for index in range(size)]
    settle(members)
    settle(members)
    return members


def stop(*clusters):
    for members in clusters:
        for each in members:
            each.stop()


def report(title, values, digits=2):
    spread = f"  ({min(values):.{digits}f} to {max(values):.{digits}f})" if len(values) > 1 else ""
    print(f"{title:<72}{statistics.median(values):9.{digits}f}{spread}", flush=True)


def in_own_network(function):
    """Runs the function in a new network namespace, so that both caches can use the same ports concurrently."""
    namespaces.isolate()
    return function()


def hit_rate_after_restart(program, full):
    members = start_cluster(program, 3, **({"mebibytes": 2, "replicas": 2} if full else {}))
    count = 500 if full else 20_000

    def get(prefix, keys):
        members[0].request("keys", prefix, keys, "all")
        members[0].request("get 1 16")

    get("hot", count)
    for turn in range(12 if full else 0):
        get(f"cold{turn}:", 2500)
        time.sleep(0.1)  # Local copies would keep the reads from the owners.
        get("hot", count)
    for each in members:
        each.stop()
        each.start()
        settle([each])
        settle(members)
    get("hot", count)
    loads = sum(each.request("loads") for each in members)
    stop(members)
    return 1 - loads / count


def restart(programs):
    for full, title in ((False, "hit rate after a rolling restart"), (True, "the same for hot keys of a full cache")):
        for name, program in zip(("lifering", "groupcache"), programs):
            report(f"{title}: {name}", [in_own_network(lambda: hit_rate_after_restart(program, full))], 4)


def many(program):
    requester, *owners = members = start_cluster(program, 3)
    microseconds = ([], [])
    for turn, (side, command) in itertools.product(range(TURNS), enumerate(("get 1 1", "many 100"))):
        for each in owners:
            each.request("keys", f"{turn}:{side}:", 7500, "own")
            each.request("many 100")
        keys = requester.request("keys", f"{turn}:{side}:", 7500, "foreign")
        before = sum(each.cpu_seconds() for each in members)
        requester.request(command)
        microseconds[side].append((sum(each.cpu_seconds() for each in members) - before) / keys * 1e6)
    if requester.request("loads") != 0:
        sys.exit("a get that should have hit has called the loader")
    report("a hit on another of three members: microseconds, by get()", microseconds[0], 1)
    report("  by get_many() of 100", microseconds[1], 1)
    report("  get_many(), get() = 1", [b / a for a, b in zip(*microseconds)], 3)
    stop(members)


def get_concurrently(members, prefix, count, timeout, first=None):
    """Returns how many gets fail. The member `first` requests the keys a moment before the others."""
    for each in members + [first] * bool(first):
        each.request("keys", prefix, count, "all")
    if first:
        first.request("start", timeout)
        time.sleep(0.05)
    for each in members:
        print("failures", timeout, file=each.process.stdin, flush=True)
    return sum(float(each.process.stdout.readline()) for each in members)


@contextlib.contextmanager
def lost_large_packets(_):
    subprocess.run(["nft", "add table ip unhealthy; add chain ip unhealthy out { type filter hook output priority 0; };"
                    "add rule ip unhealthy out tcp dport 8700 meta length > 200 drop"], check=True)
    yield
    subprocess.run(["nft", "flush ruleset"], check=True)


@contextlib.contextmanager
def starved_thread(member):
    """Stops only the cache's thread, so the member still acks gossip's pings."""
    attach, detach, any_thread = 16, 17, 0x40000000
    threads = Path(f"/proc/{member.process.pid}/task").iterdir()
    thread = next(int(each.name) for each in threads if (each / "comm").read_text() == "lifering-shards\n")
    ptrace = ctypes.CDLL(None).ptrace
    ptrace(attach, thread, None, None)
    os.waitpid(thread, any_thread)
    yield
    ptrace(detach, thread, None, None)


def failed_gets(program, title, timeout, joining=False, load_time=0, fault=contextlib.nullcontext):
    """Three healthy members request 50 keys. The cluster is new, so they don't know yet that the fourth is unhealthy."""
    faulty, *healthy = members = start_cluster(program, 4, joining=joining)
    faulty.request("loader", load_time)
    with fault(faulty):
        began = time.monotonic()
        failed = get_concurrently(healthy, "key" * 100, 50, timeout, faulty if load_time else None)
        report(f"failed gets, {title}, timeout {timeout} ms", [failed], 0)
        report("  seconds until the last response", [time.monotonic() - began])
    stop(members)


def unhealthy(program):
    cases = {"all are joining": {"joining": True},
             "one loader fails": {"load_time": -1},
             "one loader hangs": {"load_time": 3_600_000},
             "an owner gets no large packets": {"fault": lost_large_packets},
             "an owner's thread is starved": {"fault": starved_thread}}
    for (title, settings), timeout in itertools.product(cases.items(), (1000, 10_000)):
        in_own_network(lambda: failed_gets(program, title, timeout, **settings))

    faulty, *healthy = members = in_own_network(lambda: start_cluster(program, 20))
    for each in members:
        each.request("loader 3000")
    for title, load_time in ("healthy members", 3000), ("members, one of which hangs", 3_600_000):
        faulty.request("loader", load_time)
        before = sum(each.request("loads") for each in members)
        failed = get_concurrently(healthy, f"{load_time}:", 1, 10_000, faulty)
        report(f"loads of 3 s for one key among 20 {title}", [sum(each.request("loads") for each in members) - before], 0)
        report("  failed gets", [failed], 0)
    stop(members)


def build_groupcache(directory):
    yardstick = Path(directory) / "groupcache"
    subprocess.run(["go", "build", "-o", yardstick, HERE / "yardstick/groupcache/main.go"], check=True,
                   env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode"})
    return yardstick


def main():
    tree = Path(sys.argv[1]) if len(sys.argv) > 1 else HERE / "../../build/release"
    benchmarks = sys.argv[2:] or ["restart", "many", "unhealthy", "memcached"]
    if "restart" in benchmarks:
        with tempfile.TemporaryDirectory() as work:
            restart([tree / "bin/bench_loader", build_groupcache(work)])
    if "many" in benchmarks:
        in_own_network(lambda: many(tree / "bin/bench_loader"))
    if "unhealthy" in benchmarks:
        unhealthy(tree / "bin/bench_loader")
    if "memcached" in benchmarks:
        in_own_network(lambda: subprocess.run(["bash", HERE / "bench_cache.sh", tree / "bin/lifering-cache"], check=True))


if __name__ == "__main__":
    main()
