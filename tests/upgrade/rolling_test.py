"""Rolls clusters from a release to the working tree and back, under traffic, with the changelog's steps alone.

    rolling_test.py OLD_PROGRAMS NEW_PROGRAMS [CLASS[.CASE]]

Each member has its own host. It needs root, and is skipped without it.
"""
import collections
import contextlib
import http.client
import itertools
import json
import pathlib
import random
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
from servers import PATIENCE, eventually, start

OLD, NEW = (pathlib.Path(each).resolve() for each in sys.argv[1:3])
KEYS = [f"key{n}" for n in range(200)]
TOKEN = secrets.token_hex(16)
numbers = itertools.count(1)

# Release 0.2.0 has added the handoff map, and requires seeds and, without an encryption key, an allow list.
IS_FIRST_RELEASE = not (OLD / "rate_limiter").exists()
ALLOW_LISTS = {"LIFERING_ALLOW": "10.9.0.0/24,127.0.0.1,::1", "LIFERING_ALLOW_CLIENTS": "10.9.0.0/24"}


def fetch(ip, port, path, method="GET", headers={}):
    """Returns the status and the body, or 0 and the error."""
    with contextlib.closing(http.client.HTTPConnection(ip, port, timeout=PATIENCE)) as connection:
        try:
            connection.request(method, path, headers=headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)


class Member:
    def __init__(self, directory):
        number = next(numbers)
        self.name, self.host = f"m{number}", namespaces.Host(number, f"10.9.0.{number}")
        self.ip, self.log = self.host.ip, directory / f"{self.name}.log"
        self.variables = {"LIFERING_NAME": self.name, "LIFERING_CLUSTER": "upgrade", "LIFERING_CONTROL": "[::]:7947",
                          "LIFERING_CONTROL_TOKEN": TOKEN, "LIFERING_TOLERATED_OUTAGE": "20000", "DATA": str(directory),
                          "LIFERING_PINS_FILE": f"{directory}/{self.name}.pins", "LIFERING_PEERS_FILE": f"{directory}/{self.name}.peers"}

    def control(self, path, method="GET"):
        status, body = fetch(self.ip, 7947, path, method, {"Authorization": f"Bearer {TOKEN}"})
        return json.loads(body) if status == 200 else {}

    def is_ready(self):
        assert self.process.poll() is None, self.log.read_text()
        return fetch(self.ip, 7947, "/ready")[0] == 200


class Rollout(unittest.TestCase):
    """A subclass has command(), request() and check_data()."""
    maxDiff = None

    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cleanup = self.enterContext(contextlib.ExitStack())
        self.members = [Member(self.directory) for _ in range(3)]
        self.open_calls, self.serving, self.lock = collections.Counter(), [], threading.Lock()
        self.counts = collections.Counter()  # Only one client uses a key, so it knows the key's count.
        self.failures, self.successes, self.is_done = [], 0, threading.Event()

    def launch(self, member, programs, **variables):
        member.variables.update(variables)
        with member.log.open("a") as log:
            member.process = start(self.cleanup, member.host.inside(*self.command(member, programs)), stdout=log, stderr=log,
                                   env={"PATH": "/usr/bin:/bin", **member.variables})
        eventually(member.is_ready, member.log.read_text)
        self.serving.append(member)

    def settle(self):
        for member in self.members:
            eventually(lambda: (status := member.control("/status")).get("well") and len(status["members"]) == 3,
                       lambda: member.control("/status"))

    def run_client(self, keys):
        while not self.is_done.is_set():
            with self.lock:
                member = random.choice(self.serving)
                self.open_calls[member] += 1
            failure = self.request(member, random.choice(keys))
            with self.lock:
                self.open_calls[member] -= 1
                self.successes += not failure
                self.failures += [(member.name, failure)] * bool(failure)
            time.sleep(0.005)

    def roll(self, programs, **variables):
        for member in self.members:
            with self.lock:
                self.serving.remove(member)
            eventually(lambda: self.open_calls[member] == 0)
            member.process.send_signal(signal.SIGTERM)
            self.assertEqual(member.process.wait(PATIENCE), 0, member.log.read_text())
            self.launch(member, programs, **variables)
            self.settle()
            served = self.successes
            eventually(lambda: self.successes > served + 100 or self.failures)

    def snapshot(self):
        """Returns the owners and the versions, after it has checked that the members agree."""
        owners = [[member.control(f"/owner?key={key}")["owner"] for key in KEYS] for member in self.members]
        self.assertEqual(owners[1:], owners[:-1])
        return owners[0], {each["version"] for each in self.members[0].control("/members")["members"]}

    def roll_forward_and_back(self, upgrade_steps, **variables):
        if not IS_FIRST_RELEASE:
            variables.update(upgrade_steps)
        for member in self.members:
            seeds = {"LIFERING_SEEDS": self.members[0].ip} if self.serving or not IS_FIRST_RELEASE else {}
            self.launch(member, OLD, **seeds, **variables)
        self.settle()
        for key, member in zip(KEYS, self.members * 3):
            self.assertTrue(self.members[0].control(f"/pin?key={key}&member={member.name}", "POST"))
        self.settle()
        self.assertFalse([failure for key in KEYS if (failure := self.request(self.members[0], key))])
        owners, old_version = self.snapshot()
        self.assertEqual(owners[:9], [member.name for member in self.members * 3])

        clients = [threading.Thread(target=self.run_client, args=[KEYS[n::4]], daemon=True) for n in range(4)]
        self.addCleanup(self.is_done.set)
        for client in clients:
            client.start()
        self.roll(NEW, LIFERING_SEEDS=",".join(member.ip for member in self.members), **upgrade_steps)
        new_owners, new_version = self.snapshot()
        self.assertEqual((new_owners, len(new_version - old_version)), (owners, 1))
        self.roll(OLD)
        self.assertEqual(self.snapshot(), (owners, old_version))
        self.is_done.set()
        for client in clients:
            client.join()
        self.assertEqual(self.failures, [])
        self.assertFalse([failure for key in KEYS if (failure := self.request(self.members[0], key))])
        self.check_data()
        print(f"{self.successes} rounds of requests, none failed", file=sys.stderr)

    def key_file(self):
        path = self.directory / "cluster.key"
        path.touch(0o600)
        path.write_text(namespaces.run(f"{OLD}/lifering-agent keygen"))
        return str(path)


class Service(Rollout):
    """member.cpp"""

    def command(self, member, programs):
        return ["env", f"LIFERING_SERVICE={member.ip}:8080", programs / "upgrade_member"]

    def request(self, member, key):
        self.counts[key] += 1
        calls = [("GET", "/cached"), ("POST", "/count")] + [("POST", "/move")] * (not IS_FIRST_RELEASE)
        expected = [(200, f"the value of {key}")] + [(200, str(self.counts[key]))] * (len(calls) - 1)
        got = [fetch(member.ip, 8080, path, method, {"X-Key": key}) for method, path in calls]
        return got != expected and (key, got, expected)

    def check_data(self):
        self.assertEqual(sorted((self.directory / "loads").read_text().split()), sorted(KEYS))

    def test_with_encryption(self):
        self.roll_forward_and_back({}, LIFERING_KEY_FILE=self.key_file())

    def test_without_encryption(self):
        self.roll_forward_and_back(ALLOW_LISTS)


class CacheServer(Rollout):
    """lifering-cache with one replica, so that an entry survives only by its handoff."""

    def command(self, member, programs):
        return [programs / "lifering-cache", "--clients=[::]:11211", "--threads=1", "--peer-timeout=10000"]

    def request(self, member, key):
        self.counts[key] += 1
        commands = f"add {key} 7 3600 1 noreply\r\n0\r\nincr {key} 1\r\nmg {key} f\r\nquit\r\n"
        try:
            with socket.create_connection((member.ip, 11211), PATIENCE) as connection:
                connection.sendall(commands.encode())
                got = connection.makefile().read()
        except OSError as error:
            got = repr(error)
        return got != f"{self.counts[key]}\nHD f7\n" and (key, got, self.counts[key])

    def check_data(self):
        pass  # A lost entry would have restarted its count.

    def test_without_encryption(self):
        self.roll_forward_and_back(ALLOW_LISTS)


class Grpc(unittest.TestCase):
    def test_old_and_new_routers_forward_to_each_other(self):
        if not (OLD / "grpc_greeter").exists():
            self.skipTest("gRPC is not installed")
        cleanup = self.enterContext(contextlib.ExitStack())
        for n, programs in (1, OLD), (2, NEW):
            start(cleanup, [programs / "grpc_greeter", f"m{n}", f"127.0.0.{n}", "127.0.0.1"], env={}, stderr=subprocess.DEVNULL)

        def served_by(n):
            ended = subprocess.run([OLD / "grpc_greet", f"127.0.0.{n}:50051", *KEYS], env={}, capture_output=True, text=True)
            return [line.split()[-1] for line in ended.stdout.splitlines()]

        eventually(lambda: set(served_by(1)) == set(served_by(2)) == {"m1", "m2"})
        self.assertEqual(len(served_by(1)), len(KEYS))
        self.assertEqual(served_by(1), served_by(2))


if not (OLD / "upgrade_member").exists():
    sys.exit("SKIPPED: that release has not been built")
namespaces.isolate()
namespaces.make_bridge()
unittest.main(argv=sys.argv[:1] + sys.argv[3:], verbosity=2)
