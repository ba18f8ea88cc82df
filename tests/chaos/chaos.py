"""Runs a service as real processes, subjects it to rollouts, commands and faults, and checks lifering's guarantees.

    chaos.py BIN --seed 7             three minutes of random steps
    chaos.py BIN --seeds 1..100       many such runs, several concurrently; their output is kept in --logs
    chaos.py BIN --steps FILE         the steps of a file, such as those that a failed run has printed

BIN is the directory with chaos_service and lifering. It needs root, iproute2, nftables and PostgreSQL. The exit code is 1 if
a guarantee was violated; the output then has the steps, and one timeline of all members' logs.
"""
import argparse
import concurrent.futures
import contextlib
import math
import os
import pathlib
import random
import re
import subprocess
import sys
import time
from time import monotonic as now

import checks
import steps
from clients import Clients
from world import World, in_background

RECOVERY = 30  # Seconds after the last fault.
LONG_RECOVERY = 100  # runbook.md: flap damping lasts a minute after a second failure, and a failed member counts as a fault for a minute too.


class Run:
    def __init__(self, world, cleanup, start, is_lenient):
        self.world, self.is_lenient, self.lines = world, is_lenient, [start]
        if "proxy=1" in start:
            world.start_proxy(cleanup)
        self.excuses = [checks.Excuse(checks.FAULT, now())]
        self.operator = steps.Operator(world, int(start.split()[1]), start + " patience=6" * is_lenient)
        self.clients = self.operator.clients = Clients(world)
        self.violations = self.operator.violations
        self.await_recovery()
        self.level = None if is_lenient else world.live()[0].resources()

    def play(self, line):
        self.lines.append(line)
        self.world.note("operator", line)
        parsed_steps = [step.split() if "+" in step else [0, *step.split()] for step in line.split("&")]
        guarantees = set().union(*(steps.STEPS[name].excuses for _, name, *_ in parsed_steps))
        if parsed_steps[0][1] == "kill" and sum(pod.settings.get("replicas") == 2 for pod in self.world.live()) > 1:
            guarantees.remove("entries")  # Each has a backup.
        if len(parsed_steps) > 1 and guarantees:  # A member that has to leave during a fault may be unable to store its tenants.
            guarantees |= checks.FAULT
            self.operator.may_need_a_minute = True
        are_leases_long = now() < self.operator.long_leases_until
        self.operator.may_need_a_minute |= are_leases_long
        self.excuses.append(checks.Excuse(guarantees, now()))
        self.operator.is_only_step = len(parsed_steps) == 1
        self.operator.is_alone = len(parsed_steps) == 1 and not self.is_lenient and not are_leases_long
        for thread in [in_background(self.take_step, *step) for step in parsed_steps]:
            thread.join()
        self.await_recovery()

    def take_step(self, delay, name, *arguments):
        time.sleep(float(delay))
        try:
            steps.STEPS[name](self.operator, *arguments)
        except LookupError:
            self.world.note("operator", f"{name} found no pod")
        except Exception as error:
            self.violations.append((now(), f"the operator failed in step {name}: {error!r}"))

    def what_is_missing(self, since):
        """Returns an empty string if the service is healthy: its pods are ready and hold all jobs, all kinds of requests
        succeed, the proxy knows the holders, and `lifering status` is healthy. runbook.md: in a healthy cluster, "At
        least two members are present". guarantees.md: a lone survivor "keeps its existing ring"."""
        pods = self.world.live()
        if len(self.world.pods) != self.operator.size or pods != self.world.ready():
            return f"of {self.operator.size} pods, {len(self.world.pods)} exist and {len(self.world.ready())} are ready"
        for request in self.clients.history[-2000:]:
            if request.ended > since and (not request.is_ok or request.pod == "proxy" and request.hops > 0):
                return str(request)
        for (line, _), began in dict(self.clients.waiting_since).items():
            if began < since and not line.startswith("stream"):
                return f"'{line}' is still waiting for its response"
        holders = self.world.holders()
        if sum(holders.get(pod.process_name(), 0) for pod in pods) != self.operator.settings.get("jobs", 0):
            return f"not all jobs have a live holder: {holders}"
        code, output = self.world.random.choice(pods).command("status")
        is_alone = len(pods) == 1 and re.search(r"present: this member is (alone\.|isolated;)", output)
        return "" if code == 0 or is_alone else output

    def await_recovery(self):
        """cluster.hpp: "A member rejoins automatically after a pause or a partition"."""
        began = now()
        limit = 300 if self.is_lenient else LONG_RECOVERY if self.operator.may_need_a_minute else RECOVERY
        while True:
            since = now()
            time.sleep(2)
            missing = self.what_is_missing(since)
            if not missing or since > began + limit:
                break
        if missing:
            self.violations.append((now(), f"the service has not recovered {limit} s after the last step: {missing}"))
        self.world.note("operator", f"recovered after {since - began:.0f} s")
        self.operator.may_need_a_minute = False
        self.excuses[-1].ended, self.recovered_at = now(), since

    def check_history(self):
        history, timeline = list(self.clients.history), list(self.world.timeline)
        excuses = self.excuses + (checks.busy_machine(timeline) if self.is_lenient else [])
        found = [*checks.two_holders(history, self.world.proofs), *checks.removed_values(history, excuses),
                 *checks.failed_requests(history, excuses), *checks.lost_updates(history, timeline, excuses),
                 *checks.lost_entries(history, excuses), *checks.wrong_ledgers(history), *checks.stale_ledgers(history, excuses)]
        # The log may not yet show a stall that explains the latest ones.
        self.violations += [(at, text) for at, text in found if at < self.recovered_at or not self.is_lenient]
        self.violations += [(now(), text) for text in self.world.crashes]

    def check_resources(self):
        time.sleep(12)
        for pod in self.world.live():
            lines = sum(source == pod.name and at > now() - 10 and not text.startswith("has stalled")
                        for at, source, text in list(self.world.timeline))
            self.violations += checks.leaks(pod.name, self.level, pod.resources(), self.operator.size, lines)

    def report(self, title):
        relative = lambda at: f"{at - self.world.began:7.2f}" if at < math.inf else "    end"
        if self.violations or arguments.verbose:
            # Similar failed requests are printed only once every five seconds.
            failures = {(each.ended // 5, each.verb, each.pod, each.response[:30]): (each.ended, "client", str(each))
                        for each in reversed(self.clients.history) if not each.is_ok}
            for at, source, text in sorted([*self.world.timeline, *failures.values()]):
                print(relative(at), f"{source:9}", text)
        print("The steps, for --steps:", *self.lines, sep="\n    ")
        for at, text in sorted(self.violations)[:20]:
            print(relative(at), "VIOLATION:", text)
        print(f"{title}: {len(self.clients.history)} requests, {len(self.violations)} violations, load {os.getloadavg()[0]:.0f}")


def play_one():
    chance = random.Random(arguments.seed)
    if arguments.steps:
        text = pathlib.Path(arguments.steps).read_text()
        first, *lines = filter(None, (line.split("#")[0].strip() for line in text.splitlines()))
    else:
        first, lines = steps.random_start(chance), [steps.random_line(chance) for _ in range(100)]
    with contextlib.ExitStack() as cleanup:
        programs = pathlib.Path(arguments.bin).resolve()
        world = World(cleanup, programs / "chaos_service", programs / "lifering", chance)
        run = Run(world, cleanup, first, arguments.lenient)
        for line in lines:
            if run.violations or not arguments.steps and now() > world.began + arguments.seconds:
                break
            run.play(line)
            run.check_history()
        if not run.violations and not arguments.lenient:
            run.check_resources()
        run.report(arguments.steps or f"seed {arguments.seed}")
        return not run.violations


def play_many():
    first, last = map(int, arguments.seeds.split(".."))
    os.makedirs(arguments.logs, exist_ok=True)

    def play(seed):
        log = pathlib.Path(arguments.logs, f"seed-{seed}.log")
        with log.open("w") as output:
            code = subprocess.call([sys.executable, "-B", __file__, arguments.bin, f"--seed={seed}",
                                    f"--seconds={arguments.seconds}"], stdout=output, stderr=output)
        print(log.read_text().splitlines()[-1], flush=True)
        return code == 0

    with concurrent.futures.ThreadPoolExecutor(arguments.jobs) as pool:
        return all(list(pool.map(play, range(first, last + 1))))


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("bin")
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--seeds", help="FIRST..LAST")
parser.add_argument("--steps", help="a file with `start SIZE [SETTING=VALUE...]`, and then one line of steps after the other")
parser.add_argument("--seconds", type=int, default=150, help="after this time a random run begins no further step")
parser.add_argument("--jobs", type=int, default=2 * os.cpu_count(), help="how many of --seeds run concurrently")
parser.add_argument("--logs", default="build/chaos", help="the directory for the output of --seeds")
parser.add_argument("--lenient", action="store_true", help="for a busy machine: allow long times, but no loss without a stall")
parser.add_argument("--verbose", action="store_true", help="print the timeline of a run that passes too")
arguments = parser.parse_args()

sys.exit(0 if (play_many() if arguments.seeds else play_one()) else 1)
