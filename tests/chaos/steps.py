"""The rollouts, operator commands and faults that a service is subjected to. A step is a line such as `pause 2 10`: the
name of a method of Operator, with dashes, and its arguments. A pod is given by its position among the live ones, the
oldest first, modulo their number, so that a list of steps stays valid when lines are taken out of it. Steps that are
joined by `&` overlap, and one that begins with `+4.5` starts that many seconds later.
"""
import contextlib
import itertools
import math
import re
import resource
import shutil
import signal
import time
from time import monotonic as now

import checks
from checks import FAULT
from world import ADDRESSES, NODE, Pod, send_request

# What a rollout may change, by the guide and the headers. The first value of each is the default.
SETTINGS = {"lease_ms": [4000, 6000, 3000], "replicas": [1, 2], "cache_lease_ms": [1000, 2500], "weight": [1, 2],
            "warm_up_ms": [0, 5000], "release_ms": [0, 50, 500]}
# Settings that are fixed for a whole run. A job is a key that is held without requests. Sidecars proxy gossip and cache TCP traffic.
CIRCUMSTANCES = {"jobs": [100, 100, 300, 2000], "proxy": [0, 0, 1], "sidecars": [0, 0, 1]}

PORTS = {"cache": 8946, "database": 5432}


def step(*arguments, excuses=()):
    """Marks a step. Each argument is a list of values, from which a random one is chosen."""
    def mark(method):
        method.arguments, method.excuses = arguments, set(excuses)
        return method
    return mark


POD = range(15)
CHANGE = ["-"] + [f"{name}={value}" for name, values in SETTINGS.items() for value in values]


class Operator:
    def __init__(self, world, size, assignments):
        self.world, self.clients = world, None
        self.size, self.settings, self.names = size, {}, itertools.count()
        self.violations = []
        self.is_only_step = True  # No other step is under way.
        self.is_alone = True  # Moreover, leases are as short as they were set, and the machine is quiet enough to check deadlines.
        self.may_need_a_minute = False  # After some faults the guide grants that long; see runbook.md.
        self.long_leases_until = 0  # ownership.hpp: "While the store is slow, the lease duration grows"; it stays long for a minute.
        self.change(assignments)
        self.wait_until_ready(self.fill())

    # Helpers.

    def pod(self, position):
        live = self.world.live()
        if not live:
            raise LookupError
        return live[int(position) % len(live)]

    def create(self, name=None, **settings):
        return Pod(self.world, name or f"app-{next(self.names)}", {**self.settings, **settings})

    def fill(self):
        """Does what a ReplicaSet does. It deletes the youngest pods first."""
        with self.world.lock:
            live = self.world.live()
            for pod in live[self.size:]:
                pod.delete()
            return [self.create() for _ in range(self.size - len(live))]

    def wait(self, condition):
        """Returns after a timeout without an error, as a controller would. The check for recovery reports what is wrong."""
        deadline = now() + 60 * self.settings.get("patience", 1)
        while not condition() and now() < deadline:
            time.sleep(0.1)

    def wait_until_ready(self, pods):
        self.wait(lambda: all(pod.is_ready or pod.is_deleted for pod in pods))

    def change(self, assignments):
        for name, value in re.findall(r"(\w+)=(\d+)", assignments):
            self.settings[name] = int(value)

    def replace_by_surge(self, old):
        """A Deployment starts a quarter more pods, and deletes old ones when those are ready."""
        batch = max(1, self.size // 4)
        for first in range(0, len(old), batch):
            leaving = [pod for pod in old[first:first + batch] if not pod.is_deleted]
            self.wait_until_ready([self.create() for _ in leaving])
            for pod in leaving:
                pod.delete()

    def expect_status_to_report(self, cause, queried):
        """runbook.md: "If the cluster is healthy, the command exits with code 0"."""
        if self.is_alone and queried:
            code, output = queried[0].command("status")
            if code == 0 or cause not in output:
                self.violations.append((now(), f"lifering status should fail and report '{cause}', but printed: {output}"))

    def watch_neighbours(self, bad, seconds, patience=15):
        """Requests to the other pods must succeed after `patience` seconds, and their gets immediately."""
        began = now()
        time.sleep(seconds)
        if self.is_alone:
            self.violations += checks.disturbed_neighbours(list(self.clients.history), bad and bad.name, began, now(),
                                                           math.inf if bad and self.size < 3 else patience)

    def watch_outsiders(self, outsiders, seconds, cause):
        """New pods with a wrong setting must acquire no keys, so that their rollout stops there and the old pods keep serving."""
        time.sleep(seconds)
        self.expect_status_to_report(cause, [pod for pod in self.world.ready() if pod not in outsiders])
        holders = self.world.holders() if self.is_alone else {}
        self.violations += [(now(), f"{pod.name} acquired keys despite its wrong setting") for pod in outsiders if pod.process_name() in holders]

    @contextlib.contextmanager
    def degrading(self, table, how, pod=None):
        """`how` is "down", "standby", or the seconds that each statement takes."""
        self.world.database.query(f"INSERT INTO faults VALUES ('{table}', '{pod.ip if pod else '0.0.0.0/0'}', '{how}')")
        yield
        self.world.database.query("DELETE FROM faults")

    @contextlib.contextmanager
    def cutting(self, pairs):
        self.may_need_a_minute = True
        self.world.cut(id(pairs), pairs)
        yield
        self.world.cut(id(pairs), [])

    @contextlib.contextmanager
    def database_setting(self, name, value):
        query = self.world.database.query
        query(f"ALTER SYSTEM SET {name} = {value}")
        query("SELECT pg_reload_conf()")
        yield
        query(f"ALTER SYSTEM RESET {name}")
        query("SELECT pg_reload_conf()")

    def run_command(self, position, words):
        pod = self.pod(position)
        code, output = pod.command(words)
        self.world.note("operator", f"lifering {words} at {pod.name}: {output}")
        if code != 0 and self.is_alone:
            self.violations.append((now(), f"lifering {words} failed in a healthy cluster: {output}"))
        return code == 0

    # Rollouts and size.

    @step(CHANGE)
    def roll_deployment(self, assignment):
        self.change(assignment)
        self.replace_by_surge(self.world.live())

    @step(CHANGE)
    def roll_stateful_set(self, assignment):
        self.change(assignment)
        for old in reversed(self.world.live()):
            if len(self.world.ready()) < 2:  # Without a surge, the last ready pod can't hand anything off.
                return self.replace_by_surge([old])
            if not old.is_deleted:
                old.delete()
                self.wait(lambda: old not in self.world.pods)
                self.wait_until_ready([self.create(old.name)])

    @step(CHANGE)
    def roll_half_and_back(self, assignment):
        before, old = dict(self.settings), self.world.live()
        self.change(assignment)
        self.replace_by_surge(old[:(len(old) + 1) // 2])
        self.settings = before
        self.replace_by_surge([pod for pod in self.world.live() if pod not in old])

    @step([1, 2, 3, 3, 4, 5, 5, 8, 15])
    def scale(self, size):
        self.size = int(size)
        self.wait_until_ready(self.fill())

    @step(excuses={"requests", "entries"})
    def scale_to_zero_and_back(self):
        for pod in self.world.live():
            pod.delete()
        self.wait(lambda: not self.world.pods)
        self.wait_until_ready(self.fill())

    @step([0.2, 1, 4.2])
    def scale_out_and_back(self, seconds):
        """An autoscaler changes its mind while the new pods start, join, or take their first shards."""
        new = [self.create(), self.create()]
        time.sleep(float(seconds))
        for pod in new:
            pod.delete()

    @step()
    def start_with_wrong_role(self):
        bad = self.create(database=self.world.database.address_in(NODE, user="nobody"))
        self.watch_outsiders([bad], 10, "lease store")
        if bad.is_ready:
            self.violations.append((now(), f"{bad.name} is ready, although it has never reached the lease store"))
        bad.delete()

    @step()
    def start_with_copied_store(self):
        """The leases were dumped and restored elsewhere, and a rollout gives the pods that address."""
        self.world.database.query("DROP TABLE IF EXISTS copy; CREATE TABLE copy (LIKE leases INCLUDING ALL); "
                                  "INSERT INTO copy SELECT * FROM leases")
        bad = self.create(leases="copy")
        self.watch_outsiders([bad], 20, "different copies of the lease store")
        bad.delete()

    @step([1, 4])
    def start_apart(self, count):
        """Because of a wrong label, new pods reach the store and each other, but not the old ones."""
        old = {pod.ip for pod in self.world.pods}
        pairs = [(a, b) for a, b in itertools.permutations(ADDRESSES, 2) if (a in old) != (b in old)]
        with self.cutting(pairs):
            bad = [self.create() for _ in range(int(count))]
            self.watch_outsiders(bad, 25, "is unreachable through gossip")
            for pod in bad:
                pod.delete()
            self.wait(lambda: not set(bad) & set(self.world.pods))

    @step(excuses={"removals"})
    def start_with_stale_key(self):
        """The Secret was forgotten after a rotation, and an autoscaler doubles the pods. The old ones must keep serving. If one of
        those fails meanwhile, the new ones serve too; settings.md: they then "use a separate cache"."""
        old = self.world.ready()
        with self.world.lock:
            key = self.world.secret.read_text()
            self.world.secret.write_text("ab" * 32 + "\n")
            bad = [self.create() for _ in old[:4]]
            self.world.secret.write_text(key)
        self.watch_outsiders(bad, 15, "is unreachable through gossip")
        for pod in bad:
            pod.delete()

    @step(POD, excuses=FAULT)
    def force_delete(self, position):
        """A StatefulSet starts a pod's successor while the pod itself still runs. The successor waits for the name."""
        old = self.pod(position)
        self.create(old.name)
        time.sleep(5)
        old.delete()

    # Bad members.

    @step(excuses=FAULT)
    def kill_all(self):
        for pod in self.world.live():
            pod.power_off()
        time.sleep(2)
        self.wait_until_ready(self.fill())

    @step([1, 10], excuses=FAULT)
    def crash_all_twice(self, seconds):
        """One bad request crashes all pods, and is retried after they have run for `seconds`. This must not trigger flap damping."""
        for lived in 0, float(seconds):
            time.sleep(lived)
            for pod in self.world.live():
                pod.signal(signal.SIGKILL)
            time.sleep(2)
            self.wait_until_ready(self.world.live())

    @step(POD, excuses=FAULT)
    def exhaust_descriptors(self, position):
        victim = self.pod(position)
        pid = victim.process.pid
        with contextlib.suppress(ProcessLookupError):  # Another step may kill the process.
            limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
            time.sleep(15)
            self.expect_status_to_report("out of file descriptors", [pod for pod in self.world.live() if pod is not victim])
            resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)

    @step(POD, excuses=FAULT)
    def kill(self, position):
        self.pod(position).signal(signal.SIGKILL)
        time.sleep(2)

    @step([1, 4], [0.2, 2], excuses=FAULT)
    def crash_at_start(self, count, seconds):
        """A scale-out with a bad image, which is undone."""
        bad = [self.create(crashes_after=float(seconds)) for _ in range(int(count))]
        self.watch_neighbours(bad[0], 20)
        for pod in bad:
            pod.delete(grace=0)
        self.may_need_a_minute = True

    @step(POD, [1, 3], excuses=FAULT)
    def crash_loop(self, position, seconds):
        bad = self.pod(position)
        bad.crashes_after = float(seconds)
        self.watch_neighbours(bad, 25)
        bad.crashes_after = None

    @step(POD, excuses=FAULT)
    def hang_at_exit(self, position):
        bad = self.pod(position)
        send_request(bad.ip, "misbehave exits-hang")
        bad.delete(grace=8)
        self.wait(lambda: bad not in self.world.pods)
        self.fill()
        self.may_need_a_minute = True

    @step(POD, [300, 900], excuses={"requests", "entries"})
    def throttle(self, position, stopped_ms):
        bad, end = self.pod(position), now() + 20
        while now() < end:
            bad.signal(signal.SIGSTOP)
            time.sleep(int(stopped_ms) / 1000)
            bad.signal(signal.SIGCONT)
            time.sleep(0.1)

    @step(POD, [3, 8, 22], excuses=FAULT)
    def pause(self, position, seconds):
        bad = self.pod(position)
        bad.signal(signal.SIGSTOP)
        self.watch_neighbours(bad, float(seconds))
        if float(seconds) > 5 and self.size > 2:
            self.expect_status_to_report(bad.name, [pod for pod in self.world.ready() if pod is not bad])
        bad.signal(signal.SIGCONT)
        self.may_need_a_minute = True

    @step(POD, ["requests-fail", "acquires-fail", "acquires-hang", "loads-fail", "loads-hang"], excuses={"requests"})
    def misbehave(self, position, how):
        bad = self.pod(position)
        send_request(bad.ip, f"misbehave {how}")
        self.watch_neighbours(bad, 15, math.inf if how == "acquires-hang" else 0)
        send_request(bad.ip, "misbehave well")

    # Hosts and network.

    @step("abc", excuses=FAULT)
    def lose_zone(self, zone):
        for pod in self.world.live():
            if pod.zone == zone:
                pod.power_off()
        time.sleep(10)
        self.wait_until_ready(self.fill())
        self.may_need_a_minute = True

    @step(["whole", "partial", "one-way"], [1, 2], [5, 20, 45], excuses=FAULT | {"removals"})
    def partition(self, how, count, seconds):
        live = self.world.live()
        few, others = live[:int(count)], live[int(count):]
        pairs = [(a.ip, b.ip) for a in few for b in (others[1:] if how == "partial" else others)]
        with self.cutting(pairs + ([] if how == "one-way" else [(b, a) for a, b in pairs])):
            self.watch_neighbours(None, float(seconds), math.inf)
            if how == "whole" and float(seconds) > 10 and len(others) > len(few):
                self.expect_status_to_report(few[0].name, others)

    @step([1, 2], excuses=FAULT | {"removals"})
    def lost_node_returns(self, count):
        """A node is partitioned, and its pods are replaced under their names. When it returns, its old pods run for a while."""
        old = self.world.live()[:min(int(count), self.size - 2)] if self.size > 2 else []
        lost = {pod.ip for pod in old}
        with self.cutting([(a, b) for a, b in itertools.permutations(ADDRESSES, 2) if (a in lost) != (b in lost)]):
            time.sleep(10)
            new = [self.create(pod.name) for pod in old]
            self.wait_until_ready(new)
        self.wait(lambda: not any(pod.is_ready for pod in old))
        time.sleep(15)
        holders = self.world.holders()
        if self.is_alone and (any(pod.is_ready or holders.get(pod.process_name()) for pod in old) or not all(pod.is_ready for pod in new)):
            self.violations.append((now(), f"the replacements should serve, and the old pods should not: {holders}"))
        for pod in old:
            pod.delete()
        self.may_need_a_minute = True

    @step(sorted(PORTS), excuses={"requests", "entries"})
    def forget_connections(self, kind):
        """A NAT gateway loses its table. It drops the packets of all open connections silently, and passes new ones."""
        port = PORTS[kind]
        with contextlib.ExitStack() as firewalls:
            for pod in self.world.live():
                lines = pod.in_network(f"ss -Htn state established dport = :{port}").splitlines()
                ours = [line.split()[2].split(":")[-1] for line in lines]
                firewalls.enter_context(pod.firewall(*(f"tcp sport {source} tcp dport {to} drop" for each in ours
                                                       for source, to in ((each, port), (port, each)))))
            time.sleep(15)

    @step(POD, sorted(PORTS), excuses=FAULT)
    def block_port(self, position, kind):
        """A wrong network policy isolates one pod from the cache or from the database, but not from gossip."""
        bad = self.pod(position)
        with bad.firewall(f"tcp dport {PORTS[kind]} drop", f"tcp sport {PORTS[kind]} drop"):
            self.watch_neighbours(bad, 15, math.inf)
            if kind == "database" or self.size > 2:
                self.expect_status_to_report("lease store" if kind == "database" else "without caching", self.world.ready())

    @step(POD, excuses=FAULT)
    def lose_large_packets(self, position):
        """A tunnel has the wrong MTU. Probes and pings pass, but pages of the cache and long lists of leases don't."""
        bad = self.pod(position)
        with bad.firewall("meta length > 1400 drop"):
            self.watch_neighbours(bad, 15, math.inf)
            self.expect_status_to_report(bad.name, [pod for pod in self.world.ready() if pod is not bad])

    @step(POD, excuses=FAULT)
    def restart_sidecar(self, position):
        """Meanwhile TCP is rejected in both directions, and UDP passes."""
        with self.pod(position).firewall("tcp flags & rst == 0 reject with tcp reset"):
            time.sleep(3)

    @step(POD, excuses=FAULT)
    def terminate_without_network(self, position):
        """Some network plugins disconnect a pod as soon as it is deleted. cluster.hpp: leave() has a timeout, 25 s."""
        bad = self.pod(position)
        with bad.firewall("drop"):
            bad.delete()
            self.fill()
            self.wait(lambda: bad not in self.world.pods)
        if self.is_alone and bad.process.returncode == -signal.SIGKILL:
            self.violations.append((now(), f"{bad.name} did not exit within its grace period"))
        self.may_need_a_minute = True

    @step(["late", "stale"])
    def degrade_dns(self, how):
        """One pod is replaced meanwhile, since only a starting pod queries DNS."""
        if how == "late":
            self.world.dns_delay = 3
        else:
            self.world.stale_addresses = [pod.ip for pod in self.world.live()] + self.world.free_addresses[:3]
        self.replace_by_surge(self.world.live()[:1])
        self.world.stale_addresses, self.world.dns_delay = None, 0

    # The service's dependencies.

    @step([1, 12], excuses={"requests"})
    def stop_database(self, seconds):
        self.world.database.stop()
        time.sleep(float(seconds))
        if float(seconds) > 10:
            self.expect_status_to_report("lease store", self.world.ready())
        self.world.database.start()

    @step(["all"] * 3 + [0, 1], [0.5, 1.3], excuses={"requests"})
    def slow_store(self, who, seconds):
        """ownership.hpp: "While the store is slow, the lease duration grows up to fivefold"."""
        began = now()
        with self.degrading("leases", seconds, None if who == "all" else self.pod(who)):
            self.watch_neighbours(None, 15, 0)
        self.violations += [(at, f"{pod} {text}, although the store takes only {seconds} s")
                            for at, pod, text in list(self.world.timeline)
                            if self.is_alone and at > began and text.startswith("pauses")]
        self.long_leases_until = now() + 30

    @step(excuses={"requests"})
    def very_slow_store(self):
        """The leases expire once, no key is lost, and then the service resumes."""
        with self.degrading("leases", 3):
            self.watch_neighbours(None, 30)
        self.long_leases_until = now() + 60

    @step(POD, [3, "standby", "down"], excuses=FAULT)
    def degrade_store_for(self, position, how):
        """One pod's path to the store is congested, leads to a standby, or is down."""
        bad = self.pod(position)
        with self.degrading("leases", how, bad):
            self.watch_neighbours(bad, 15 if how == "3" else 18)
        self.long_leases_until = now() + 60

    @step(["down", 0.1], excuses={"requests"})
    def join_with_degraded_tenants(self, how):
        """The store is healthy, but the tenants' database is not. No state may be given up for a move that can wait."""
        with self.degrading("tenants", how):
            self.size += 1
            self.wait_until_ready(self.fill())
            time.sleep(12)
            if how == "down":
                self.expect_status_to_report("release handler failed for", self.world.ready())

    @step(excuses={"requests"})
    def demote_database(self):
        """After a switchover the old server keeps its connections, and rejects writes."""
        with self.database_setting("default_transaction_read_only", "on"):
            time.sleep(12)
            self.expect_status_to_report("read-only", self.world.ready())

    @step(excuses={"requests"})
    def lose_standby(self):
        """Commits wait for a synchronous replica that is down, and no timeout of the server ends that."""
        with self.database_setting("synchronous_standby_names", "gone"):
            time.sleep(12)
            self.expect_status_to_report("lease store", self.world.ready())

    @step(["head", "member"], excuses=FAULT)
    def lock_lease(self, record):
        """Another client's open transaction locks the head of the lease store, or the record of one member."""
        comparison = "=" if record == "head" else "<>"
        self.world.database.query(f"SELECT key FROM leases WHERE key {comparison} 'head' LIMIT 1 FOR UPDATE; "
                                  "SELECT pg_sleep(15)")

    # The runbook.

    @step(POD)
    def drain(self, position):
        pod = self.pod(position)
        if len(self.world.ready()) > 1:
            self.run_command(position, "drain --wait")
            time.sleep(4)
            pod.command("uncordon")

    @step(POD)
    def drain_repeatedly(self, position):
        """It drains four times, and then for as long as the heap grows. The tables and buffers of a young pod take
        several moves to reach their size, so only a growth that doesn't end is a leak."""
        pod, heaps = self.pod(position), []
        for drains in range(12 if len(self.world.ready()) > 1 else 0):
            if drains >= 4 and not any(checks.leaks_in_moves(pod.name, heaps)):
                break
            self.run_command(position, "drain --wait --timeout 120")
            if self.is_only_step:
                heaps.append((now(), pod.heap()))
            self.run_command(position, "uncordon --wait --timeout 120")
        self.world.note(pod.name, f"had these KiB when it was drained: {[size for _, size in heaps]}")
        self.violations += checks.leaks_in_moves(pod.name, heaps)

    @step(POD)
    def pin(self, position):
        pod = self.pod(position)
        if self.run_command(0, f"pin tenant-0-0 {pod.name}"):
            time.sleep(3)
            last = [each for each in self.clients.history if each.key == "tenant-0-0"][-1]
            if self.is_alone and f" {pod.name} " not in last.response:
                self.violations.append((now(), f"three seconds after its pin to {pod.name}, {last}"))
        self.run_command(0, "unpin tenant-0-0")

    @step(POD)
    def rotate_key(self, position):
        """It blocks the controllers, since a pod that starts meanwhile would have the old key. A failed member blocks
        a rotation, so it is forced if no failed member still has a pod, as the runbook says."""
        with self.world.lock:
            listed = self.pod(position).command("members --all")[1]
            failed = set(re.findall(r"^(app-\d+) +failed", listed, re.M))
            flag = "" if failed & {pod.name for pod in self.world.pods} else " --force"
            if self.size > 1 and self.run_command(position, "keys rotate" + flag):
                shutil.copy(self.pod(position).directory / "key", self.world.secret)

    @step(POD, excuses=FAULT)
    def lose_host_and_force_leave(self, position):
        if self.size > 2:
            lost = self.pod(position)
            lost.power_off()
            self.size -= 1
            time.sleep(10)
            self.expect_status_to_report(lost.name, self.world.ready())
            self.run_command(0, f"force-leave {lost.name}")
            self.may_need_a_minute = True


STEPS = {name.replace("_", "-"): method for name, method in vars(Operator).items() if hasattr(method, "arguments")}

# One controller changes the set of pods, and there is only one database, so steps of the same kind never overlap.
KINDS = [{"roll-deployment", "roll-stateful-set", "roll-half-and-back", "scale", "scale-to-zero-and-back", "degrade-dns",
          "hang-at-exit", "lose-zone", "lose-host-and-force-leave", "crash-at-start", "rotate-key", "drain", "kill-all",
          "scale-out-and-back", "start-with-wrong-role", "start-with-stale-key", "force-delete",
          "terminate-without-network", "start-with-copied-store", "start-apart", "join-with-degraded-tenants",
          "drain-repeatedly"},
         {"stop-database", "demote-database", "lose-standby", "lock-lease", "slow-store", "very-slow-store",
          "degrade-store-for", "join-with-degraded-tenants", "start-with-copied-store"}]


def random_start(random):
    settings = [f"{name}={random.choice(values)}" for name, values in {**CIRCUMSTANCES, **SETTINGS}.items()]
    return " ".join(["start", str(random.choice([2, 3, 3, 4, 5, 5])), *settings])


def random_line(random):
    """One step, or two that overlap. Planned steps are more likely, since they check every guarantee."""
    weights = [1 if method.excuses else 3 for method in STEPS.values()]
    names = list(dict.fromkeys(random.choices(list(STEPS), weights, k=random.choice([1, 1, 2]))))
    if any(len(kind.intersection(names)) > 1 for kind in KINDS):
        names.pop()
    step_texts = [" ".join([name, *(str(random.choice(values)) for values in STEPS[name].arguments)]) for name in names]
    return f" & +{random.choice([0, 0, 1, 4.5, 8])} ".join(step_texts)
