"""The control address from outside: through a TLS proxy, by a name, and as another user.

    remote_test.py LIFERING AGENT TABLE_READER [CLASS[.CASE]]

TABLE_READER is table_reader.cpp. The tests have their own network, and require root.
"""
import contextlib
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
import namespaces
from servers import PATIENCE, certify, eventually, start

LIFERING, AGENT, TABLE_READER = (os.path.abspath(sys.argv.pop(1)) for _ in range(3))
TOKEN = "0123456789abcdef"


def run(*words, user=None, **variables):
    ended = subprocess.run(words, env=variables, user=user, capture_output=True, text=True, timeout=PATIENCE)
    return ended.returncode, ended.stdout + ended.stderr


class Remote(unittest.TestCase):
    def setUp(self):
        self.cleanup = self.enterContext(contextlib.ExitStack())

    def start_agent(self, *prefix, user=None, **variables):
        start(self.cleanup, [*prefix, "/run/agent", "--name=a", "--cluster=c", "--bind=127.0.0.1:7946", "--control=127.0.0.1:7947"],
              env=variables, user=user, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        eventually(lambda: "serving" in run(LIFERING, "members", "--at", "127.0.0.1:7947", **variables)[1])

    def test_the_command_and_the_client_verify_a_tls_proxy(self):
        self.start_agent(LIFERING_CONTROL_TOKEN=TOKEN)
        certify("/run", "ca", "/CN=ca")
        certify("/run", "proxy", "/CN=proxy", "ca", ["proxy.test", "127.0.0.2"])
        pathlib.Path("/run/proxy.pem").write_text("".join(pathlib.Path(f"/run/proxy.{kind}").read_text() for kind in ("crt", "key")))
        pathlib.Path("/run/proxy.cfg").write_text("listen control\nmode http\nbind :443 ssl crt /run/proxy.pem\nserver a 127.0.0.1:7947\n")
        start(self.cleanup, ["haproxy", "-q", "-db", "-f", "/run/proxy.cfg"])

        def command(at, ca):
            return run(LIFERING, "members", "--at", at, *["--ca-file", ca] * bool(ca), LIFERING_CONTROL_TOKEN=TOKEN)

        def client(at, ca):
            return run(TABLE_READER, at, TOKEN, ca)

        for read in command, client:
            for at in "https://proxy.test", "HTTPS://proxy.test:443/", "https://127.0.0.2":
                eventually(lambda: read(at, "/run/ca.crt")[0] == 0, lambda: read(at, "/run/ca.crt"))
            for at, ca in ("https://proxy.test", ""), ("https://other.test", "/run/ca.crt"), ("https://127.0.0.3", "/run/ca.crt"):
                code, text = read(at, ca)
                self.assertEqual((code, "certificate" in text), (1, True), text)
        self.assertEqual(run(TABLE_READER, "https://proxy.test", TOKEN, "", SSL_CERT_FILE="/run/ca.crt"), (0, "a\n"))

    def test_a_command_keeps_its_timeout_if_the_name_server_or_the_member_is_silent(self):
        self.enterContext(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", 53))
        self.enterContext(socket.create_server(("127.0.0.1", 7000)))

        def is_quick(*words):
            began = time.monotonic()
            self.assertEqual(run(LIFERING, *words, "--timeout", "1")[0], 75)
            return 1 <= time.monotonic() - began < 3

        for command in "members", "drain":
            for at in "unknown.test:7000", "127.0.0.1:7000":
                eventually(lambda: is_quick(command, "--at", at), lambda: f"{command} at {at} is slow")

    def test_a_member_that_is_nobody_in_a_user_namespace_obeys_no_other_user(self):
        self.start_agent("unshare", "--map-user=65534", "--map-group=65534", user=4001)
        code, text = run("/run/lifering", "drain", "--at", "127.0.0.1:7947", user=4002)
        self.assertEqual((code, "permission denied" in text), (1, True), text)


namespaces.isolate("haproxy", "openssl", "unshare")
for name, text in ("hosts", "127.0.0.1 proxy.test other.test\n"), ("resolv.conf", "nameserver 127.0.0.1\n"):
    pathlib.Path("/run", name).write_text(text)
    namespaces.run(f"mount --bind /run/{name} /etc/{name}")
for program, name in (AGENT, "agent"), (LIFERING, "lifering"):
    shutil.copy(program, f"/run/{name}")  # Other users may be unable to reach the build directory.
unittest.main(verbosity=2)
