"""Kills, stops and disturbs real processes of lifering, hashicorp/memberlist and Erlang.

    python3 tests/bench/failing_members.py AGENT RESULTS [--members N] [--kills K] [--only CLUSTER]

Each host is a network namespace behind one router, and runs one member of each cluster. The results go to a file for each
cluster in the directory RESULTS, for compare_clusters.py. The members write to files, and all times are those of their own
events, so this script is asleep while it measures. Requires root, nftables, golang-go,
golang-github-hashicorp-memberlist-dev and erlang-base.
"""
import argparse
import contextlib
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "support/hosts"))
import namespaces
import servers
from compare_clusters import RUNS

HANGS = 3  # Erlang takes a minute for each.


class Member:
    def __init__(self, name, command):
        self.name, self.command, self.output = name, command, pathlib.Path(f"/run/output{id(self)}")
        self.start()

    def start(self):
        self.process = servers.start(cleanup, self.command, stdin=subprocess.PIPE, stdout=self.output.open("w"))

    def events(self):
        return [json.loads(line) for line in self.output.read_text().split("\n")[:-1] if line.startswith("{")]

    def peers(self):
        last = {each["member"]["name"]: each["event"] for each in self.events() if each["event"] in ("joined", "failed")}
        return {name for name, event in last.items() if event == "joined"} - {self.name}

    def failures(self, since):
        """For each peer that it has reported as failed, when it had done so, and had published any ring."""
        events, found = [each for each in self.events() if each["t"] >= since], {}
        for index, each in enumerate(events):
            if each["event"] == "failed" and each["member"]["name"] != self.name:
                ring = next((later for later in events[index:] if later["event"] == "ring"), each)
                found.setdefault(each["member"]["name"], ring["t"])
        return found


def make_hosts(count):
    """A router keeps the neighbour tables small, and unlike loopback it limits the rate of ICMP errors."""
    namespaces.make_bridge()
    for setting, value in ("ip_forward", "1"), ("conf/all/send_redirects", "0"), ("conf/hub/send_redirects", "0"):
        pathlib.Path("/proc/sys/net/ipv4", setting).write_text(value)
    hosts = [namespaces.Host(number, f"10.9.0.{number}") for number in range(1, count + 1)]
    for each in hosts:
        each.run("ip -batch -", f"route add {namespaces.NODE} dev eth0\nroute replace 10.9.0.0/24 via {namespaces.NODE}\n")
    return hosts


def command_for(kind, agent, name, host, hosts):
    if kind == "lifering":
        return f"{agent} --name {name} --cluster bench --advertise {host.ip} --seeds 10.9.0.1,10.9.0.2 --key-file /run/key --log error"
    if kind == "erlang":
        peers = " ".join(f"m{number}@{each.ip}" for number, each in enumerate(hosts))
        return (f"erl -noshell +S 1 +sbwt none -start_epmd false -setcookie bench -kernel logger_level none -pa /run "
                f"-name {name}@{host.ip} -s erlang_agent main {peers}")
    port, seed = 8000 + list(RUNS).index(kind), hosts[host is hosts[0]].ip
    return f"/run/memberlist -name {name} -bind {host.ip} -port {port} -join {seed}:{port} -configuration {kind}"


def prepare(kinds, agent, hosts):
    with open(os.open("/run/key", os.O_WRONLY | os.O_CREAT, 0o600), "w") as key:
        key.write(namespaces.run(f"{agent} keygen"))
    if set(kinds) - {"lifering", "erlang"}:
        subprocess.run(["go", "build", "-o", "/run/memberlist", HERE / "yardstick/memberlist_agent/main.go"], check=True,
                       env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode"})
    if "erlang" in kinds:
        subprocess.run(["erlc", "-o", "/run", HERE / "yardstick/erlang_agent.erl"], check=True)
        for each in hosts:
            servers.start(cleanup, each.inside("epmd"))


def wait_for(condition):
    deadline = time.monotonic() + 180
    while not condition():
        assert time.monotonic() < deadline, "a cluster has not recovered"
        time.sleep(0.5)


def wait_until_whole(clusters):
    wait_for(lambda: all(len(each.peers()) == len(members) - 1 for members in clusters.values() for each in members))
    time.sleep(4 + random.random())  # Gossip about the last change would find a failure early.


def time_failure(clusters, victim, how):
    """Signals that member of each cluster in turn, and returns the seconds until all its peers had removed it."""
    began = {}
    for kind, members in clusters.items():
        began[kind] = time.time()
        members[victim].process.send_signal(how)
        time.sleep(0.5)

    def times(kind):
        return [each.failures(began[kind]).get(f"m{victim}") for each in clusters[kind] if each.name != f"m{victim}"]
    wait_for(lambda: all(all(times(kind)) for kind in clusters))
    taken = {kind: max(times(kind)) - began[kind] for kind in clusters}
    for members in clusters.values():
        members[victim].process.kill()
        members[victim].process.wait()
        members[victim].start()
    return taken


def disturb(clusters, host, rejects_for):
    """Resets the host's connections while a firewall rejects its packets, and returns which clusters lost a member."""
    began = time.time()
    if rejects_for:
        namespaces.run(f"nft add element ip firewall rejected {{ {host.ip} timeout {rejects_for}ms }}")
    host.run("ss -tK state established")
    time.sleep(4)
    return {kind: any(each.failures(began) for each in members) for kind, members in clusters.items()}


def measure(given):
    kinds = [given.only] if given.only else list(RUNS)
    namespaces.isolate("nft", "ss")
    hosts = make_hosts(given.members)
    prepare(kinds, given.agent, hosts)
    namespaces.run("nft -f -", "table ip firewall {\nset rejected { type ipv4_addr; flags timeout; }\n"
                               "chain forward {\ntype filter hook forward priority 0\ntcp flags & rst == rst accept\n"
                               "ip daddr @rejected meta l4proto tcp reject with tcp reset\nip daddr @rejected reject\n}\n}\n")
    clusters = {kind: [Member(f"m{number}", host.inside(*command_for(kind, given.agent, f"m{number}", host, hosts).split()))
                       for number, host in enumerate(hosts)] for kind in kinds}
    trials = [("crash", "all_s", given.kills, lambda victim: time_failure(clusters, victim, signal.SIGKILL)),
              ("hang", "all_s", HANGS, lambda victim: time_failure(clusters, victim, signal.SIGSTOP)),
              ("reset", "evicted", given.kills, lambda victim: disturb(clusters, hosts[victim], 0)),
              ("reject", "evicted", given.kills, lambda victim: disturb(clusters, hosts[victim], 200))]
    for what, field, count, trial in trials:
        for _ in range(count):
            wait_until_whole(clusters)
            for kind, value in trial(random.randrange(given.members)).items():
                with open(given.results / kind, "a") as file:
                    print(json.dumps({"what": what, "n": given.members, field: value}), file=file)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("agent", type=os.path.abspath, help="the path of lifering-agent")
    parser.add_argument("results", type=pathlib.Path)
    parser.add_argument("--members", type=int, default=10)
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--only", choices=RUNS)
    with contextlib.ExitStack() as cleanup:
        measure(parser.parse_args())
