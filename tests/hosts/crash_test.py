"""Agents on hosts of their own see a crash through its watch, and nothing else looks like one.

    crash_test.py AGENT CLI TRANSPORT CASE

It needs root and nftables, and is skipped without them. The cases check which rule has acted, and not the time.
"""
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
import servers
from servers import eventually, wait_until
from sidecar import Sidecar

AGENT, CLI, TRANSPORT, CASE = sys.argv[1:]
KEY = "/run/key"


class Member:
    def __init__(self, number):
        self.host, self.name = namespaces.Host(number, f"10.9.0.{number}"), f"m{number}"
        self.output, self.control = pathlib.Path(f"/run/output{number}"), f"/run/control{number}.sock"

    def start(self, *options):
        words = (f"--name {self.name} --cluster test --advertise {self.host.ip} --transport {TRANSPORT} --key-file {KEY} "
                 f"--control {self.control} --seeds 10.9.0.1,10.9.0.2 --log error --tolerated-outage 1m")
        self.process = servers.start(cleanup, self.host.inside(AGENT, *words.split(), *options),
                                     stdin=subprocess.PIPE, stdout=self.output.open("a"))
        return self

    def events_about(self, other):
        events = map(json.loads, self.output.read_text().split("\n")[:-1])
        return [each["event"] for each in events if each.get("member", {}).get("name") == other.name]

    def command(self, *words):
        return subprocess.run([CLI, "--at", self.control, *words], capture_output=True, text=True)

    def counter(self, name):
        text = subprocess.check_output(["curl", "-s", "--unix-socket", self.control, "http://member/metrics"], text=True)
        return int(re.search(rf"^lifering_{name}_total (\d+)$", text, re.M)[1])

    def is_watched_by(self, peers):
        """A watch is the only connection of the gossip port whose accepted end has a keepalive timer."""
        listed = self.host.run("ss -Htno state established sport = :7946")
        return any(re.search(rf"{each.host.ip}\]?:\d+ +timer:\(keepalive", listed) for each in peers)


def wait_until_healthy(members):
    for each in members:
        eventually(lambda: f"Healthy: all {len(members)} members" in each.command("status").stdout)


def wait_until_watched(members):
    wait_until_healthy(members)
    wait_until(lambda: all(each.is_watched_by(members) for each in members), "every member holds a watch")


def exits_seen(members):
    return sum(each.counter("exits_seen") for each in members)


def crash_is_seen_by_its_watcher():
    """Also after the watches were reset, and for a member that has just restarted."""
    members = [Member(number).start() for number in range(1, 5)]
    victim, survivors = members[-1], members[:-1]
    for crashes in 1, 2, 3:
        wait_until_watched(members)
        if crashes == 2:
            victim.host.run("ss -tK state established")
            wait_until_watched(members)
        victim.process.kill()
        victim.process.wait()
        wait_until(lambda: all(each.events_about(victim).count("failed") == crashes for each in survivors), "all know")
        assert all(each.events_about(victim)[-2:] == ["suspected", "failed"] for each in survivors)
        victim.start()
    assert exits_seen(survivors) >= 2, "probes, and not the watches, have found the crashes"
    wait_until_healthy(members)
    assert victim.counter("flap_dampings") == 0


def leave_is_no_exit():
    members = [Member(number).start() for number in range(1, 5)]
    wait_until_watched(members)
    leaver = members.pop()
    leaver.process.terminate()
    wait_until(lambda: all("left" in each.events_about(leaver) for each in members), "all know")
    wait_until_healthy(members)
    assert not any("failed" in each.events_about(leaver) for each in members)


def reset_and_rejection_are_no_exit():
    """A firewall resets a member's connections, and rejects its packets until a peer has noticed."""
    members = [Member(number).start() for number in range(1, 5)]
    wait_until_watched(members)
    victim, peers = members[-1], members[:-1]
    with victim.host.firewall("meta l4proto tcp reject with tcp reset", "meta l4proto udp reject", hooks=["input"]):
        victim.host.run("ss -tK state established")
        wait_until(lambda: any("suspected" in each.events_about(victim) for each in peers), "a peer has noticed")
    wait_until_watched(members)
    assert exits_seen(members) == 0


def restarting_sidecar_is_no_exit():
    """Its connections close in order, and it rejects new ones. A firewall rejects the datagrams too."""
    members = [Member(number) for number in range(1, 5)]
    victim, peers = members[-1], members[:-1]
    sidecar = Sidecar(victim.host, [7946])
    cleanup.callback(sidecar.stop)
    for each in members:
        each.start()
    wait_until_healthy(members)
    wait_until(lambda: sum(each.is_watched_by(peers) for each in peers) == 2, "the other members are watched")
    with victim.host.firewall("meta l4proto udp reject", hooks=["input"]):
        sidecar.stop()
        wait_until(lambda: any("suspected" in each.events_about(victim) for each in peers), "a peer has noticed")
        sidecar.start()
    wait_until_healthy(members)
    assert exits_seen(members) == 0


def rolling_restart_survives_kills():
    """The restart command kills each member, and its supervisor starts it again."""
    members = [Member(number).start() for number in range(1, 4)]
    wait_until_watched(members)
    wait_until(lambda: "joining" not in members[0].command("status").stdout, "all serve, as a rolling restart requires")
    for each in members:
        pathlib.Path(f"/run/{each.name}.pid").write_text(str(each.process.pid))
    rolling = subprocess.Popen([CLI, "--at", members[0].control, "rolling", "--", "sh", "-c", "kill -KILL $(cat /run/{name}.pid)"])

    def supervise():
        for each in members:
            if each.process.poll() is not None:
                each.start()
        return rolling.poll() is not None
    wait_until(supervise, "the rolling restart has ended")
    assert rolling.returncode == 0


namespaces.isolate("nft", "ss", "curl")
namespaces.make_bridge()
with open(os.open(KEY, os.O_WRONLY | os.O_CREAT, 0o600), "w") as key:
    key.write(namespaces.run(f"{AGENT} keygen"))
with contextlib.ExitStack() as cleanup:
    globals()[CASE]()
