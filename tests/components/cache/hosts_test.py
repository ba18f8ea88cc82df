"""lifering-cache on hosts that differ from ours: behind sidecars, without IPv6, suspended, or with wrong clocks.

    hosts_test.py PROGRAM UNUSUAL_HOST_LIBRARY CASE

It needs root and nftables, and is skipped without them.
"""
import contextlib
import os
import pathlib
import socket
import struct
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
import namespaces
import servers
from servers import PATIENCE, eventually, wait_until
from sidecar import Sidecar

KEYS = [f"key{n}" for n in range(200)]
DAY = 24 * 3600


class Instance:
    def __init__(self, number, options="", has_sidecar=False, wall_clock=0, v6only=False, advertise=None, seed="10.9.0.1",
                 has_more_addresses=False, **environment):
        self.host, self.wall_clock = namespaces.Host(number, f"10.9.0.{number}"), wall_clock
        advertise = advertise or self.host.ip
        if has_more_addresses:
            for address in f"10.9.0.{100 + number}/24", f"fd00::{number}/64 nodad", f"fd00::10{number}/64 nodad preferred_lft 0":
                self.host.run(f"ip address add dev eth0 {address}")
        self.sidecar = has_sidecar and Sidecar(self.host, [7946, 8946])
        self.clocks, self.log = pathlib.Path(f"/run/clocks{number}"), pathlib.Path(f"/run/log{number}")
        self.clocks.write_bytes(struct.pack("qq", wall_clock, 0))
        self.host.run("tee /proc/sys/net/ipv6/bindv6only", str(int(v6only)))
        words = f"--name c{number} --cluster test --advertise {advertise} --clients [::]:11211 --threads 1 {options}".split()
        words += ["--allow-clients=0.0.0.0/0,::/0", f"--seeds={seed}" if seed != advertise else "--quorum=1"]
        words += ["--allow=0.0.0.0/0,::/0"] * ("--allow" not in words)
        environment = [f"{name}={value}" for name, value in {"LD_PRELOAD": sys.argv[2], "CLOCKS": self.clocks, **environment}.items()]
        self.process = servers.start(cleanup, self.host.inside("env", *environment, sys.argv[1], *words),
                                     stdout=self.log.open("w"), stderr=subprocess.STDOUT)

    def wait_until_ready(self):
        eventually(lambda: "ready" in self.log.read_text().splitlines(), self.log.read_text)
        return self

    def suspend_for(self, seconds):
        with self.clocks.open("r+b") as file:
            file.write(struct.pack("qq", self.wall_clock, seconds))

    def exchange(self, commands):
        with socket.create_connection((self.host.ip, 11211), PATIENCE) as connection:
            connection.sendall(f"{commands}quit\r\n".encode())
            return connection.makefile().read()

    def stat(self, name):
        words = self.exchange("stats\r\n").split()
        return int(words[words.index(name) + 1])

    def stores(self, keys, expiry=0):
        return self.exchange("".join(f"set {key} 0 {expiry} 1\r\nx\r\n" for key in keys)).count("STORED") == len(keys)

    def hits(self):
        return self.exchange(f"get {' '.join(KEYS)}\r\n").count("VALUE")


def start(count, *arguments, **settings):
    instances = [Instance(number, *arguments, **settings).wait_until_ready() for number in range(1, count + 1)]
    assert_one_cache(instances)
    return instances


def assert_one_cache(instances):
    wait_until(lambda: all(each.stat("balanced") and each.stat("nodes") == len(instances) for each in instances), "all are balanced")
    assert instances[0].stores(KEYS)


def sidecar_broken_link():
    """If sidecars hide a broken link between two instances, a third instance relays their messages, and neither is removed."""
    instances = start(4, has_sidecar=True)
    one, other = instances[2:]
    with one.host.firewall(f"ip saddr {other.host.ip} drop", f"ip daddr {other.host.ip} drop"):
        wait_until(lambda: one.stores(KEYS) and other.stores(KEYS), "both reach all keys")
        assert [(each.stat("nodes"), each.stat("resets")) for each in instances] == [(4, 0)] * 4


def sidecar_survivor_of_two():
    """A sidecar resets its client whether the peer has crashed or is partitioned. The younger of two instances keeps serving only after a crash."""
    older, younger = start(2, "--replicas 2", has_sidecar=True)
    theirs = f"ip saddr {younger.host.ip}"
    with older.host.firewall(f"{theirs} meta l4proto udp drop", f"{theirs} tcp flags & rst == 0 reject with tcp reset", hooks=["input"]):
        wait_until(lambda: "failed" in younger.log.read_text(), "gossip has declared the older one failed")
        assert not younger.stores(KEYS[:1]) and not younger.stat("serving")
    wait_until(lambda: all(each.stat("balanced") and each.stat("nodes") == 2 for each in (older, younger)), "both are back")
    began = time.monotonic()
    older.process.kill()
    wait_until(lambda: younger.stores(["probe"]), "the survivor serves")
    assert time.monotonic() < began + 30, "the survivor waited for partition_timeout"
    assert younger.hits() == len(KEYS)


def sidecar_exits_first():
    """An instance whose sidecar has already stopped still exits cleanly, and its peers serve all keys."""
    first, _, leaving = start(3, "--replicas 2", has_sidecar=True)
    leaving.sidecar.stop()
    leaving.process.terminate()
    assert leaving.process.wait(PATIENCE) == 0, leaving.log.read_text()
    wait_until(lambda: first.hits() == len(KEYS) and first.stores(KEYS), "the remaining instances serve all keys")


def sidecar_and_allow_list():
    """If the allow list rejects a sidecar's address, the log and the status report it."""
    first = Instance(1, "--allow 10.9.0.0/24 --control /run/first.sock", has_sidecar=True).wait_until_ready()
    Instance(2, has_sidecar=True)
    status = [pathlib.Path(sys.argv[1]).with_name("lifering"), "status", "--at", "/run/first.sock"]
    for text in first.log.read_text, lambda: subprocess.run(status, text=True, capture_output=True).stdout:
        eventually(lambda: "connections from 127.0.0.6 are rejected" in text(), text)


def sidecar_and_bound_address():
    """Instances that bind to one address, and therefore connect from it, form a cache behind sidecars."""
    assert_one_cache([Instance(n, f"--bind 10.9.0.{n}:7946", has_sidecar=True).wait_until_ready() for n in (1, 2)])


def source_addresses():
    """The cache connects from the address of gossip, even if the system prefers another, unless the IP family differs."""
    instances = []
    for family, peers in (("10.9.0.10{}", ""), ("[fd00::10{}]", ""), ("10.9.0.10{}", "--peers [::]:9000"),
                          ("10.9.0.10{}", "--peers 0.0.0.0:9000 --advertise-peers 10.9.0.10{}:9000")):
        first = len(instances) + 1
        for n in first, first + 1:
            options = f"--bind {family.format(n)}:7946 --allow 10.9.0.96/27 --allow fd00::100/120 {peers.format(n)}"
            instances.append(Instance(n, options, advertise=family.format(n), seed=family.format(first),
                                      has_more_addresses=True).wait_until_ready())
        assert_one_cache(instances[-2:])
    assert_one_cache([Instance(n, f"--peers {peers}:8946", seed="10.9.0.9", has_more_addresses=True).wait_until_ready()
                      for n, peers in [(9, "10.9.0.9"), (10, "[fd00::10]")]])


def without_ipv6():
    """Instances that bind to [::] form a cluster on hosts without IPv6."""
    start(2, "--bind [::]:7946 --peers [::]:8946", WITHOUT_IPV6=1)


def bindv6only():
    """Instances that bind to [::] accept IPv4 even if the host has set bindv6only."""
    start(2, "--bind [::]:7946 --peers [::]:8946", v6only=True)


def suspend():
    """Entries also expire during the time in which the host is suspended."""
    instance, = start(1)
    assert instance.stores(KEYS[1:], 3600) and instance.hits() == len(KEYS)
    instance.suspend_for(DAY)
    assert instance.hits() == 1


def wrong_clock():
    """A new instance whose clock is a day behind doesn't count as the older one, and interprets a Unix expiry time by its own clock."""
    older = Instance(1).wait_until_ready()
    younger = Instance(2, wall_clock=-DAY).wait_until_ready()
    assert younger.stores(KEYS, int(time.time()) - DAY + 3600) and older.hits() == len(KEYS)
    with older.host.firewall(f"ip saddr {younger.host.ip} drop", f"ip daddr {younger.host.ip} drop"):
        wait_until(lambda: not younger.stat("serving"), "the younger one has stopped serving")
        assert older.stat("serving")


namespaces.isolate("nft")
namespaces.make_bridge()
with contextlib.ExitStack() as cleanup:
    globals()[sys.argv[3]]()
