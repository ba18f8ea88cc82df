"""Network namespaces for tests and benchmarks: one for the script itself, and hosts on a bridge inside that.

Nothing outlives the script's processes, and no packet leaves its namespaces.
"""
import contextlib
import ctypes
import os
import pathlib
import secrets
import shutil
import socket
import struct
import subprocess
import sys
import threading

NODE = "10.9.0.254"  # The bridge's own address. Hosts have others of 10.9.0.0/24.
CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x20000, 0x10000000, 0x40000000


def run(command, text=None):
    """Returns the output of a command, which must succeed."""
    return subprocess.run(command.split(), input=text, text=True, check=True, stdout=subprocess.PIPE).stdout


def isolate(*programs, needs_root=True):
    """Gives the calling thread, and all that it starts from now on, a new network and an empty /run.

    Ends the process with a line that begins with SKIPPED if that is not allowed, or if one of the programs is missing.
    """
    if missing := [name for name in ("ip", *programs) if not shutil.which(name)]:
        sys.exit(f"SKIPPED: not installed: {', '.join(missing)}")
    user, group = os.geteuid(), os.getegid()
    if user != 0 and needs_root or ctypes.CDLL(None).unshare(CLONE_NEWNET | CLONE_NEWNS | (CLONE_NEWUSER if user else 0)) != 0:
        sys.exit("SKIPPED: this needs network namespaces" + ", and root" * needs_root)
    if user != 0:
        for name, text in ("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1"):
            pathlib.Path("/proc/self", name).write_text(text)
    run("mount --make-rprivate /")
    run("mount -t tmpfs none /run")
    run("ip link set lo up")


def make_bridge():
    """Call this once, after isolate() and before the first Host."""
    run("ip -batch -", f"link add hub address 02:00:00:00:00:fe up type bridge mcast_snooping 0\naddress add {NODE}/24 dev hub\n")


class Host:
    """A separate network namespace with one address. Its `eth0` is plugged into the bridge `hub`, where its port is named `link`."""

    def __init__(self, number, ip):
        """No two hosts have the same number. One may get the address of another that has been removed."""
        self.ip, self.link, self.namespace = ip, f"p{number}", f"host{number}"
        self.mac = "02:00:00:00:00:%02x" % int(ip.split(".")[3])  # So no neighbour cache is stale when the address is reused.
        run("ip -batch -", f"netns add {self.namespace}\n"
                           f"link add {self.link} up master hub type veth peer name eth0 address {self.mac} netns {self.namespace}\n")
        self.run("ip -batch -", f"link set lo up\nlink set eth0 addrgenmode none\nlink set eth0 up\naddress add {ip}/24 dev eth0\n")

    def inside(self, *words):
        """The words of a command that runs on this host. It keeps the process id that it is started with."""
        return ["nsenter", f"--net=/run/netns/{self.namespace}", *words]

    def run(self, command, text=None):
        return run(" ".join(self.inside(command)), text)

    def unplug(self):
        """Makes the host unreachable: nothing responds for it, not even with an error."""
        run(f"ip link set {self.link} down")

    def remove(self):
        run("ip -batch -", f"link delete {self.link}\nnetns delete {self.namespace}\n")

    @contextlib.contextmanager
    def firewall(self, *rules, hooks=("input", "output")):
        """Applies rules of nftables to the packets that this host receives and sends. The host may be removed meanwhile."""
        table, body = f"inet t{secrets.token_hex(4)}", "\n".join(rules)
        chains = "".join(f"chain {hook} {{\ntype filter hook {hook} priority 0\n{body}\n}}\n" for hook in hooks)
        self.run("nft -f -", f"table {table} {{\n{chains}}}\n")
        yield
        subprocess.run(self.inside("nft", "delete", "table", table), stderr=subprocess.DEVNULL)


def serve_names(addresses_of, delay=lambda: 0):
    """Responds to DNS queries at NODE after delay() seconds. addresses_of(name) is a list of IPv4 addresses, or None if there is no such name."""
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((NODE, 53))

    def serve():
        while True:
            query, client = server.recvfrom(512)
            labels, at = [], 12
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode().lower())
                at += 1 + query[at]
            question, found = query[12:at + 5], addresses_of(".".join(labels))
            records = found[:25] if found and question[-4:-2] == b"\0\1" else []  # More would not fit into a datagram.
            response = query[:2] + struct.pack("!5H", 0x8183 if found is None else 0x8180, 1, len(records), 0, 0) + question + b"".join(
                struct.pack("!3HIH", 0xc00c, 1, 1, 5, 4) + socket.inet_aton(ip) for ip in records)
            timer = threading.Timer(delay(), server.sendto, (response, client))
            timer.daemon = True
            timer.start()

    threading.Thread(target=serve, daemon=True).start()
