"""Whether a key of lifering::ownership ever has two holders, for how long it has none, and what holding costs the store.

    python3 tests/bench/holders.py HOLDER [--kubernetes DIRECTORY] [--logs DIRECTORY] [SCENARIO...]

HOLDER is the program built from holder.cpp. Each instance is a process in a separate network namespace, on a bridge.
The store is a PostgreSQL server on that bridge, or a kube-apiserver. Needs root, iproute2 and nftables. With 100 members,
net.ipv4.neigh.default.gc_thresh3 must be above 10000. It takes about four minutes, and fails if a key had two holders
or if a scenario didn't end with every key held.

An instance counts as a holder from `acquire` or a later `start` to the end of `release`, or of a `stop` without a lease. A
frozen process can't run those in time, so it counts until its tenure was last valid, which it checks again when it wakes.

A key counts as without a holder from the last work on it to the end of the next `acquire`. If its holder was killed,
frozen or isolated, that time begins with the fault, since the others can't reach the holder from then on.
"""
import argparse
import concurrent.futures
import contextlib
import dataclasses
import itertools
import math
import os
import pathlib
import queue
import signal
import subprocess
import sys
import threading
import time
from time import monotonic as now

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
import servers
from namespaces import NODE as STORE_IP, run

LEASE = 4  # Seconds; the default.


def wait_until(condition, what):
    deadline = now() + 60
    while not condition():
        if now() > deadline:
            raise TimeoutError(f"gave up waiting until {what}")
        time.sleep(0.05)


def address(host):
    return f"10.9.0.{host + 1}"


@dataclasses.dataclass
class Tenure:
    """The times of one holding. Those that have not come yet are infinite."""
    tenant: str
    acquiring: float
    acquired: float = math.inf
    worked: float = math.inf
    ended: float = math.inf
    was_cut_short: bool = False  # It ended with a `stop` without a lease.


class Instance:
    def __init__(self, name, host, network, store, tenants, log):
        seeds = [address(seed) for seed in range(3)]
        self.process = subprocess.Popen(
            network.inside(arguments.holder, name, f"{address(host)}:7946", store, str(tenants), *seeds),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.request_counts, self.lists = queue.Queue(), 0
        self.tenures, self.is_balanced, self.was_frozen, self.failed_at = [], False, False, math.inf
        self.reader = threading.Thread(target=self.read_events, args=(host, log), daemon=True)
        self.reader.start()

    def read_events(self, host, log):
        latest = {}
        for line in self.process.stdout:
            print(f"m{host}", line, end="", file=log, flush=True)
            event, tenant, at = line.split()
            if event == "balanced":
                self.is_balanced = True
            elif event == "list":
                self.lists += 1
            elif event == "requests":
                self.request_counts.put((int(tenant), float(at)))
            elif event == "acquiring":
                latest[tenant] = Tenure(tenant, float(at))
                self.tenures.append(latest[tenant])
            elif event in ("acquired", "worked"):
                setattr(latest[tenant], event, float(at))
            else:
                tenure = latest[tenant]
                tenure.ended = min(tenure.ended, float(at))
                tenure.was_cut_short = event != "released"

    def active_tenants(self):
        return [each.tenant for each in self.tenures if each.acquired < each.worked == math.inf]

    def holding(self, tenure):
        return tenure.acquiring, tenure.worked if self.was_frozen and tenure.was_cut_short else tenure.ended

    def serving(self, tenure):
        was_hit = tenure.was_cut_short and tenure.acquired < self.failed_at < tenure.ended
        return tenure.acquired, self.failed_at if was_hit else tenure.worked

    def count_requests(self):
        """The number of its calls of the store so far, and the time."""
        print(file=self.process.stdin, flush=True)
        return self.request_counts.get(timeout=60)


class Cluster:
    """The instances on hosts 0, 1 and so on."""

    def __init__(self, size, log):
        self.size, self.log, self.all, self.running = size, log, [], {}
        self.tenants = max(60, 10 * size)

    def set_up(self, cleanup):
        namespaces.isolate("nft")
        namespaces.make_bridge()
        if arguments.kubernetes:
            self.server = servers.Kubernetes(cleanup, arguments.kubernetes, STORE_IP)
            self.server.grant_leases()
            os.environ.update(self.server.environment)
            self.store = f"kubernetes:{self.server.directory}"
        else:
            self.server = servers.Postgres(cleanup, "-h", STORE_IP, "-N", "150")
            pathlib.Path(self.server.directory, "data/pg_hba.conf").write_text("local all all trust\nhost all all all trust\n")
            self.server.query("SELECT pg_reload_conf()")
            self.store = "postgres:" + self.server.address_in(STORE_IP)
        self.hosts = [namespaces.Host(host, address(host)) for host in range(self.size + 2)]  # Two are spare.
        self.start(range(self.size))
        self.settle()
        self.began = now()

    def start(self, hosts, names=None):
        for host, name in zip(hosts, names or [f"m{host}" for host in hosts]):
            self.running[host] = Instance(name, host, self.hosts[host], self.store, self.tenants, self.log)
            self.all.append(self.running[host])
        wait_until(lambda: all(each.is_balanced for each in self.running.values()), "all instances are balanced")

    def settle(self):
        """Waits until every tenant is held, and none has moved for three seconds. An instance that was away must have
        come back automatically and taken its share. Only in large clusters can that share be empty."""
        called = now()

        def is_settled():
            shares = [each.active_tenants() for each in self.running.values()]
            last_move = max([called, *(tenure.acquiring for each in self.all for tenure in each.tenures)])
            return len(set().union(*shares)) == self.tenants and (all(shares) or self.size > 5) and now() > last_move + 3

        wait_until(is_settled, "every tenant is held, every instance has its share, and nothing moves")

    def mark_failed(self, hosts):
        print(f"fault of {hosts} at {now():.6f}", file=self.log, flush=True)
        for host in hosts:
            self.running[host].failed_at = now()

    def filter(self, rules, victims, seconds=8):
        """Applies rules of nftables to what arrives at hosts, for a time. `rules` has the text for each host."""
        with contextlib.ExitStack() as firewalls:
            for host, text in rules.items():
                firewalls.enter_context(self.hosts[host].firewall("iif lo accept", text, hooks=["input"]))
                if host in victims:
                    self.mark_failed([host])
            time.sleep(seconds)

    def report(self):
        """The times with two holders and without one, for the worst tenant, and the number of tenures that were cut short."""
        end, two_holders, no_holder = now(), 0, 0
        for tenant in {tenure.tenant for each in self.all for tenure in each.tenures}:
            tenures = [(each, tenure) for each in self.all for tenure in each.tenures if tenure.tenant == tenant]
            pairs = itertools.combinations([each.holding(tenure) for each, tenure in tenures], 2)
            two_holders = max(two_holders, sum(max(0, min(a[1], b[1], end) - max(a[0], b[0])) for a, b in pairs))
            served_until = self.began
            for first, last in sorted(each.serving(tenure) for each, tenure in tenures) + [(end, end)]:
                no_holder = max(no_holder, min(first, end) - served_until)
                served_until = max(served_until, min(last, end))
        return two_holders, no_holder, sum(tenure.was_cut_short for each in self.all for tenure in each.tenures)


def replace(cluster, hosts, names=None):
    """The instances leave together, and others start on their hosts."""
    processes = [cluster.running[host].process for host in hosts]
    for process in processes:
        process.stdin.close()
    if any(process.wait(60) != 0 for process in processes):
        raise RuntimeError(f"an instance on the hosts {list(hosts)} could not leave")
    cluster.start(hosts, names)


def rolling_restart(cluster):
    for host in range(cluster.size):
        replace(cluster, [host])


def rollout(cluster, batch=5):
    """Replaces all instances by others with new names, as a Deployment does."""
    before = sum(each.lists for each in cluster.all)
    rounds = cluster.size // batch
    for first in range(rounds):
        hosts = range(first, cluster.size, rounds)  # So the seeds are never gone together.
        replace(cluster, hosts, [f"new{host}" for host in hosts])
    lists, took = sum(each.lists for each in cluster.all) - before, now() - cluster.began
    return f"{took:.0f} s, {lists / took:.0f} lists a second, {lists / cluster.size:.0f} for each instance"


def kill(cluster, hosts, seconds=12, back_at=None):
    """After that time the instances start again under their names, by default on their old hosts."""
    cluster.mark_failed(hosts)
    for instance in [cluster.running.pop(host) for host in hosts]:
        instance.process.kill()
        instance.process.wait()
        instance.reader.join()
        for tenure in instance.tenures:
            if tenure.ended == math.inf:
                tenure.ended, tenure.was_cut_short = now(), True
    time.sleep(seconds)
    cluster.start(back_at or hosts, [f"m{host}" for host in hosts])


def freeze(cluster, host, seconds):
    instance = cluster.running[host]
    instance.was_frozen = True
    cluster.mark_failed([host])
    instance.process.send_signal(signal.SIGSTOP)
    time.sleep(seconds)
    instance.process.send_signal(signal.SIGCONT)


def isolate(cluster, hosts, seconds):
    """Moves the hosts to a separate bridge, so that they reach neither the others nor the store."""
    run("ip link add island up type bridge mcast_snooping 0")
    run("ip -batch -", "".join(f"link set {cluster.hosts[host].link} master island\n" for host in hosts))
    cluster.mark_failed(hosts)
    time.sleep(seconds)
    run("ip -batch -", "".join(f"link set {cluster.hosts[host].link} master hub\n" for host in hosts))


def reject(cluster, victim):
    """Firewalls between the victim and the others respond as if the ports were closed."""
    def rejecting(source):
        return f"{source} tcp flags & rst == 0 reject with tcp reset\n{source} meta l4proto udp reject"
    others = {host: rejecting(f"ip saddr {address(victim)}") for host in cluster.running if host != victim}
    cluster.filter({victim: rejecting(""), **others}, victims=[victim])


def stop_store(cluster):
    rule = f"ip saddr {STORE_IP} drop"
    if arguments.kubernetes:
        cluster.filter({host: rule for host in cluster.running}, victims=[], seconds=20)
    else:
        cluster.server.stop()
        time.sleep(20)
        cluster.server.start()
    back = now()
    wait_until(lambda: sum(len(each.active_tenants()) for each in cluster.all) == cluster.tenants, "every tenant is served")
    return f"serving {now() - back:.2f} s after the store's return"


def count_requests(cluster):
    """Calls of the store, and on Kubernetes also the requests for leases that its server has counted."""
    def served():
        lines = cluster.server.call("GET", "/metrics")[1].splitlines() if arguments.kubernetes else []
        return now(), sum(float(line.split()[-1]) for line in lines
                          if line.startswith("apiserver_request_total") and 'resource="leases"' in line)

    before, first = [each.count_requests() for each in cluster.all], served()
    time.sleep(20)
    after, last = [each.count_requests() for each in cluster.all], served()
    rates = [(b[0] - a[0]) / (b[1] - a[1]) * LEASE for a, b in zip(before, after)]
    at_server = (last[1] - first[1]) / (last[0] - first[0]) * LEASE / cluster.size
    return (f"calls per member and lease: mean {sum(rates) / len(rates):.1f}, most {max(rates):.1f}"
            + (f"; HTTP requests {at_server:.1f}" if arguments.kubernetes else ""))


# For each name, the number of instances and what happens to them.
SCENARIOS = {
    "rolling-restart": (5, rolling_restart),
    "kill": (4, lambda cluster: kill(cluster, [3])),
    "kill-4-of-5": (5, lambda cluster: kill(cluster, [0, 1, 2, 3])),
    "new-addresses": (3, lambda cluster: kill(cluster, [1, 2], seconds=3, back_at=[3, 4])),
    "store-down-20s": (4, stop_store),
    "frozen-8s": (4, lambda cluster: freeze(cluster, 3, 8)),
    "cut-off-20s": (4, lambda cluster: isolate(cluster, [3], 20)),
    "two-against-two": (4, lambda cluster: isolate(cluster, [2, 3], 8)),
    "one-way-link": (4, lambda cluster: cluster.filter({0: f"ip saddr {address(1)} drop"}, victims=[], seconds=20)),
    "receives-nothing": (4, lambda cluster: cluster.filter({3: "drop"}, victims=[3])),
    "rejecting-firewall": (4, lambda cluster: reject(cluster, 3)),
    "requests-5": (5, count_requests),
    "rollout-50": (50, rollout),
    "requests-100": (100, count_requests),
}


def play(name):
    """Plays one scenario in this process, and prints its line."""
    size, scenario = SCENARIOS[name]
    cluster = Cluster(size, open(f"{arguments.logs}/{name}.log" if arguments.logs else "/dev/null", "w"))
    cleanup = contextlib.ExitStack()
    try:
        cluster.set_up(cleanup)
        remark = scenario(cluster)
        cluster.settle()
        two_holders, no_holder, cut_short = cluster.report()
        print(f"{name:20} two holders {two_holders:.3f} s, no holder {no_holder:.2f} s, {cut_short:2} cut short", remark or "", sep="  ")
        return two_holders == 0
    except (TimeoutError, RuntimeError) as error:
        print(f"{name:20} FAILED: {error}")
        return False
    finally:
        for instance in cluster.all:
            instance.process.kill()
        cleanup.close()


def play_isolated(name):
    options = [f"--{option}={value}" for option in ("logs", "kubernetes") if (value := getattr(arguments, option))]
    return subprocess.call([sys.executable, "-B", __file__, *options, "--isolated", arguments.holder, name]) == 0


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("holder")
parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS), help=", ".join(SCENARIOS))
parser.add_argument("--kubernetes", help="use Kubernetes as the store; the directory has bin/kube-apiserver and bin/etcd")
parser.add_argument("--logs", help="an existing directory for the events and the log of each scenario")
parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
arguments = parser.parse_intermixed_args()
if unknown := set(arguments.scenarios) - set(SCENARIOS):
    parser.error(f"there is no scenario {unknown.pop()}; choose from {', '.join(SCENARIOS)}")
if arguments.isolated:
    sys.exit(0 if play(arguments.scenarios[0]) else 1)

# Starting many processes would disturb the times of the other scenarios, so that comes last.
with concurrent.futures.ThreadPoolExecutor(2 if arguments.kubernetes else 6) as pool:
    results = list(pool.map(play_isolated, [name for name in arguments.scenarios if SCENARIOS[name][0] < 50]))
results += [play_isolated(name) for name in arguments.scenarios if SCENARIOS[name][0] >= 50]
sys.exit(0 if all(results) else 1)
