#!/usr/bin/env python3
"""Measures the guide's shop as three instances on this machine, with wrk and a dedicated PostgreSQL server.

    bench_shop.py speed SHOP                    reads and writes, with and without the state map
    bench_shop.py restart SHOP [CONNECTIONS]    2000 connections through HAProxy, while the instances restart one by one

`speed` runs one wrk with 32 connections against each instance, on 900 carts of five products. The variants take turns, and it prints
the medians. Without the state map, the expiry is 0 and no request is forwarded, as in a stateless service. PostgreSQL doesn't
call fsync(). `restart` fails if a request fails, or if an update is lost or repeated.
"""
import collections
import contextlib
import itertools
import os
import pathlib
import re
import statistics
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "programs"))
from shops import HOSTS, Shops

ROUNDS, SECONDS = 3, 3
REQUESTS = {"Reads": '"GET", "/cart"', "Writes": '"POST", "/cart/product1"'}
FILL = """
CREATE EXTENSION pg_stat_statements;
INSERT INTO prices SELECT 'product' || n, n FROM generate_series(1, 5) n;
INSERT INTO carts SELECT 'tenant-' || n, 1 FROM generate_series(0, 2999) n;
INSERT INTO cart_items SELECT customer, product, 1 FROM carts, prices;
ANALYZE
"""


def counters(shops):
    """The queries so far, and the CPU time of the instances and of PostgreSQL in microseconds."""
    server = shops.database.process.pid
    backends = pathlib.Path(f"/proc/{server}/task/{server}/children").read_text().split()
    ticks = 0
    for pid in *backends, *(each.pid for each in shops.running.values()):
        with contextlib.suppress(OSError):  # The backend of psql may just have exited.
            ticks += sum(map(int, pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]))
    return int(shops.database.query("SELECT sum(calls) FROM pg_stat_statements")), 1e6 * ticks / os.sysconf("SC_CLK_TCK")


def load(shops, customers, request, seconds=SECONDS):
    """`customers` lists those that are sent to each instance. Returns the requests a second, and the counters for each request."""
    before, runs = counters(shops), []
    for name, host in HOSTS.items():
        (shops.directory / f"{name}.lua").write_text(
            f"math.randomseed({len(runs)}) local all = {{{', '.join(map(repr, customers[name]))}}}\n"
            f"function request() return wrk.format({request}, {{['X-Tenant'] = all[math.random(#all)]}}) end")
        runs.append(shops.start(["wrk", "-t1", "-c32", f"-d{seconds}s", "--timeout=20s", "-s", f"{name}.lua", f"http://{host}:8080"],
                                stdout=subprocess.PIPE, text=True))
    reports = "".join(run.communicate()[0] for run in runs)
    assert not re.search("Socket errors|Non-2xx", reports), reports
    requests = sum(map(int, re.findall(r"(\d+) requests in", reports)))
    return sum(map(float, re.findall(r"Requests/sec: +(\S+)", reports))), *((new - old) / requests for new, old in zip(counters(shops), before))


def speed(program):
    samples = collections.defaultdict(list)
    for expiry in ROUNDS * ["0", "60000"]:
        with Shops(program, database_settings=["--shared_preload_libraries=pg_stat_statements"], CART_EXPIRY_MS=expiry) as shops:
            shops.database.query(FILL)
            key_file = shops.directory / "key"
            key_file.touch(0o600)
            key_file.write_text(os.urandom(32).hex())
            shops.launch(*HOSTS, LIFERING_KEY_FILE=str(key_file))
            own = {name: list(itertools.islice(shops.customers_of(name), 300)) for name in HOSTS}
            variants = {"Without the state map": own} if expiry == "0" else {
                "State map, sent to the owner": own, "State map, sent to any member": dict.fromkeys(HOSTS, sum(own.values(), []))}
            time.sleep(3)  # The tokens settle.
            load(shops, own, REQUESTS["Reads"], 1)
            for (kind, request), (variant, customers) in itertools.product(REQUESTS.items(), variants.items()):
                samples[kind, variant].append(load(shops, customers, request))
    print("| Workload | Service | Requests per second | Queries per request | CPU time per request |")
    for (kind, variant), rows in sorted(samples.items()):
        rate, queries, cpu_time = map(statistics.median, zip(*rows))
        print(f"| {kind} | {variant} | {rate:,.0f} | {queries:.3f} | {cpu_time:.0f} µs |")


def restart(program, connections="2000"):
    with Shops(program) as shops:
        shops.launch(*HOSTS)
        print(shops.add_anvils_through_a_rolling_restart(int(connections), 1000, edits=[("connect 60s", "connect 500ms")]))


if len(sys.argv) < 3 or sys.argv[1] not in ("speed", "restart"):
    sys.exit(__doc__)
speed(sys.argv[2]) if sys.argv[1] == "speed" else restart(*sys.argv[2:])
