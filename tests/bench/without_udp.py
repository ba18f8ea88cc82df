"""Compares the TCP-only transport with the default one, on lifering-agent processes with an encryption key.

    python3 tests/bench/without_udp.py AGENT [--members N] [--faults K] [--idle S] [--loss S] [--sidecars]

Each of N network namespaces runs one member of each cluster, so both clusters see the same faults and the same CPU
load. A firewall drops all UDP except the default cluster's. Requires root, iproute2 and nftables.
"""
import argparse
import contextlib
import os
import pathlib
import signal
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
from agents import Agent, wait_until_idle
from servers import wait_until
from sidecar import Sidecar

PORTS = {"udp": 7000, "tcp": 7001}
KEY_FILE = "/run/key"


class Clusters:
    def __init__(self, given, cleanup):
        self.given, self.cleanup = given, cleanup
        self.hosts = [namespaces.Host(number, f"10.9.0.{number + 1}") for number in range(given.members)]
        for host in self.hosts:
            # The kernel's limit of 1,024 dynamic ARP entries applies to all namespaces together.
            host.run("ip -batch -", "".join(f"neighbor add {peer.ip} lladdr {peer.mac} dev eth0\n" for peer in self.hosts))
            cleanup.enter_context(host.firewall(f"udp dport != {PORTS['udp']} drop"))
            if given.sidecars:
                cleanup.callback(Sidecar(host, PORTS.values()).stop)
        self.members = {transport: [self.start(transport, number) for number in range(given.members)] for transport in PORTS}
        self.wait_until_complete()

    def start(self, transport, number):
        name, port = f"m{number}", PORTS[transport]
        agent = Agent(name, self.hosts[number].inside(
            self.given.agent, "--name", name, "--cluster", "bench", "--transport", transport, "--bind", f"[::]:{port}",
            "--seeds", f"{self.hosts[0].ip}:{port}", "--key-file", KEY_FILE, "--log", "error"))
        self.cleanup.callback(agent.process.kill)
        time.sleep(0.05)
        return agent

    def everybody(self):
        return [each for members in self.members.values() for each in members]

    def wait_until_complete(self):
        wait_until(lambda: all(len(each.present) == len(self.hosts) for each in self.everybody()), "all see all")
        wait_until_idle()
        for each in self.everybody():
            each.failures.clear()
            each.failed_at.clear()

    def row(self, title, cell):
        print(f"| {title} | " + " | ".join(cell(transport) for transport in PORTS) + " |", flush=True)


def cpu_ms(members):
    tasks = [task for each in members for task in pathlib.Path(f"/proc/{each.process.pid}/task").iterdir()]
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e6 / len(members)


def measure_idle(clusters, seconds):
    before = {transport: cpu_ms(members) for transport, members in clusters.members.items()}
    time.sleep(seconds)
    clusters.row("CPU time per idle member", lambda t: f"{(cpu_ms(clusters.members[t]) - before[t]) / seconds:.2f} ms/s")
    clusters.row("file descriptors per member, maximum",
                 lambda t: str(max(len(os.listdir(f"/proc/{each.process.pid}/fd")) for each in clusters.members[t])))


def measure_fault(clusters, title, numbers, signal_number, isolates=False):
    times, false_reports = {transport: [] for transport in PORTS}, dict.fromkeys(PORTS, 0)
    for number in numbers:
        name, victims = f"m{number}", [members[number] for members in clusters.members.values()]
        with clusters.hosts[number].firewall("drop") if isolates else contextlib.nullcontext():
            began = time.time()
            for each in victims:
                each.process.send_signal(signal_number)
            wait_until(lambda: all(name in each.failed_at for each in clusters.everybody() if each not in victims),
                       f"all know that {name} has failed")
        for transport, members in clusters.members.items():
            survivors = [each for each in members if each not in victims]
            times[transport].append(max(each.failed_at[name] for each in survivors) - began)
            false_reports[transport] += sum(other != name for each in survivors for other in each.failures)
            members[number].process.kill()
            members[number].process.wait()
            members[number] = clusters.start(transport, number)
        clusters.wait_until_complete()
    clusters.row(f"all detect {title}, median / worst of {len(numbers)}",
                 lambda t: f"{statistics.median(times[t]):.1f} / {max(times[t]):.1f} s" +
                           (f", {false_reports[t]} false reports" if false_reports[t] else ""))


def measure_loss(clusters, seconds):
    with contextlib.ExitStack() as rules:
        for host in clusters.hosts:
            rules.enter_context(host.firewall("iifname eth0 numgen random mod 100 < 10 drop", hooks=["input"]))
        time.sleep(seconds)
    clusters.row(f"false failures in {seconds:.0f} s at 10 % packet loss",
                 lambda t: str(sum(len(each.failures) for each in clusters.members[t])))


def measure(given, cleanup):
    namespaces.isolate("nft")
    namespaces.make_bridge()
    os.umask(0o077)
    pathlib.Path(KEY_FILE).write_text(namespaces.run(f"{given.agent} keygen"))
    clusters = Clusters(given, cleanup)
    print(f"| {given.members} members | default | TCP only |\n|---|--:|--:|")
    if given.idle:
        time.sleep(given.members)  # The pools fill as members probe each peer for the first time.
        measure_idle(clusters, given.idle)
    if given.faults:
        numbers = range(1, given.faults + 1)  # Member 0 is the seed.
        measure_fault(clusters, "a crash", numbers, signal.SIGKILL)
        measure_fault(clusters, "a hung process", numbers, signal.SIGSTOP)
        measure_fault(clusters, "an unreachable host", numbers, signal.SIGKILL, isolates=True)
    if given.loss:
        measure_loss(clusters, given.loss)
    print(f"load average: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("agent", help="the path of lifering-agent")
    parser.add_argument("--members", type=int, default=30, help="at most 250")
    parser.add_argument("--faults", type=int, default=5, help="the number of faults of each kind")
    parser.add_argument("--idle", type=float, default=30, help="seconds for which CPU time is measured")
    parser.add_argument("--loss", type=float, default=0, help="seconds of 10 %% packet loss")
    parser.add_argument("--sidecars", action="store_true", help="pass all TCP through imitation sidecars")
    with contextlib.ExitStack() as stack:
        measure(parser.parse_args(), stack)
