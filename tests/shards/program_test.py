"""Tests lifering-cache as processes, also with clients that others wrote: program_test.py PROGRAM CASE"""
import http.client
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

PATIENCE = 60
# A loopback address of this run alone, so that its fixed ports are free.
HOST = socket.inet_ntoa((127 << 24 | 1 << 23 | os.getpid()).to_bytes(4, "big"))


def expect(actual, expected):
    assert actual == expected, f"got {actual!r:.400}, expected {expected!r:.400}"


def eventually(holds):
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.02)


def skip(package):
    print(f"SKIPPED: this test needs the package {package}")
    sys.exit()


def client_address(n):
    return HOST, 11300 + n


def talk(n, commands):
    """Everything that instance n answers."""
    with socket.create_connection(client_address(n), PATIENCE) as connection:
        connection.sendall(commands.encode() + b"quit\r\n")
        return connection.makefile(newline="").read()


def stat(n, name):
    words = talk(n, "stats\r\n").split()
    return int(words[words.index(name) + 1])


class Instances(dict):
    """Three processes by number. Each must exit with 0 in the end."""

    def __init__(self, *options):
        self.options = ["--peer-timeout", "60000", "--threads", "2", *options]

    def start(self, n, *more):
        command = f"--name {n} --cluster test --clients {HOST}:1130{n} --peers {HOST}:1131{n} --bind {HOST}:1132{n}"
        command += "".join(f" --join {HOST}:1132{other}" for other in self if other != n)
        self[n] = subprocess.Popen([sys.argv[1], *command.split(), *self.options, *more], stdout=subprocess.PIPE)
        expect(self[n].stdout.readline(), b"ready\n")

    def __enter__(self):
        try:
            for n in range(3):
                self.start(n)
        except BaseException as error:
            self.__exit__(error)
            raise
        return self

    def __exit__(self, error, *_):
        for process in self.values():
            process.send_signal(signal.SIGKILL if error else signal.SIGTERM)
        codes = {process.wait() for process in self.values()}
        assert error or codes == {0}, f"the exit codes are {codes}"


def protocol():
    big = "x" * (1 << 20)
    dialogues = [
        ("set a 7 0 1|1|incr a 9|gat 100 a b|touch a -1|get a|", "STORED|10|VALUE a 7 2|10|END|TOUCHED|END|"),
        (f"set a 0 0 20|{2**64 - 1}|incr a 2|decr a 5|", "STORED|1|0|"),
        ("set a 0 0 0||append a 5 0 2|||get a a|", "STORED|STORED|VALUE a 0 2|||VALUE a 0 2|||END|"),
        ("set a 0 1000000000 1|x|get a|", "STORED|END|"),
        ("|get|nonsense|set a 0 0|", "ERROR|" * 4),
        (f"get {'k' * 251}|set a 0 0 -1|", "CLIENT_ERROR bad command line format|" * 2),
        ("set a 0 0 1|xyz", "CLIENT_ERROR bad data chunk|"),
        (f"set a 0 0 {len(big)}|{big}|" + "get a|" * 8, "STORED|" + f"VALUE a 0 {len(big)}|{big}|END|" * 8),
        (f"set a 0 0 {len(big) + 1}|{big}x|get a|", "SERVER_ERROR object too large for cache|END|"),
        ("set a 0 0 1 noreply|x|flush_all noreply|get a|", "END|"),
    ]
    with Instances() as instances:
        with socket.create_connection((HOST, 11310), PATIENCE) as unknown_sender:
            unknown_sender.sendall(b"GET / HTTP/1.0\r\n\r\n")
            expect(unknown_sender.recv(1), b"")
        for n in instances:
            for commands, replies in dialogues:
                expect(talk(n, commands.replace("|", "\r\n")), replies.replace("|", "\r\n"))
        expect(talk(0, "set a 0 0 1\r\nx\r\nflush_all 1\r\n"), "STORED\r\nOK\r\n")
        eventually(lambda: talk(1, "get a\r\n") == "END\r\n")
    wrong = subprocess.run([sys.argv[1], "--replicas", "0"], capture_output=True, text=True)
    expect((wrong.returncode, wrong.stderr), (2, 'lifering-cache: --replicas takes a whole number from 1 to 8, not "0"\n'))


def memccapable():
    program = shutil.which("memccapable") or skip("libmemcached-tools")
    with Instances() as instances:
        for n in instances:
            output = subprocess.getoutput(f"{program} -a -t {PATIENCE} -h {HOST} -p {client_address(n)[1]}")
            assert output.count("[pass]") == 27, output


def memcaslap():
    program = shutil.which("memcaslap") or skip("libmemcached-tools")
    with Instances("--replicas", "2"):
        output = subprocess.getoutput(f"{program} -s {HOST}:{client_address(0)[1]} -c 8 -x 4000 -w 1k -v 1")
        for line in ("get_misses: 0", "verify_misses: 0", "verify_failed: 0"):
            assert line in output, output
        assert stat(0, "get_hits") > 3000


def pymemcache():
    try:
        from pymemcache import Client
    except ImportError:
        skip("python3-pymemcache")

    def count_by_cas(client):
        for _ in range(50):
            while not client.cas("count", int((seen := client.gets("count"))[0]) + 1, seen[1]):
                pass

    with Instances("--replicas", "2") as instances, ThreadPoolExecutor(3) as pool:
        clients = [Client(client_address(n), default_noreply=False, timeout=PATIENCE) for n in instances]
        values = {f"key{i}": os.urandom(i) for i in range(500)}
        expect(clients[0].set_many(values), [])
        expect(clients[1].get_many(values), values)
        expect(sum(client.stats()[b"curr_items"] for client in clients), 1000)
        clients[2].set("count", 0)
        list(pool.map(count_by_cas, clients))
        expect(clients[0].get("count"), b"150")


def fill(value):
    expect(talk(0, "".join(f"set k{i} 0 0 1\r\n{value}\r\n" for i in range(500))), "STORED\r\n" * 500)


def hits(n, value):
    return talk(n, "get" + "".join(f" k{i}" for i in range(500)) + "\r\n").count(f"\n{value}\r")


def rolling_restart():
    """Encrypted, without pauses, and while counters are incremented: no miss, no old value, no lost write."""
    finished = threading.Event()

    def count():
        counts = [0] * 500
        while not finished.is_set():
            i = random.randrange(500)
            try:
                reply = talk(random.randrange(3), f"add c{i} 0 0 1 noreply\r\n0\r\nincr c{i} 1\r\n")
            except ConnectionError:
                continue
            if reply:  # An instance that leaves answers each command that it has begun.
                counts[i] += 1
                expect(reply, f"{counts[i]}\r\n")
        return sum(counts)

    with tempfile.NamedTemporaryFile("w") as key, ThreadPoolExecutor(1) as pool:
        print(os.urandom(32).hex(), file=key, flush=True)
        with Instances("--key-file", key.name) as instances:
            fill("a")
            counting = pool.submit(count)
            try:
                for n in instances:
                    instances[n].terminate()
                    expect(instances[n].wait(PATIENCE), 0)
                    instances.start(n)
                    expect(hits(n, "a"), 500)
            finally:
                finished.set()
            assert counting.result() > 0


def failures():
    """With two replicas, neither a crash nor a freeze loses an entry or brings an old one back."""
    with Instances("--replicas", "2") as instances:
        fill("a")
        instances[1].kill()
        instances[1].wait()
        expect(hits(0, "a"), 500)
        instances.start(1)
        instances[2].send_signal(signal.SIGSTOP)
        eventually(lambda: all(stat(n, "shards_held") == 1024 for n in (0, 1)))
        expect(hits(1, "a"), 500)
        fill("b")
        instances[2].send_signal(signal.SIGCONT)
        expect(hits(2, "a"), 0)
        eventually(lambda: hits(2, "b") == 500)
        expect(stat(2, "resets"), 1)


def drain():
    """When a drain has been waited for, a kill loses nothing."""
    with Instances() as instances:
        instances.start(3, "--control", f"{HOST}:11333")
        fill("a")
        control = http.client.HTTPConnection(HOST, 11333, timeout=PATIENCE)
        control.request("POST", "/drain?wait&timeout_ms=50000")
        expect(control.getresponse().status, 200)
        expect(stat(3, "shards_held"), 0)
        instances[3].kill()
        instances.pop(3).wait()
        expect(hits(0, "a"), 500)


globals()[sys.argv[2]]()
