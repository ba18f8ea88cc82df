#!/usr/bin/env python3
"""Measures the guide's shop as three instances on this machine, with wrk and a dedicated PostgreSQL server.

    bench_shop.py speed SHOP [OTHER_SHOP...]    requests a second without a proxy, so that two thirds are forwarded
    bench_shop.py restart SHOP [CONNECTIONS]    2000 connections through HAProxy, while the instances restart one by one

`speed` runs one wrk with the guide's load.lua and 32 connections against each instance. The programs take turns, and each is compared
with the last. `restart` fails if a request fails, or if an update is lost or repeated.
"""
import os
import pathlib
import re
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "programs"))
from shops import EXAMPLES, HOSTS, Shops

ROUNDS, SECONDS = 2, 4


def cpu_seconds(shops):
    fields = [pathlib.Path(f"/proc/{each.pid}/stat").read_text().rpartition(")")[2].split() for each in shops.running.values()]
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")


def load(shops):
    """Returns the requests a second, and the instances' CPU time for each request in microseconds."""
    before = cpu_seconds(shops)
    runs = [shops.start(["wrk", "-t1", "-c32", f"-d{SECONDS}s", "--timeout=20s", "-s", EXAMPLES / "services/load.lua",
                         f"http://{host}:8080"], stdout=subprocess.PIPE, text=True) for host in HOSTS.values()]
    reports = "".join(run.communicate()[0] for run in runs)
    assert not re.search("Socket errors|Non-2xx", reports), reports
    requests = sum(map(int, re.findall(r"(\d+) requests in", reports)))
    return sum(map(float, re.findall(r"Requests/sec: +(\S+)", reports))), 1e6 * (cpu_seconds(shops) - before) / requests


def speed(programs):
    samples = {program: [] for program in programs}
    for program in ROUNDS * programs:
        with Shops(program) as shops:
            shops.launch(*HOSTS)
            shops.wait_until_balanced()
            load(shops)  # Loads the tenants, and fills their carts.
            samples[program] += [load(shops), load(shops)]
    medians = {program: [statistics.median(column) for column in zip(*rows)] for program, rows in samples.items()}
    for program, (rate, time) in medians.items():
        print(f"{program}: {rate:.0f} requests a second ({min(samples[program])[0]:.0f} to {max(samples[program])[0]:.0f}), "
              f"{rate / medians[programs[-1]][0]:.2f} times the last; the instances compute {time:.0f} us for each")


def restart(program, connections="2000"):
    with Shops(program) as shops:
        shops.launch(*HOSTS)
        print(shops.add_anvils_through_a_rolling_restart(int(connections), 1000, edits=[("connect 60s", "connect 500ms")]))


if len(sys.argv) < 3 or sys.argv[1] not in ("speed", "restart"):
    sys.exit(__doc__)
speed(sys.argv[2:]) if sys.argv[1] == "speed" else restart(*sys.argv[2:])
