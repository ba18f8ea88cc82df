"""Agents with the TCP transport behind sidecars and stateful firewalls.

    middleboxes_test.py AGENT CLI CASE

It needs root and nftables, and is skipped without them.
"""
import contextlib
import json
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
import servers
from servers import eventually, wait_until
from sidecar import Sidecar


class Member:
    def __init__(self, number):
        self.host, self.name = namespaces.Host(number, f"10.9.0.{number}"), f"m{number}"
        self.log = pathlib.Path(f"/run/log{number}")
        self.output, self.control = pathlib.Path(f"/run/output{number}"), f"/run/control{number}.sock"

    def start(self, *options):
        words = f"--name {self.name} --cluster test --advertise {self.host.ip} --transport tcp --control {self.control} --seeds 10.9.0.1"
        servers.start(cleanup, self.host.inside(sys.argv[1], *words.split(), "--allow=10.0.0.0/8,127.0.0.0/8", *options),
                      stdin=subprocess.PIPE, stdout=self.output.open("w"), stderr=self.log.open("w"))

    def events(self, kind):
        lines = self.output.read_text().split("\n")[:-1]
        return [event for event in map(json.loads, lines) if event.get("event") == kind]

    def status(self):
        return subprocess.run([sys.argv[2], "--at", self.control, "status"], capture_output=True, text=True).stdout


def wait_until_healthy(members):
    for each in members:
        eventually(lambda: f"Healthy: all {len(members)} members" in each.status(), each.status)


def stopped_sidecar_causes_no_false_failures():
    """A member's own sidecar rejects all of its connections. That must not look like the crash of all peers."""
    members = [Member(number) for number in (1, 2, 3)]
    sidecars = [Sidecar(each.host, [7946]) for each in members]
    for each, sidecar in zip(members, sidecars):
        cleanup.callback(sidecar.stop)
        each.start()
    wait_until_healthy(members)
    sidecars[2].stop()
    wait_until(lambda: members[2].events("isolated") or members[2].events("failed"), "the member has noticed the outage")
    assert not members[2].events("failed"), "the isolated member declared its healthy peers failed"
    sidecars[2].start()
    wait_until_healthy(members)


def expired_firewall_state_is_not_reported_as_blocked():
    """A firewall drops the packets of connections that have been idle for 2 s. New connections work, so nothing is blocked."""
    members = [Member(number) for number in range(1, 9)]
    for each in members:
        cleanup.enter_context(each.host.firewall("ct state invalid drop"))
        each.host.run("tee /proc/sys/net/netfilter/nf_conntrack_tcp_loose", "0")
        each.host.run("tee /proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established", "2")
        each.start()
    wait_until(lambda: any("responds only on new connections" in each.log.read_text() for each in members),
               "a member has probed over an expired connection")
    for each in members:
        status = each.status()
        assert "blocked" not in status, status


namespaces.isolate("nft")
namespaces.make_bridge()
with contextlib.ExitStack() as cleanup:
    globals()[sys.argv[3]]()
