"""Clusters of member.cpp for the tests in this directory, and servers that follow a script. Each test runs as

    SUBJECT_test.py HTTP_MEMBER [CLASS[.CASE]]

In the text of a message, "|" stands for CRLF.
"""
import contextlib
import ctypes
import http.client
import itertools
import json
import os
import pathlib
import re
import resource
import secrets
import select
import socket
import socketserver
import struct
import sys
import threading
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "proxies"))
from proxies import HOST, PATIENCE, Processes, eventually, fetch, skip_without

MIB = 1 << 20
OK = "HTTP/1.1 200 OK|Content-Length: 2||ok"
CLIENT_IP = "127.0.0.99"
LONGER_THAN_SETTLING = 4  # Seconds.
IS_SANITIZED = bool(os.environ.get("SANITIZERS"))
# Unless a test is about them, no timeout may expire on a slow machine.
PATIENT = {"RESPONSE_TIMEOUT_MS": 2000 * PATIENCE, "HANG_TIMEOUT_MS": 2000 * PATIENCE, "SHUTDOWN_DELAY_MS": 0}
ENCRYPTION_KEY = secrets.token_hex(32)
ports = itertools.count(20000)


def crlf(text):
    return text.replace("|", "\r\n").encode("latin-1")


class Request(socketserver.StreamRequestHandler):
    """What a script sees. The connection stays open unless the request or the script closes it. A body is read only on demand."""

    def handle(self):
        self.name, self.stays_open, self.is_reused = self.server.name, True, False
        with contextlib.suppress(OSError, ValueError):
            while self.stays_open and (head := b"".join(iter(lambda: self.rfile.readline().lstrip(b"\r\n"), b""))):
                self.head = head.decode("latin-1").replace("\r\n", "|")
                self.path, self.stays_open = self.head.split()[1], "|Connection: close|" not in self.head
                self.server.dispatch(self)
                self.is_reused = True

    def body(self):
        if "|Transfer-Encoding: chunked|" in self.head:
            return b"".join(iter(lambda: self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2], b""))
        return self.rfile.read(int(self.head.partition("|Content-Length: ")[2].partition("|")[0] or 0))

    def send(self, text, then_close=False):
        self.wfile.write(crlf(text))
        self.stays_open &= not then_close

    def await_close(self):
        """Discards the input, and returns how the router has closed the connection."""
        self.stays_open = False
        try:
            self.rfile.read()
        except ConnectionError:
            return "failed read"
        return "reset" if self.connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) else "closed"

    def respond(self, status=200, headers="", text=None):
        text = self.name if text is None else text
        self.send(f"HTTP/1.1 {status} X|{headers}Content-Length: {len(text)}||{text}")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 1024

    def __init__(self, name, dispatch, port=None):
        super().__init__((HOST, port or next(ports)), Request)
        self.name, self.dispatch, self.address = name, dispatch, "%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def stop(self):
        self.shutdown()
        self.server_close()


class Client(socket.socket):
    def __init__(self, address, text=""):
        super().__init__()
        self.settimeout(PATIENCE)
        self.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.setsockopt(socket.IPPROTO_IP, 24, 1)  # IP_BIND_ADDRESS_NO_PORT
        self.bind((CLIENT_IP, 0))
        self.connect((HOST, int(address.rpartition(":")[2])))
        self.sendall(crlf(text))

    def response(self):
        """Returns the status and the body, or status 0 if there is no complete response."""
        with http.client.HTTPResponse(self) as response:
            try:
                response.begin()
                self.headers = response.headers
                return response.status, response.read().decode("latin-1")
            except (ConnectionError, http.client.HTTPException) as error:
                return 0, repr(error)

    def read_until(self, end):
        received = b""
        while not received.endswith(crlf(end)):
            assert (more := self.recv(1)), f"the connection was closed after {received}"
            received += more

    def rest(self):
        """Returns all that arrives until the connection is closed or reset."""
        pieces = []
        with contextlib.suppress(ConnectionError):
            while piece := self.recv(MIB):
                pieces.append(piece)
        return b"".join(pieces).decode("latin-1").replace("\r\n", "|")

    def has_input(self):
        poll = select.poll()
        poll.register(self, select.POLLIN)
        return bool(poll.poll(0))

    def drop_packets(self):
        """Acknowledges nothing from now on, like a lost host."""
        return_zero = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
        self.setsockopt(socket.SOL_SOCKET, 26, struct.pack("HP", 1, ctypes.addressof(return_zero)))  # SO_ATTACH_FILTER

    def reset(self):
        self.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()


class Member:
    def __init__(self, processes, name, variables):
        self.processes, self.name, self.variables = processes, name, variables
        self.gossip, self.address, self.control = (f"{HOST}:{next(ports)}" for _ in range(3))
        self.log_file, self.key_file = processes.directory / f"{name}.log", processes.directory / f"{name}.key"
        self.key_file.touch(0o600)
        self.key_file.write_text(ENCRYPTION_KEY)

    def start(self, seed):
        variables = {"LIFERING_NAME": self.name, "LIFERING_CLUSTER": "http", "LIFERING_BIND": self.gossip, "LIFERING_SEEDS": seed.gossip,
                     "LIFERING_SERVICE": self.address, "LIFERING_CONTROL": self.control, "LIFERING_KEY_FILE": self.key_file,
                     "JOURNAL": "journal", **self.variables}
        limit = ["prlimit", f"--nofile={variables['FILES']}"] if "FILES" in variables else []
        with open(self.log_file, "a") as log:
            self.process = self.processes.start([*limit, os.path.abspath(sys.argv[1])], stderr=log, env={
                **os.environ, **{name: str(value) for name, value in variables.items() if value is not None}})
        eventually(lambda: self.is_ready() or self.process.poll() is not None, self.log)
        assert self.process.poll() is None, self.log()

    def log(self):
        return self.log_file.read_text()

    def query(self, path, method="GET"):
        return fetch(self.control, path, method)[1].decode()

    def is_ready(self):
        return fetch(self.control, "/ready")[0] == 200

    def metric(self, name):
        return float(re.search(rf"^lifering_{re.escape(name)} (\S+)", self.query("/metrics"), re.M)[1])

    def failed_calls(self):
        return self.metric('routed_calls_total{outcome="failed"}')

    def descriptors(self):
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def peak_memory(self):
        return int(pathlib.Path(f"/proc/{self.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024


class Cluster(unittest.TestCase):
    """Requests enter at the first member, and belong to the second one, unless a test says otherwise.

    A scripted server responds to probes itself. It appends other requests to `seen`, and passes them to `script`.
    """
    maxDiff = None

    def setUp(self):
        self.processes = self.enterContext(Processes())
        self.members, self.seen, self.released = [], [], threading.Event()
        self.script = lambda request: (request.body(), request.respond())
        self.addCleanup(self.released.set)

    def tearDown(self):
        for member in self.members:
            self.assertFalse(re.search("Sanitizer|runtime error|exception", member.log()), member.log())

    def dispatch(self, request):
        if "lifering-probe" in request.head:
            return request.respond()
        self.seen.append(request.head)
        self.script(request)

    def hold(self, request):
        """A script that responds to /held once `released` is set, and to other requests immediately."""
        if request.path.startswith("/held"):
            self.released.wait()
        request.respond()

    def paths(self):
        return [head.split()[1] for head in self.seen]

    def server(self, name, dispatch=None, port=None):
        server = Server(name, dispatch or self.dispatch, port)
        self.addCleanup(server.stop)
        return server

    def start(self, count=2, **variables):
        """Adds members, and returns all. Without the variable SERVER, each gets a scripted server."""
        for _ in range(count):
            member = Member(self.processes, f"m{len(self.members) + 1}", {**PATIENT, **variables})
            if "SERVER" not in variables:
                member.server = self.server(member.name)
                member.variables["SERVER"] = member.server.address
            self.members.append(member)
            member.start(self.members[0])
        self.await_ring(self.members)
        for member in self.members:
            member.key = self.keys_of(member, 1)[0]
        return self.members

    def await_ring(self, members):
        eventually(lambda: all(each.metric("ring_nodes") == len(members) for each in members))

    def keys_of(self, member, count):
        keys = map("k{}".format, itertools.count())
        return list(itertools.islice((key for key in keys if json.loads(member.query(f"/owner?key={key}"))["owner"] == member.name), count))

    def connect(self, text="", at=None):
        return self.enterContext(Client(at or self.members[0].address, text))

    def head(self, line, headers="", key=None, version="1.1"):
        return f"{line} HTTP/{version}|Host: h|X-Tenant: {self.members[1].key if key is None else key}|{headers}|"

    def begin(self, line, headers="", body="", at=None, **how):
        """Sends a request, and returns its client."""
        return self.connect(self.head(line, headers + (f"Content-Length: {len(crlf(body))}|" if body else ""), **how) + body, at)

    def call(self, *request, **how):
        with self.begin(*request, **how) as client:
            return client.response()

    def journal(self):
        return (self.processes.directory / "journal").read_text().split()

    def haproxy(self, *lines):
        """Starts a load balancer that checks the members' readiness, and never retries. Returns its address."""
        address = f"{HOST}:{next(ports)}"
        servers = [f"server {each.name} {each.address} check port {each.control.split(':')[1]} inter 500ms fall 1 rise 1"
                   for each in self.members]
        (self.processes.directory / "haproxy.cfg").write_text("\n".join([
            "global", "maxconn 400", "nbthread 1", "listen service", "mode http", f"bind {address}", "balance roundrobin", "retries 0",
            "option httpchk GET /ready", *(f"timeout {name} {PATIENCE}s" for name in ("connect", "client", "server", "check")),
            *lines, *servers, ""]))
        self.processes.start(["haproxy", "-q", "-db", "-f", "haproxy.cfg"])
        eventually(lambda: fetch(address, "/count")[0] == 200)
        self.seen.clear()
        return address


def main():
    skip_without("haproxy", "ss")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    unittest.main(argv=sys.argv[:1] + sys.argv[2:], verbosity=2)
