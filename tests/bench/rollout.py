"""Replaces all agents of a cluster, several at a time and without a pause, and times their leaves.

    python3 tests/bench/rollout.py AGENT [--members N] [--concurrency K] [FLAGS FOR EVERY AGENT...]

Needs root. When an agent has exited, every other agent is queried for the owner of a key that it had.
"""
import argparse
import concurrent.futures
import json
import pathlib
import queue
import statistics
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
from servers import wait_until


class Agent:
    def __init__(self, number, given, flags):
        self.name, self.failures = f"agent-{number}", 0
        self.responses, self.request_lock = queue.Queue(), threading.Lock()
        self.process = subprocess.Popen(
            [given.agent, "--name", self.name, "--cluster", "bench", "--bind", f"127.0.0.1:{20000 + number}",
             "--seeds", "127.0.0.1:20000", "--log", "warning" if number else "error", *flags],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in map(json.loads, self.process.stdout):
            self.failures += line.get("event") == "failed"
            if "event" not in line:
                self.responses.put(line)
        self.responses.put({})

    def request(self, command):
        """Returns the response, which is empty if the agent has exited."""
        with self.request_lock:
            try:
                print(command, file=self.process.stdin, flush=True)
                return self.responses.get(timeout=30)
            except (BrokenPipeError, queue.Empty):
                return {}


def roll(given, flags, agents):
    namespaces.isolate()
    for number in range(given.members + 1):  # The first is the seed, and stays.
        agents.append(Agent(number, given, flags))
        time.sleep(0.05)
    wait_until(lambda: all(len(each.request("members")["members"]) == len(agents) for each in agents), "all see all")
    staying = set(agents)

    def replace(number):
        old = agents[number]
        key = next(key for key in range(10**6) if old.request(f"owner {key}")["owner"] == old.name)
        staying.remove(old)
        began = time.monotonic()
        old.process.terminate()
        code, took = old.process.wait(), time.monotonic() - began
        still_routing = sum(each.request(f"owner {key}").get("owner") == old.name for each in list(staying))
        agents.append(new := Agent(given.members + number, given, flags))
        wait_until(lambda: len(new.request("members")["members"]) > given.members // 2, "the new agent has joined")
        staying.add(new)
        return took, code, still_routing

    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(given.concurrency) as pool:
        times, codes, still_routing = zip(*pool.map(replace, range(1, given.members + 1)))
    print(f"{given.members} agents replaced in {time.monotonic() - began:.0f} s, {given.concurrency} at a time: a leave took "
          f"{statistics.median(times):.2f} s, at most {max(times):.2f} s; {sum(map(bool, codes))} failed; "
          f"{sum(still_routing)} rings had a member that had left; {sum(each.failures for each in agents)} failures reported")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("agent")
    parser.add_argument("--members", type=int, default=100)
    parser.add_argument("--concurrency", type=int, default=10)
    started = []
    try:
        roll(*parser.parse_known_args(), started)
    finally:
        for each in started:
            each.process.kill()
