"""Compares the CPU time of server processes under the same load."""
import collections
import contextlib
import os
import re
import socket
import statistics
import subprocess
import tempfile
import time

from servers import eventually, start

HOST = "127.0.0.1"
KEY_FILE = tempfile.NamedTemporaryFile(buffering=0)  # Every cluster is encrypted, as in production.
KEY_FILE.write(b"7" * 64)
Row = collections.namedtuple("Row", "name nanoseconds yardstick yardstick_nanoseconds")
Server = collections.namedtuple("Server", "port processes")
BUFFER = bytearray(16 << 20)


def is_wanted(name):
    return re.search(os.environ.get("ONLY", ""), name)


def listen(cleanup, port, *command, **options):
    """Starts a program, and waits until its port is open."""
    def is_open():
        assert process.poll() is None, f"{command[0]} has ended"
        with contextlib.suppress(OSError), socket.create_connection((HOST, port)):
            return True

    process = start(cleanup, command, stdout=subprocess.DEVNULL, **options)
    eventually(is_open)
    return process


def cpu_nanoseconds(processes):
    """Reads the clock of clock_getcpuclockid(), which includes threads that have ended."""
    return sum(time.clock_gettime_ns(~each.pid << 3 | 2) for each in processes)


def cost(processes, load):
    """load() returns its number of requests."""
    before = cpu_nanoseconds(processes)
    requests = load()
    return (cpu_nanoseconds(processes) - before) / requests


def compare(case, servers, load, peer_count=1):
    """`servers` maps names to a Server, and begins with the peers. The fastest of those is the yardstick of each median ratio."""
    peers = list(servers)[:peer_count]
    ours = [name for name in list(servers)[peer_count:] if is_wanted(f"{name}: {case}")]
    costs = collections.defaultdict(list)
    for _ in range(7 if ours else 0):
        for name in peers + ours:
            costs[name].append(cost(servers[name].processes, lambda: load(servers[name].port)))
    for name in ours:
        base, peer = min((statistics.median(costs[each]), each) for each in peers)
        yield Row(f"{name}: {case}", statistics.median(a / b for a, b in zip(costs[name], costs[peer])) * base, peer, base)


def exchange(port, requests, is_complete, turns):
    """Sends each request on its own connection, reads all responses, and repeats that. Returns the number of requests."""
    with contextlib.ExitStack() as cleanup:
        links = [cleanup.enter_context(socket.create_connection((HOST, port), timeout=60)) for _ in requests]
        for _ in range(turns):
            for link, request in zip(links, requests):
                link.sendall(request)
            for link in links:
                size = 0
                while size == 0 or not is_complete(size):
                    count = link.recv_into(memoryview(BUFFER)[size:])
                    assert count, f"port {port} closed the connection after {BUFFER[:min(size, 200)]}"
                    size += count
    return turns * len(requests)
