"""tenant_router byte by byte, with hostile clients and a careless backend.

    http_proxy_test.py TENANT_ROUTER LIFERING_AGENT [CLASS[.CASE]]
"""
import gzip
import http.client
import os
import pathlib
import resource
import select
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
from servers import HOST, PATIENCE, eventually

ROUTER, AGENT = sys.argv[1:3]
MIB = 1 << 20
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


def crlf(text):
    return text.replace("|", "\r\n").encode("latin-1")


class Backend(socketserver.StreamRequestHandler):
    """Records each request and sends server.respond(request). Like many servers, it ignores the body of a GET."""

    def handle(self):
        try:
            while head := b"".join(iter(self.line, b"")):
                length = int(head.partition(b"\nContent-Length: ")[2].partition(b"\r")[0] or 0)
                request = head + b"\r\n" + (b"" if head.startswith(b"GET") else self.rfile.read(length))
                self.server.seen.append(request)
                self.server.ports.append(self.client_address[1])
                for piece in self.server.respond(request):
                    if piece is None:
                        return
                    self.wfile.write(piece)
                if b"\nConnection: close" in head:
                    return
        except ConnectionError:
            pass

    def line(self):
        line = self.rfile.readline()
        return b"" if line == b"\r\n" else line


class Service(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 1024


class Deployment(unittest.TestCase):
    """A router in front of one Backend, which an agent announces. Their gossip is encrypted."""

    def start(self, files=4096, service_port=18001):
        self.service = self.enterContext(Service((HOST, 18001), Backend))
        self.service.seen, self.service.ports, self.service.respond = [], [], lambda request: [OK]
        threading.Thread(target=self.service.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(self.service.shutdown)
        key = self.enterContext(tempfile.NamedTemporaryFile("w"))
        print(os.urandom(32).hex(), file=key, flush=True)
        os.environ["LIFERING_KEY_FILE"] = key.name
        self.router = self.spawn(f"prlimit --nofile={files} {ROUTER} router r {HOST}:17000 {HOST}:18000 --timeout 60000")
        self.assertEqual(self.router.stdout.readline(), b"ready\n")
        self.spawn(f"{AGENT} --name a --cluster tenant_router --bind {HOST}:17001 --join {HOST}:17000"
                   f" --service {HOST}:{service_port}")
        eventually(lambda: self.status("GET / HTTP/1.1|X-Tenant: t||") != 503)
        self.service.seen.clear()

    def spawn(self, command):
        process = self.enterContext(subprocess.Popen(command.split(), stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(process.kill)
        return process

    def connect(self, text=""):
        connection = self.enterContext(socket.create_connection((HOST, 18000), PATIENCE))
        connection.sendall(crlf(text))
        return connection

    def exchange(self, text):
        """Sends the text, and returns all that the router sends back."""
        with self.connect(text) as connection:
            connection.shutdown(socket.SHUT_WR)
            return connection.makefile("rb").read()

    def status(self, text):
        return int(self.exchange(text).split()[1])


class Forwarding(Deployment):
    def test_the_router_forwards_end_to_end_headers_unchanged_and_removes_hop_by_hop_headers(self):
        self.start()
        kept = "x-TENANT: t|Cookie: a=%3B%20+|X-Z: %0d%0a%0d%0aGET /hidden HTTP/1.1|X-Raw: \xe4\t\xff|X-Empty: |"
        kept += "Range: bytes=0-0|Accept-Encoding: gzip|Content-Type: multipart/form-data; boundary=x|"
        dropped = "Connection: X-Private, Upgrade|Connection: X-Other|X-Private: 1|X-Other: 1|Keep-Alive: 5|Upgrade: h2c|"
        self.service.respond = lambda _: [crlf(f"HTTP/1.1 299 Odd|{dropped}{kept}Content-Length: 2||ok")]
        response = self.exchange(f"PURGE /a%2Fb/../%0a?q=%20+ HTTP/1.1|Host: h|{dropped}{kept}|")
        self.assertEqual(self.service.seen, [crlf(f"PURGE /a%2Fb/../%0a?q=%20+ HTTP/1.1|Host: h|{kept}Via: 1.1 router||")])
        self.assertEqual(response, crlf(f"HTTP/1.1 299 Odd|{kept}Content-Length: 2||ok"))

    def test_an_ambiguous_request_reaches_no_backend(self):
        self.start()
        hidden = "0||GET /hidden HTTP/1.1|X-Tenant: acme||"
        for fields in ("Content-Length: 3|Transfer-Encoding: chunked", "Transfer-Encoding: chunked|Content-Length: 3",
                       "Content-Length: 3|Content-Length: 4", "Content-Length: +3", "Content-Length : 3",
                       "Transfer-Encoding: xchunked|Content-Length: 5", "Transfer-Encoding: gzip, chunked",
                       "Transfer-Encoding: chunked, identity", "Transfer-Encoding: x|Transfer-Encoding: chunked",
                       "Transfer-Encoding: chunked|Transfer-Encoding: x", "X: a\nContent-Length: 5", "X: a\rb", "X: a\0b"):
            with self.subTest(fields):
                response = self.exchange(f"POST / HTTP/1.1|X-Tenant: t|{fields}||{hidden}")
                self.assertEqual((response[:12], response.count(b"HTTP/1.1")), (b"HTTP/1.1 400", 1))
        self.assertEqual(self.status(f"POST / HTTP/1.0|X-Tenant: t|Transfer-Encoding: chunked||{hidden}"), 400)
        self.assertEqual(self.status("POST / HTTP/1.1|X-Tenant: t|Transfer-Encoding: chunked||1;\nx|a|0||"), 400)
        for fields in ("X-Tenant: acme", "Connection: X-Tenant", "X-Session: new|X-Session: 1@a", "Host: a|Host: b"):
            self.assertEqual(self.status(f"GET / HTTP/1.1|X-Tenant: t|{fields}||"), 400, fields)
        self.assertEqual(self.status("CONNECT a:1 HTTP/1.1|X-Tenant: t||"), 501)
        self.assertEqual(self.service.seen, [])

    def test_a_request_body_is_forwarded_with_a_recomputed_content_length(self):
        self.start()
        for framing in ("Transfer-Encoding: chunked||2;a=b|he|3|llo|0|X-Tenant: acme||", "Content-Length: 5, 5||hello",
                        "Connection: Content-Length|Content-Length: 5||hello"):
            self.assertEqual(self.exchange(f"POST / HTTP/1.1|Host: h|X-Tenant: t|{framing}"), OK)
            self.assertEqual(self.service.seen.pop(),
                             crlf("POST / HTTP/1.1|Host: h|X-Tenant: t|Content-Length: 5|Via: 1.1 router||hello"))

    def test_a_misbehaving_backend_cannot_leak_a_response_to_another_tenant(self):
        self.start()
        hidden = "GET /hidden HTTP/1.1|X-Tenant: acme||"
        self.exchange(f"GET / HTTP/1.1|X-Tenant: mallory|Content-Length: {len(crlf(hidden))}||{hidden}")
        self.service.respond = lambda request: [OK + OK.replace(b"ok", b"no")] if b"/twice" in request else [OK]
        self.assertEqual(self.exchange("GET /twice HTTP/1.1|X-Tenant: t||GET / HTTP/1.1|X-Tenant: t||"), OK * 2)
        self.assertEqual(len(self.service.seen), 3)

        self.service.ports.clear()
        self.exchange("GET / HTTP/1.1|X-Tenant: a||GET / HTTP/1.1|X-Tenant: b||" * 20)
        a, b = set(self.service.ports[0::2]), set(self.service.ports[1::2])
        self.assertFalse(a & b)
        self.assertLess(len(a), 20, "no connection was reused")

    def test_a_response_is_reframed_for_the_http_version_and_method_of_its_client(self):
        self.start()
        chunked, until_closed = "HTTP/1.1 200 OK|Transfer-Encoding: chunked||2|ok|0|X: y||", "HTTP/1.0 200 OK||ok"
        for tenant, (request_line, sent, expected) in enumerate((
            ("GET / HTTP/1.1", chunked, "HTTP/1.1 200 OK|Transfer-Encoding: chunked||2|ok|0||"),
            ("GET / HTTP/1.1", until_closed, "HTTP/1.1 200 OK|Transfer-Encoding: chunked||2|ok|0||"),
            ("GET / HTTP/1.0|Connection: keep-alive", chunked, "HTTP/1.0 200 OK||ok"),
            ("HEAD / HTTP/1.1", "HTTP/1.1 200 OK|Content-Length: 7||", None),
            ("GET / HTTP/1.1", "HTTP/1.1 304 Not Modified|Content-Length: 7||", None),
            ("GET / HTTP/1.1", "HTTP/1.1 103 Early Hints||HTTP/1.1 204 No Content||", "HTTP/1.1 204 No Content||"),
            # A truncated response must not look complete.
            ("GET / HTTP/1.1", "HTTP/1.1 200 OK|Transfer-Encoding: chunked||2|ok|", None),
        )):
            self.service.respond = lambda _: [crlf(sent), None]
            self.assertEqual(self.exchange(f"{request_line}|X-Tenant: {tenant}||"), crlf(expected or sent))
        for sent in ("nonsense||", "HTTP/1.1 200 OK|Content-Length: 2|Transfer-Encoding: chunked||0||",
                     f"HTTP/1.1 200 OK|X: {'x' * 20000}||"):
            self.service.respond = lambda _: [crlf(sent)]
            self.assertEqual(self.status("GET / HTTP/1.1|X-Tenant: t||"), 502)
        self.assertTrue(self.exchange("HEAD / HTTP/1.1||").endswith(b"\r\n\r\n"))

    def test_the_router_handles_expect_100_continue_itself(self):
        self.start()
        client = self.connect("PUT / HTTP/1.1|X-Tenant: t|Expect: 100-continue|Content-Length: 1||")
        self.assertEqual(client.recv(100), crlf("HTTP/1.1 100 Continue||"))
        client.sendall(b"x")
        self.assertEqual(client.recv(100), OK)
        self.assertNotIn(b"Expect", self.service.seen[0])
        self.assertEqual(self.status(f"PUT / HTTP/1.1|X-Tenant: t|Expect: 100-continue|Content-Length: {MIB + 1}||"), 413)

    def test_a_forwarding_loop_is_rejected_with_508(self):
        self.start(service_port=18000)
        self.assertEqual(self.status("GET / HTTP/1.1|X-Tenant: t||"), 508)

    def test_on_sigterm_the_router_finishes_its_pending_requests_before_it_exits(self):
        self.start()
        release = threading.Event()
        self.service.respond = lambda _: release.wait(PATIENCE) and [OK]
        client = self.connect("POST / HTTP/1.1|X-Tenant: t||")
        eventually(lambda: self.service.seen)
        self.router.terminate()

        def is_port_closed():
            with socket.socket() as probe:
                return probe.connect_ex((HOST, 18000)) != 0

        eventually(is_port_closed)
        release.set()
        self.assertEqual(client.recv(100), OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        client.close()
        self.assertEqual(self.router.wait(PATIENCE), 0)


class Limits(Deployment):
    def tearDown(self):
        with open(f"/proc/{self.router.pid}/status") as status:
            peak = int(status.read().partition("VmHWM:")[2].split()[0]) * 1024
        self.assertLess(peak, 64 * MIB)

    def test_request_size_limits_apply_to_headers_and_to_plain_and_chunked_bodies(self):
        self.start()
        post = "POST / HTTP/1.1|X-Tenant: t|"
        chunked, half = post + "Transfer-Encoding: chunked||", f"80000|{'x' * (MIB // 2)}|"
        for request, status in ((f"{post}Content-Length: {MIB}||{'x' * MIB}", 200), (f"{chunked}{half * 2}0||", 200),
                                (f"{post}Content-Length: {MIB + 1}||x", 413), (f"{chunked}{half * 2}1|x|0||", 413),
                                (f"{post}X: {'x' * 20000}||", 431), (f"{post}{'X:|' * 200}|", 431),
                                (f"{chunked}1;{'x' * 20000}|x|0||", 400), (f"{chunked}0|{'X: y|' * 5000}|", 400)):
            self.assertEqual(self.status(request), status, request[:100])

        packed = gzip.compress(bytes(100 * MIB), 1)
        client = self.connect(f"{post}Content-Encoding: gzip|Content-Length: {len(packed)}||")
        client.sendall(packed)
        self.assertEqual(client.recv(100), OK)
        self.assertTrue(self.service.seen[-1].endswith(packed))

        client = self.connect(post + "X")  # A header that comes line by line.
        for _ in range(20):
            client.sendall(crlf(f": {'x' * 1000}|X"))
            if select.select([client], [], [], 0.02)[0]:
                break  # The router continues reading for only a second after its response.
        self.assertEqual(client.recv(12), b"HTTP/1.1 431")

    def test_slow_clients_are_disconnected(self):
        self.start()
        idle, dripping = self.connect(), self.connect("GET /")
        with self.assertRaises(ConnectionError):
            for _ in range(PATIENCE * 10):
                dripping.sendall(b"x")
                time.sleep(0.1)
        self.assertEqual(idle.recv(1), b"")

    def test_slow_clients_neither_exhaust_descriptors_nor_block_other_clients(self):
        self.start(files=256)
        # These would have half a minute, so they can only be gone because they were displaced.
        slow = [self.connect("POST / HTTP/1.1|X-Tenant: t|Content-Length: 9||x") for _ in range(600)]
        self.assertEqual(self.exchange("GET / HTTP/1.1|X-Tenant: acme||"), OK)
        self.assertLess(len(os.listdir(f"/proc/{self.router.pid}/fd")), 128)
        slow[-1].sendall(b"x" * 8)
        self.assertEqual(slow[-1].recv(100), OK)

    def test_unfinished_uploads_neither_exhaust_memory_nor_block_other_clients(self):
        self.start()
        upload = f"POST / HTTP/1.1|X-Tenant: t|Content-Length: {MIB}||{'x' * MIB}"
        with ThreadPoolExecutor(100) as pool:
            list(pool.map(self.connect, [upload[:-1]] * 100))
        self.assertEqual(self.exchange(upload), OK)

    def upload_steadily(self, count, piece):
        """Each client sends 16 pieces, with pauses between them. Returns the responses, which are empty after a disconnection."""
        def upload(_):
            try:
                with self.connect(f"POST / HTTP/1.1|X-Tenant: t|Content-Length: {16 * piece}||{'x' * piece}") as client:
                    for _ in range(15):
                        time.sleep(0.06)
                        client.sendall(bytes(piece))
                    return client.recv(100)
            except ConnectionError:
                return b""

        with ThreadPoolExecutor(count) as pool:
            return set(pool.map(upload, range(count)))

    def test_concurrent_uploads_that_keep_sending_succeed_even_if_together_they_exceed_the_memory_limit(self):
        self.start()
        self.assertEqual(self.upload_steadily(60, MIB // 16), {OK})

    def test_steady_uploads_finish_although_they_exceed_the_connection_limit(self):
        self.start(files=96)
        # On a busy machine a client may really stall, for 50 ms after connecting, and is then rightly displaced. So we try
        # again. A router that displaces steady clients does so in every attempt, since eight of them find no room.
        eventually(lambda: self.upload_steadily(40, 16384) == {OK})

    def test_stalled_uploads_block_no_other_upload_and_arrive_intact_when_resumed(self):
        self.start()
        head = f"POST / HTTP/1.1|X-Tenant: t|Content-Length: {MIB}||"
        bodies = [os.urandom(1024) * 1024 for _ in range(80)]
        stalled = [self.connect(head) for _ in bodies]
        for client, body in zip(stalled, bodies):
            client.sendall(body[:MIB // 2])
        self.assertEqual(self.exchange(head + "x" * MIB), OK)
        self.assertEqual(select.select(stalled, [], [], 0)[0], [], "the upload had to wait for others to be displaced")
        for client, body in list(zip(stalled, bodies))[::10]:
            client.sendall(body[MIB // 2:])
            self.assertEqual(client.recv(100), OK)
            self.assertTrue(self.service.seen[-1].endswith(b"\r\n\r\n" + body))

    def test_a_response_of_any_size_passes_in_bounded_memory(self):
        self.start()
        self.service.respond = lambda _: [crlf(f"HTTP/1.1 200 OK|Content-Length: {100 * MIB}||")] + [bytes(MIB)] * 100
        for _ in range(20):
            self.connect("GET / HTTP/1.1|X-Tenant: never-reads||")
        with http.client.HTTPResponse(self.connect("GET / HTTP/1.1|X-Tenant: t||")) as response:
            response.begin()
            self.assertEqual(len(response.read()), 100 * MIB)


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
unittest.main(argv=sys.argv[:1] + sys.argv[3:], verbosity=2)
