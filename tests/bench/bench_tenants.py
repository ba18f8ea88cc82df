#!/usr/bin/env python3
"""Compares lifering::tenants with pgbench, each with 32 callers, on a PostgreSQL of its own that syncs to disk. The two take turns.

    bench_tenants.py BENCH_TENANTS [ROUNDS [SECONDS]]
"""
import contextlib
import pathlib
import re
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers

ROUNDS, SECONDS = map(int, sys.argv[2:] + ["3", "4"][len(sys.argv) - 2:])
UPDATE = "UPDATE counters SET count = count + 1"
CASES = [("changes of one hot tenant", "change", 1, UPDATE), ("changes of 1000 tenants", "change", 1000, UPDATE),
         ("reads of 1000 tenants", "read", 1000, "SELECT count FROM counters")]


def rate_of_pgbench(keys, statement):
    report = subprocess.check_output([server.programs / "pgbench", "-nMprepared", "-c32", "-j2", f"-T{SECONDS}", "-f-", address],
                                     input=f"\\set key random(1, {keys})\n{statement} WHERE key = :key;\n", text=True)
    return float(re.search(r"^tps = (\S+)", report, re.M)[1])


def rate_of_tenants(kind, keys, seconds=SECONDS):
    print(kind, keys, seconds, file=program.stdin, flush=True)
    return float(program.stdout.readline())


with contextlib.ExitStack() as cleanup:
    server = servers.Postgres(cleanup, "--fsync=on", "-h", servers.HOST)
    address = server.address_in(servers.HOST)
    assert server.query("SHOW fsync") == "on"
    server.query("CREATE TABLE counters (key int PRIMARY KEY, count bigint); INSERT INTO counters SELECT generate_series(1, 1000), 0")
    program = servers.start(cleanup, [sys.argv[1], address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    rate_of_tenants("read", 1, 1)
    for title, kind, keys, statement in CASES:
        pairs = [(rate_of_tenants(kind, keys), rate_of_pgbench(keys, statement)) for _ in range(ROUNDS)]
        ours, theirs = map(statistics.median, zip(*pairs))
        ratios = ", ".join(f"{a / b:.2f}" for a, b in pairs)
        print(f"{title}: {ours:.0f} a second, and PostgreSQL alone {theirs:.0f}; the ratios are {ratios}", flush=True)
