"""Counts false failure reports while some members are starved of CPU time, in lifering and in hashicorp/memberlist.

    python3 tests/bench/starved_members.py AGENT [--members N] [--starved K] [--pause S] [--run S] [--seconds S]

This is the "Interval" experiment of the Lifeguard paper (Dadgar, Phillips and Currey, 2018) on real processes. Four
clusters run side by side. In each, K members are repeatedly stopped with SIGSTOP and briefly continued, all at the
same moments. Every member's report counts. Requires root, golang-go and golang-github-hashicorp-memberlist-dev.
"""
import argparse
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "support/hosts"))
import namespaces
from agents import Agent, wait_until_idle
from compare_clusters import RUNS
from servers import wait_until


def start_clusters(agent, memberlist, size, clusters):
    def command(kind, name, port, seed):
        if kind == "lifering":
            return [agent, "--name", name, "--cluster", "bench", "--bind", f"127.0.0.1:{port}", "--seeds", seed, "--log", "error"]
        return [memberlist, "-name", name, "-port", str(port), "-join", seed, "-configuration", kind]

    for number, kind in enumerate(each for each in RUNS if each != "erlang"):
        first_port = 20000 + 1000 * number
        members = clusters.setdefault(kind, [])
        for i in range(size):
            members.append(Agent(f"m{i}", command(kind, f"m{i}", first_port + i, f"127.0.0.1:{first_port}")))


def starve(members, pause, run, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for which, duration in (signal.SIGSTOP, pause), (signal.SIGCONT, run):
            for each in members:
                each.process.send_signal(which)
            time.sleep(duration)


def measure(given, clusters):
    namespaces.isolate("go")
    with tempfile.TemporaryDirectory() as directory:
        memberlist = f"{directory}/memberlist_agent"
        subprocess.run(["go", "build", "-o", memberlist, HERE / "yardstick/memberlist_agent/main.go"], check=True,
                       env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode"})
        start_clusters(given.agent, memberlist, given.members, clusters)
    everybody = [each for members in clusters.values() for each in members]
    wait_until(lambda: all(len(each.present) == given.members for each in everybody), "the clusters have formed")
    wait_until_idle()
    for each in everybody:
        each.failures.clear()
    starved = [each for members in clusters.values() for each in members[-given.starved:]]
    starve(starved, given.pause, given.run, given.seconds)
    time.sleep(10)  # The starved members must have delivered what they had queued.

    starved_names = {each.name for each in starved}
    print("| | healthy members reported as failed | starved members reported as failed |\n|---|--:|--:|")
    for kind, members in clusters.items():
        reports = [name for each in members for name in each.failures]
        about_starved = sum(name in starved_names for name in reports)
        about_healthy = len(reports) - about_starved
        print(f"| {RUNS[kind].title} | {about_healthy:,} | {about_starved:,} |")
        if given.results:
            row = {"what": "starved", "n": given.members, "starved": given.starved, "about_healthy": about_healthy}
            with open(given.results / kind, "a") as file:
                print(json.dumps(row), file=file)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("agent", help="the path of lifering-agent")
    parser.add_argument("--members", type=int, default=32)
    parser.add_argument("--starved", type=int, default=16)
    parser.add_argument("--pause", type=float, default=4, help="seconds for which they are stopped each time")
    parser.add_argument("--run", type=float, default=0.02, help="seconds for which they run in between")
    parser.add_argument("--seconds", type=float, default=90, help="the duration of the experiment")
    parser.add_argument("--results", type=pathlib.Path, help="a directory of result files for compare_clusters.py to append to")
    started = {}
    try:
        measure(parser.parse_args(), started)
    finally:
        for cluster in started.values():
            for member in cluster:
                member.process.kill()
