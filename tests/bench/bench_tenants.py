#!/usr/bin/env python3
"""Compares three members of lifering::tenants with pgbench, on a dedicated PostgreSQL server that syncs to disk. The two take turns, each with
32 callers. Ours are all at one member, which doesn't hold the hot tenant.

    bench_tenants.py BENCH_TENANTS [ROUNDS [SECONDS]]
"""
import contextlib
import os
import pathlib
import re
import socket
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers

ROUNDS, SECONDS = map(int, sys.argv[2:] + ["3", "4"][len(sys.argv) - 2:])
HOSTS = [socket.inet_ntoa((127 << 24 | number << 22 | os.getpid()).to_bytes(4, "big")) for number in (1, 2, 3)]
UPDATE = "UPDATE counters SET count = count + 1 WHERE key = :key"
KEYED = (f"WITH changed AS ({UPDATE} RETURNING key) INSERT INTO responses "
         "SELECT key, gen_random_uuid()::text, repeat(md5(random()::text), 10)::bytea, now() FROM changed")
CASES = [("reads of 1000 tenants", "read", 1000, "SELECT count FROM counters WHERE key = :key"),
         ("changes of 1000 tenants", "change", 1000, UPDATE), ("changes of 1000 tenants with keys", "keyed", 1000, KEYED),
         ("changes of one hot tenant", "change", 1, UPDATE)]


def rate_of_pgbench(keys, statement):
    report = subprocess.check_output([server.programs / "pgbench", "-nMprepared", "-c32", "-j2", f"-T{SECONDS}", "-f-", address],
                                     input=f"\\set key random(1, {keys})\n{statement};\n", text=True)
    return float(re.search(r"^tps = (\S+)", report, re.M)[1])


def request(member, *words):
    print(*words, file=member.stdin, flush=True)
    return float(member.stdout.readline())


def log_size():
    return int(server.query("SELECT pg_current_wal_insert_lsn() - '0/0'"))


with contextlib.ExitStack() as cleanup:
    server = servers.Postgres(cleanup, "--fsync=on", "-h", servers.HOST)
    address = server.address_in(servers.HOST)
    assert server.query("SHOW fsync") == "on"
    server.query("CREATE TABLE counters (key int PRIMARY KEY, count bigint); INSERT INTO counters SELECT generate_series(1, 1000), 0;"
                 "CREATE TABLE responses (tenant int, key text, response bytea, at timestamptz, PRIMARY KEY (tenant, key))")
    members = [servers.start(cleanup, [sys.argv[1], address, host, HOSTS[0]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
               for host in HOSTS]
    caller = [each for each in members if not request(each, "holds")][0]
    request(caller, "change", 1000, 2)
    for title, kind, keys, statement in CASES:
        pairs = [(request(caller, kind, keys, SECONDS), rate_of_pgbench(keys, statement)) for _ in range(ROUNDS)]
        ours, theirs = map(statistics.median, zip(*pairs))
        ratios = ", ".join(f"{a / b:.2f}" for a, b in pairs)
        print(f"{title}: {ours:.0f} a second, and PostgreSQL alone {theirs:.0f}; the ratios are {ratios}", flush=True)
    before = log_size()
    changes = request(caller, "keyed", 1000, SECONDS) * SECONDS
    print(f"a change with a key writes {(log_size() - before) / changes:.0f} bytes of log")
