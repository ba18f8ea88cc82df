"""The programs with their default settings, on hosts that others can reach.

    defaults_test.py DIRECTORY_OF_THE_PROGRAMS [CLASS[.CASE]]

It needs root and nftables, and is skipped without them.
"""
import contextlib
import itertools
import pathlib
import shutil
import socket
import subprocess
import sys
import time
import unittest
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
from servers import PATIENCE, eventually, start

TOKEN = "a-token-of-some-length"
numbers = itertools.count(1)


def as_user(user):
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]


class Member:
    def __init__(self, test, program, options, user=0, **environment):
        number = next(numbers)
        self.host = namespaces.Host(number, f"10.9.0.{number}")
        self.name, self.log = f"m{number}", pathlib.Path(f"/run/log{number}")
        words = [f"/run/{program}", f"--name={self.name}", "--cluster=test", "--control=[::]:7947",
                 *options.format(ip=self.host.ip).split()]
        with self.log.open("w") as log:
            self.process = start(test.cleanup, self.host.inside(*as_user(user), *words), stdout=log, stderr=log,
                                 env={"PATH": "/usr/bin:/bin", **environment})

    def lifering(self, command, user=0, at="127.0.0.1:7947"):
        """Returns the exit code and the output."""
        ended = subprocess.run(self.host.inside(*as_user(user), "/run/lifering", *command.split(), f"--at={at}"),
                               stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        return ended.returncode, ended.stdout

    def get(self, path, token=None):
        """Returns the body, or an empty string if the request fails."""
        request = urllib.request.Request(f"http://{self.host.ip}:7947{path}", headers={"Authorization": f"Bearer {token}"} if token else {})
        with contextlib.suppress(OSError), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return response.read().decode()
        return ""

    def ready(self):
        eventually(lambda: self.get("/ready"), self.log.read_text)
        return self

    def memcached(self, commands):
        with contextlib.suppress(OSError), socket.create_connection((self.host.ip, 11211), PATIENCE) as connection:
            connection.sendall(f"{commands}quit\r\n".encode())
            return connection.makefile().read()
        return ""

    def stores(self):
        return "STORED" in self.memcached("set key 0 0 1\r\nx\r\n")


class Case(unittest.TestCase):
    def setUp(self):
        self.cleanup = self.enterContext(contextlib.ExitStack())

    def assert_refuses(self, member, *words):
        self.assertEqual(member.process.wait(PATIENCE), 2)
        for word in words:
            self.assertIn(word, member.log.read_text())


class Closed(Case):
    def test_no_program_starts_without_a_key_or_an_allow_list(self):
        for program, options in ("lifering-agent", ""), ("lifering-cache", "--clients 127.0.0.1:11211"):
            self.assert_refuses(Member(self, program, options), "LIFERING_KEY_FILE", "LIFERING_ALLOW")

    def test_the_port_of_the_cache_is_protected_even_if_gossip_stays_on_loopback(self):
        self.assert_refuses(Member(self, "lifering-cache", "--bind 127.0.0.1 --clients 127.0.0.1:11211 --peers [::]:8946"), ":8946")

    def test_the_cache_server_serves_only_allowed_clients(self):
        options = "--allow 10.9.0.0/24 --quorum 1 --clients [::]:11211"
        for nothing in {}, {"LIFERING_ALLOW_CLIENTS": ","}:
            self.assert_refuses(Member(self, "lifering-cache", options, **nothing), "--allow-clients")
        self.assertTrue(Member(self, "lifering-cache", f"{options} --allow-clients ::1,{namespaces.NODE}").ready().stores())
        closed = Member(self, "lifering-cache", options, LIFERING_ALLOW_CLIENTS="10.9.0.0/25").ready()
        self.assertFalse(closed.stores())
        eventually(lambda: f"Rejected the client {namespaces.NODE}" in closed.log.read_text())

    def test_without_a_token_only_root_and_the_members_user_make_changes(self):
        member = Member(self, "lifering-agent", "--allow 0.0.0.0/0,::/0 --quorum 1", user=4001).ready()
        for at in "127.0.0.1:7947", "[::1]:7947":
            self.assertEqual([member.lifering("log info", user, at)[0] for user in (0, 4001)], [0, 0])
            self.assertEqual(member.lifering("members", 4002, at)[0], 0)
            self.assertIn("permission denied for user 4002", member.lifering("drain", 4002, at)[1])
        self.assertTrue(member.get("/ready"))

    def test_only_a_scrape_with_a_token_names_keys(self):
        options = "--allow 10.9.0.0/24 --quorum 1 --pin secret-tenant"
        with_token = Member(self, "lifering-agent", options, LIFERING_READ_TOKEN=TOKEN).ready()
        self.assertIn("secret-tenant", with_token.get("/metrics", TOKEN))
        for member, token in (with_token, None), (with_token, "wrong"), (Member(self, "lifering-agent", options).ready(), TOKEN):
            text = member.get("/metrics", token)
            self.assertIn("lifering_members", text)
            self.assertNotIn("secret-tenant", text)


class Minority(Case):
    def start(self, count, options=""):
        options += " --allow 10.9.0.0/24,127.0.0.1 --clients [::]:11211 --allow-clients 10.9.0.0/24 --threads 1 --seeds "
        first = Member(self, "lifering-cache", options + "{ip}").ready()
        members = [first, *(Member(self, "lifering-cache", options + first.host.ip).ready() for _ in range(count - 1))]
        eventually(lambda: all(f"nodes {count}" in each.memcached("stats\r\n") for each in members) and first.lifering("status")[0] == 0)
        return members

    def lose_two_of_three(self):
        survivor, *lost = self.start(3)
        for each in lost:
            each.host.unplug()
        return survivor, lost

    def test_the_wait_shows_in_the_status_and_the_metrics_until_an_uncordon(self):
        survivor, lost = self.lose_two_of_three()
        eventually(lambda: 'lifering_cache_missing_members{service="memcache"} 2' in survivor.get("/metrics"))
        self.assertRegex(survivor.lifering("status")[1], f'waiting\\s+for\\s+a\\s+majority[^(]*"{lost[0].name}"')
        self.assertFalse(survivor.stores())
        survivor.lifering("uncordon")
        eventually(survivor.stores, survivor.log.read_text)

    def test_force_leave_ends_the_wait(self):
        survivor, lost = self.lose_two_of_three()
        for each in lost:
            eventually(lambda: survivor.lifering(f"force-leave {each.name}")[0] == 0)
        eventually(survivor.stores, survivor.log.read_text)

    def split_two_from_three(self, options=""):
        """Returns a member of the minority."""
        members = self.start(5, options)
        majority = "{" + ", ".join(each.host.ip for each in members[2:]) + "}"
        for each in members[:2]:
            self.cleanup.enter_context(each.host.firewall(f"ip saddr {majority} drop", f"ip daddr {majority} drop"))
        eventually(members[2].stores)
        return members[0]

    def test_a_minority_accepts_no_write_in_a_long_partition(self):
        minority, end = self.split_two_from_three(), time.monotonic() + 40
        eventually(lambda: "serving 0" in minority.memcached("stats\r\n"))
        while time.monotonic() < end:
            self.assertFalse(minority.stores())
            time.sleep(0.5)

    def test_a_partition_timeout_lets_a_minority_serve(self):
        minority = self.split_two_from_three("--partition-timeout 3000")
        eventually(lambda: "nodes 2" in minority.memcached("stats\r\n") and minority.stores(), minority.log.read_text)


namespaces.isolate("nft", "setpriv")
namespaces.make_bridge()
for name in "lifering", "lifering-agent", "lifering-cache":  # Other users may be unable to enter the build directory.
    shutil.copy(pathlib.Path(sys.argv[1], name), "/run")
unittest.main(argv=sys.argv[:1] + sys.argv[2:], verbosity=2)
