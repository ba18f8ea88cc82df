#!/usr/bin/env python3
"""Overloads one member of lifering::tenants, and prints the table of measurements.md. It takes about 12 minutes.

    bench_overload.py BENCH_OVERLOAD [database|CPU]...

database  A trigger makes PostgreSQL take 5 ms for each saved tenant. With 4 store threads, the limit is 800 saves a second.
CPU       Each change computes for 5 ms, and the member has a quarter of a core. The limit is 50 changes a second. This needs root.

The load and the results are relative to these limits, which leave no time for any overhead. The first seconds of each overload count too.
Exits with 1 if fewer than three quarters of the limit succeed.
"""
import contextlib
import os
import pathlib
import socket
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers

HOSTS = [socket.inet_ntoa((127 << 24 | number << 22 | os.getpid()).to_bytes(4, "big")) for number in (1, 2)]
TENANTS = 100_000
CAPACITY = {"database": 800, "CPU": 50}
SECONDS_BY_TIMEOUT = {1: 20, 3: 20, 15: 60}


def slow_down_saves(server):
    server.query("CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.005); RETURN new; END';"
                 "CREATE TRIGGER slow BEFORE INSERT ON lifering_tenants FOR EACH ROW EXECUTE FUNCTION slow()")


def limit_cpu(cleanup, process):
    root = pathlib.Path("/sys/fs/cgroup")
    is_v1 = (root / "cpu").is_dir()
    group = (root / "cpu" if is_v1 else root) / f"lifering-bench-{process.pid}"
    group.mkdir()
    cleanup.callback(group.rmdir)
    cleanup.callback(lambda: (process.kill(), process.wait()))
    (group / ("cpu.cfs_quota_us" if is_v1 else "cpu.max")).write_text("25000")
    (group / "cgroup.procs").write_text(str(process.pid))


def send(caller, cpu_us, rate, timeout, seconds):
    """For each result, the start and end times of its changes."""
    print(TENANTS, cpu_us, rate, 1000 * timeout, seconds, file=caller.stdin, flush=True)
    times = {"ok": [], "busy": [], "other": []}
    for line in iter(caller.stdout.readline, "\n"):
        name, began, ended = line.split()
        times[name].append((float(began), float(ended)))
    return times


def latencies(times):
    if len(times) < 2:
        return "-"
    percentiles = statistics.quantiles((1000 * (ended - began) for began, ended in times), n=100, method="inclusive")
    return " / ".join(f"{each:,.1f}" if each < 10 else f"{each:,.0f}" for each in (percentiles[49], percentiles[98]))


def measure(limit):
    """Prints the rows for one limit, and returns the lowest share of the capacity."""
    with contextlib.ExitStack() as cleanup:
        server = servers.Postgres(cleanup)
        holder, caller = (servers.start(cleanup, [sys.argv[1], server.address, host, HOSTS[0]],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) for host in HOSTS)
        send(caller, 0, 10, 15, 1)
        slow_down_saves(server) if limit == "database" else limit_cpu(cleanup, holder)
        capacity, cpu_us, shares = CAPACITY[limit], 5000 if limit == "CPU" else 0, []
        for factor in 2, 10:
            for timeout, seconds in SECONDS_BY_TIMEOUT.items():
                send(caller, cpu_us, capacity // 5, timeout, 3)
                times = send(caller, cpu_us, factor * capacity, timeout, seconds)
                rate = sum(ended < seconds for _, ended in times["ok"]) / seconds
                shares.append(rate / capacity)
                print(f"| {limit} | {factor} | {timeout} s | {rate:.0f} ({shares[-1]:.0%}) | {latencies(times['ok'])} | "
                      f"{latencies(times['busy'])} | {len(times['other']) / (factor * capacity * seconds):.1%} |", flush=True)
        return min(shares)


print("| Limited by | Load / capacity | Timeout | Successes/s | Latency of successes (ms) | Latency of `busy` (ms) | Timed out |")
print("| --- | --: | --: | --: | --: | --: | --: |")
sys.exit(min([measure(limit) for limit in sys.argv[2:] or CAPACITY]) < 0.75)
