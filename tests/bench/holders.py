"""Whether a key of lifering::ownership ever has two holders, for how long it has none, and what holding costs in packets.

    python3 tests/bench/holders.py HOLDER [--logs FOLDER] [SCENARIO...]

HOLDER is the program built from holder.cpp. Each instance is a process in a network namespace of its own, on a bridge.
Needs root, iproute2 and nftables. With 100 members, net.ipv4.neigh.default.gc_thresh3 must be above 10000. It takes
about two minutes, and fails if a key had two holders or if a scenario didn't end with every key held.

An instance counts as a holder from the start of `acquire` to the end of `release` or `lose`. A frozen process can't run
`lose` in time, so it counts until its tenure was last valid, which it checks again when it wakes.

A key counts as without a holder from the last work on it to the end of the next `acquire`. If its holder was killed,
frozen or cut off, that time begins with the fault, since the others can't reach the holder from then on.
"""
import argparse
import concurrent.futures
import dataclasses
import itertools
import math
import pathlib
import signal
import subprocess
import sys
import threading
import time
from time import monotonic as now

TENANTS = 60
ISOLATED = ["unshare", "--net", "--mount", "sh", "-c", 'mount -t tmpfs none /run && exec "$@"', "sh"]


def run(command, text=None):
    subprocess.run(command.split(), input=text, text=True, check=True)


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
    is_lost: bool = False


class Instance:
    def __init__(self, host, members, log):
        seeds = [address(seed) for seed in range(3)]
        self.process = subprocess.Popen(
            ["ip", "netns", "exec", f"h{host}", arguments.holder, f"m{host}", f"{address(host)}:7946", str(members), *seeds],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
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
            elif event == "acquiring":
                latest[tenant] = Tenure(tenant, float(at))
                self.tenures.append(latest[tenant])
            elif event in ("acquired", "worked"):
                setattr(latest[tenant], event, float(at))
            else:
                latest[tenant].ended, latest[tenant].is_lost = float(at), event == "lost"

    def active_tenants(self):
        return [each.tenant for each in self.tenures if each.acquired < each.worked == math.inf]

    def holding(self, tenure):
        return tenure.acquiring, tenure.worked if self.was_frozen and tenure.is_lost else tenure.ended

    def serving(self, tenure):
        was_hit = tenure.is_lost and tenure.acquired < self.failed_at < tenure.ended
        return tenure.acquired, self.failed_at if was_hit else tenure.worked

    def packets_sent(self):
        for line in pathlib.Path(f"/proc/{self.process.pid}/net/dev").read_text().splitlines():
            if line.strip().startswith("eth0:"):
                return int(line.split()[10])


class Cluster:
    """The instances on hosts 0, 1 and so on."""

    def __init__(self, size, log):
        self.size, self.log, self.all, self.running = size, log, [], {}

    def set_up(self):
        run("ip link add hub up type bridge mcast_snooping 0")
        for host in range(self.size):
            run("ip -batch -", f"netns add h{host}\nlink add p{host} up master hub type veth peer name eth0 netns h{host}\n")
            run(f"ip -n h{host} -batch -", f"link set lo up\nlink set eth0 addrgenmode none\nlink set eth0 up\n"
                                           f"address add {address(host)}/24 dev eth0\n")
        self.start(range(self.size))
        self.settle()
        self.began = now()

    def start(self, hosts):
        for host in hosts:
            self.running[host] = Instance(host, self.size // 2 + 1, self.log)
            self.all.append(self.running[host])
        wait_until(lambda: all(each.is_balanced for each in self.running.values()), "all instances are balanced")

    def settle(self):
        """Waits until every tenant is held, and none has moved for three seconds. An instance that was away must have
        come back by itself and taken its share. Only in large clusters can that share be empty."""
        called = now()

        def is_settled():
            shares = [each.active_tenants() for each in self.running.values()]
            last_move = max([called, *(tenure.acquiring for each in self.all for tenure in each.tenures)])
            return len(set().union(*shares)) == TENANTS and (all(shares) or self.size > 9) and now() > last_move + 3

        wait_until(is_settled, "every tenant is held, every instance has its share, and nothing moves")

    def mark_failed(self, hosts):
        print(f"fault of {hosts} at {now():.6f}", file=self.log, flush=True)
        for host in hosts:
            self.running[host].failed_at = now()

    def filter(self, rules, victims, seconds=8):
        """Applies rules of nftables to what arrives at hosts, for a time. `rules` has the text for each host."""
        table = "table inet fault {\n chain input {\n type filter hook input priority 0\n iif eth0 jump peers\n}\n"
        for host, text in rules.items():
            run(f"ip netns exec h{host} nft -f -", table + f"chain peers {{\n{text}\n}}\n}}\n")
            if host in victims:
                self.mark_failed([host])
        time.sleep(seconds)
        for host in rules:
            run(f"ip netns exec h{host} nft flush ruleset")

    def report(self):
        """The times with two holders and without one, for the worst tenant, and the number of lost tenures."""
        end, two_holders, no_holder = now(), 0, 0
        for tenant in {tenure.tenant for each in self.all for tenure in each.tenures}:
            tenures = [(each, tenure) for each in self.all for tenure in each.tenures if tenure.tenant == tenant]
            pairs = itertools.combinations([each.holding(tenure) for each, tenure in tenures], 2)
            two_holders = max(two_holders, sum(max(0, min(a[1], b[1], end) - max(a[0], b[0])) for a, b in pairs))
            served_until = self.began
            for first, last in sorted(each.serving(tenure) for each, tenure in tenures) + [(end, end)]:
                no_holder = max(no_holder, min(first, end) - served_until)
                served_until = max(served_until, min(last, end))
        return two_holders, no_holder, sum(tenure.is_lost for each in self.all for tenure in each.tenures)


def rolling_restart(cluster):
    for host in range(cluster.size):
        process = cluster.running[host].process
        process.stdin.close()
        if process.wait(60) != 0:
            raise RuntimeError(f"m{host} could not leave")
        cluster.start([host])


def kill(cluster, host):
    cluster.mark_failed([host])
    instance = cluster.running.pop(host)
    instance.process.kill()
    instance.process.wait()
    instance.reader.join()
    for tenure in instance.tenures:
        if tenure.ended == math.inf:
            tenure.ended, tenure.is_lost = now(), True
    time.sleep(8)
    cluster.start([host])


def freeze(cluster, host, seconds):
    instance = cluster.running[host]
    instance.was_frozen = True
    cluster.mark_failed([host])
    instance.process.send_signal(signal.SIGSTOP)
    time.sleep(seconds)
    instance.process.send_signal(signal.SIGCONT)


def cut_off(cluster, hosts, seconds):
    """Moves the hosts to a bridge of their own, so that packets between the two sides vanish."""
    run("ip link add island up type bridge mcast_snooping 0")
    run("ip -batch -", "".join(f"link set p{host} master island\n" for host in hosts))
    cluster.mark_failed(list(cluster.running))  # Of equal halves, either may be the one that loses its keys.
    time.sleep(seconds)
    run("ip -batch -", "".join(f"link set p{host} master hub\n" for host in hosts))


def reject(cluster, victim):
    """Firewalls between the victim and the others answer as if the ports were closed."""
    def rejecting(source):
        return f"{source} tcp flags & rst == 0 reject with tcp reset\n{source} meta l4proto udp reject"
    others = {host: rejecting(f"ip saddr {address(victim)}") for host in cluster.running if host != victim}
    cluster.filter({victim: rejecting(""), **others}, victims=[victim])


def count_packets(cluster):
    before, began = [each.packets_sent() for each in cluster.all], now()
    time.sleep(10)
    rates = [(each.packets_sent() - sent) / (now() - began) for each, sent in zip(cluster.all, before)]
    return f"packets a second per member: mean {sum(rates) / len(rates):.1f}, most {max(rates):.1f}"


# For each name, the number of instances and what happens to them.
SCENARIOS = {
    "cut-off-60s": (4, lambda cluster: cut_off(cluster, [3], 60)),
    "rolling-restart": (4, rolling_restart),
    "kill": (4, lambda cluster: kill(cluster, 3)),
    "kill-first": (4, lambda cluster: kill(cluster, 0)),
    "frozen-6s": (4, lambda cluster: freeze(cluster, 3, 6)),
    "frozen-first-6s": (4, lambda cluster: freeze(cluster, 0, 6)),
    "cut-off-8s": (4, lambda cluster: cut_off(cluster, [3], 8)),
    "cut-off-first-8s": (4, lambda cluster: cut_off(cluster, [0], 8)),
    "two-against-two": (4, lambda cluster: cut_off(cluster, [2, 3], 8)),
    "two-of-nine": (9, lambda cluster: cut_off(cluster, [0, 8], 12)),
    "one-way-link": (4, lambda cluster: cluster.filter({0: f"ip saddr {address(1)} drop"}, victims=[], seconds=20)),
    "receives-nothing": (4, lambda cluster: cluster.filter({3: "drop"}, victims=[3])),
    "rejecting-firewall": (4, lambda cluster: reject(cluster, 3)),
    "packets-5": (5, count_packets),
    "packets-20": (20, count_packets),
    "packets-100": (100, count_packets),
}


def play(name):
    """Plays one scenario in this process's namespaces, and prints its line."""
    size, scenario = SCENARIOS[name]
    cluster = Cluster(size, open(f"{arguments.logs}/{name}.log" if arguments.logs else "/dev/null", "w"))
    try:
        cluster.set_up()
        remark = scenario(cluster)
        cluster.settle()
        two_holders, no_holder, lost = cluster.report()
        print(f"{name:20} two holders {two_holders:.3f} s, no holder {no_holder:.2f} s, {lost:2} lost", remark or "", sep="  ")
        return two_holders == 0
    except (TimeoutError, RuntimeError) as error:
        print(f"{name:20} FAILED: {error}")
        return False
    finally:
        for instance in cluster.all:
            instance.process.kill()


def play_isolated(name):
    logs = ["--logs", arguments.logs] if arguments.logs else []
    return subprocess.call([*ISOLATED, sys.executable, __file__, *logs, "--isolated", arguments.holder, name]) == 0


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("holder")
parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS), help=", ".join(SCENARIOS))
parser.add_argument("--logs", help="an existing folder for the events and the log of each scenario")
parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
arguments = parser.parse_intermixed_args()
if unknown := set(arguments.scenarios) - set(SCENARIOS):
    parser.error(f"there is no scenario {unknown.pop()}; choose from {', '.join(SCENARIOS)}")
if arguments.isolated:
    sys.exit(0 if play(arguments.scenarios[0]) else 1)

# Starting a hundred processes would disturb the times of the other scenarios, so that comes last.
with concurrent.futures.ThreadPoolExecutor(8) as pool:
    results = list(pool.map(play_isolated, [name for name in arguments.scenarios if SCENARIOS[name][0] < 100]))
results += [play_isolated(name) for name in arguments.scenarios if SCENARIOS[name][0] >= 100]
sys.exit(0 if all(results) else 1)
