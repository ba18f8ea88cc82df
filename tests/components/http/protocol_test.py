"""What passes through two routers, byte by byte, with hostile clients and careless servers. See routers.py."""
import contextlib
import hashlib
import os
import random
import signal
import socket
import time

from routers import CLIENT_IP, HOST, IS_SANITIZED, LONGER_THAN_SETTLING, MIB, OK, PATIENCE, Cluster, crlf, eventually, fetch, main
from servers import freeze

CLOSE = "Connection: close|"
CHUNKED = "Transfer-Encoding: chunked|"
UPGRADE = "Connection: Upgrade|Upgrade: websocket|"


def respond_with_digest(request):
    request.respond(text=hashlib.sha1(request.body()).hexdigest())


class Headers(Cluster):
    def test_end_to_end_headers_pass_unchanged_and_hop_by_hop_headers_are_removed(self):
        kept = f"Host: h|x-TENANT: {self.start()[1].key}|Cookie: a=%3B%20+|Cookie: b|X-Z: %0d%0a|X-Raw: \xe4\t\xff|X-Empty: |Range: bytes=0-0|"
        removed = "Connection: close, Upgrade|Keep-Alive: 5|Upgrade: h2c|TE: trailers|Lifering-Key: forged|"
        forged = "Lifering-Outcome: rejected|Lifering-Not-Executed: 1|"
        self.script = lambda request: request.send(f"HTTP/1.1 299 Odd|{removed}{forged}{kept}Content-Length: 2||ok")
        line = "PURGE /a%2F/../?q=%20+ HTTP/1.1|"
        self.assertEqual(self.connect(f"{line}{removed}{kept}|").rest(), f"HTTP/1.1 299 Odd|{kept}Content-Length: 2|{CLOSE}|ok")
        self.assertEqual(self.seen, [f"{line}{kept}X-Forwarded-For: {CLIENT_IP}|Content-Length: 0|{CLOSE}"])

    def test_a_client_cannot_remove_the_headers_of_its_load_balancer(self):
        self.start()
        balancer = self.haproxy("option forwardfor", "http-request set-header X-External 1", "source 127.0.0.98")
        self.call("GET /", "X-Forwarded-For: 10.1.1.1|Connection: X-Forwarded-For, X-External, Host|", at=balancer)
        self.assertRegex(self.seen[0], rf"\|host: h\|x-tenant: \w+\|x-external: 1\|X-Forwarded-For: 10.1.1.1, {CLIENT_IP}, 127.0.0.98\|$")

    def test_the_key_function_and_the_server_see_only_the_path_and_query_of_a_url(self):
        for member in self.start():
            self.assertEqual(self.call("POST http://h/key-in-body", body=member.key, key="other"), (200, member.name))
        for target in "https://H", "http://h?a=/b", "http://h//a?b":
            self.call(f"GET {target}")
        self.assertEqual(self.paths(), ["/key-in-body", "/key-in-body", "/", "/?a=/b", "//a?b"])

    def test_a_request_is_rejected_only_if_the_key_function_reads_a_repeated_header(self):
        _, second = self.start()
        for first_value in "", "other", second.key:
            self.assertEqual(self.call("GET /", f"x-tenant: {second.key}|", key=first_value), (400, "a header that determines the key is repeated\n"))
        self.assertEqual(self.seen, [])
        self.assertEqual(self.call("POST /key-in-body", "X-Tenant: other|", body=second.key), (200, "m2"))

    def test_a_status_line_needs_no_reason_phrase(self):
        self.start(SERVER=self.server("server", lambda request: request.send("HTTP/1.1 103||HTTP/1.1 201|Content-Length: 2||ok")).address)
        for member in self.members:  # They are ready, so their probes have succeeded too.
            self.assertEqual(self.call("POST /", key=member.key), (201, "ok"))

    def test_heads_and_keys_have_the_same_limits_on_every_member(self):
        for key in [member.key for member in self.start()]:
            room = 16384 - len(crlf(self.head("GET /", "X: |", key)))
            statuses = [self.call("GET /", headers, key=key)[0] for headers in ("X:|" * 126, "X:|" * 127, f"X: {'x' * room}|", f"X: {'x' * room}x|")]
            self.assertEqual(statuses, [200, 431, 200, 431])
        self.assertEqual({self.call("GET /", f"X: {'x' * 12000}|", key=f"{i:4096}".replace(" ", "\xff"))[1] for i in range(20)}, {"m1", "m2"})
        self.assertEqual(self.call("GET /", key="k" * 4097)[0], 400)
        self.script = lambda request: request.respond(302, f"Location: {'x' * int(request.path[1:])}|")
        for member in self.members:
            self.assertEqual([self.call(f"GET /{size}", key=member.key)[0] for size in (16330, 16400)], [302, 502])

    def test_a_wildcard_address_serves_both_ip_families(self):
        with socket.socket(socket.AF_INET6) as reserved:
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                socket.create_server(("::1", 0), family=socket.AF_INET6).close()
            except OSError:
                self.skipTest("this host has no IPv6")
            reserved.bind(("::", 0))
            port = reserved.getsockname()[1]
            self.start(1)
            first, second = self.start(1, LIFERING_SERVICE=f"[::]:{port}")
        self.assertEqual(self.call("GET /"), (200, "m2"))
        self.assertEqual(self.call("GET /", at=f"{HOST}:{port}"), (200, "m2"))
        self.assertEqual(fetch(f"[::1]:{port}", "/", headers={"X-Tenant": first.key}), (200, b"m1"))
        self.assertEqual([head.split()[-1] for head in self.seen], [f"{CLIENT_IP}|", f"{CLIENT_IP}|", "::1|"])


class InvalidRequests(Cluster):
    def test_an_ambiguous_oversized_or_forged_request_reaches_no_server(self):
        self.start()
        for headers in (f"Content-Length: 3|{CHUNKED}", f"{CHUNKED}Content-Length: 3|", "Content-Length: 3|Content-Length: 4|",
                        "Content-Length: +3|", "Content-Length : 3|", f"Content-Length: {2 ** 64 + 5}|", CHUNKED * 2,
                        "Transfer-Encoding: xchunked|Content-Length: 5|", "Transfer-Encoding: gzip, chunked|",
                        "Transfer-Encoding: chunked, identity|", f"Transfer-Encoding: x|{CHUNKED}", f"{CHUNKED}Transfer-Encoding: x|",
                        "X: a\nContent-Length: 5|", "X: a| folded|", "X: a\rb|", "X: a\0b|", "Host: b|"):
            received = self.connect(self.head("POST /", headers) + "0||" + self.head("GET /hidden")).rest()
            self.assertEqual((received[:12], received.count("Content-Type")), ("HTTP/1.1 400", 1), headers)

        chunked = self.head("POST /", CHUNKED)
        for request, status in (
                (f"{chunked}1;{'x' * 20000}|x|0||", 400), (f"{chunked}1;\nx|a|0||", 400), (f"{chunked}0|{'X: y|' * 5000}|", 400),
                (f"{chunked}1{'0' * 16}||", 400), (f"{chunked}0|X: a| {'x' * 5000}||", 400), (chunked.replace("1.1", "1.0") + "0||", 400),
                ("GET / HTTP/1.1||", 400), ("GET / HTTP/1.1|Host: a b/@c||", 400), (self.head("GET http://other/"), 400),
                ("GET / HTTP/1.1\nHost: h\n\n", 400), ("PRI * HTTP/2.0||SM||", 400), (self.head(f"GET /{'x' * 9000}"), 414),
                (self.head("CONNECT a:1"), 501), (self.head("GET /", "Lifering-Forwarded: 1|"), 421)):
            self.assertEqual(self.connect(request).response()[0], status, request[:100])

        client = self.connect("GET / HTTP/1.1|X")
        for _ in range(33):  # A head that arrives line by line, and never ends.
            client.sendall(crlf(f": {'x' * 1000}|X"))
            time.sleep(0.005)
        self.assertEqual(client.response()[0], 431)
        self.assertEqual(self.seen, [])

    def test_after_mutated_and_aborted_requests_the_members_exit_cleanly(self):
        self.start()
        choose = random.Random(1)
        samples = (self.head("POST /", CHUNKED) + f"2;a|he|15000|{'x' * 0x15000}|3|llo|0|A: b||", self.head("GET /", UPGRADE) + "GET / HTTP/1.0||",
                   self.head("PUT /", "Expect: 100-continue|Content-Length: 2|") + "ab")
        for _ in range(300):
            data = bytearray(crlf(choose.choice(samples)))
            for _ in range(choose.randrange(3)):
                data[choose.randrange(-20, 70)] = choose.choice(b"\r\n \t:;0\0\xff")
            with contextlib.suppress(OSError), self.connect() as client:
                client.sendall(data[:len(data) - choose.choice([0, 0, 3, 30])])
                client.shutdown(socket.SHUT_WR)
                choose.choice([client.rest, client.rest, client.reset])()
        for member in self.members:
            member.process.terminate()
            self.assertEqual(member.process.wait(PATIENCE), 0, member.log())


class Bodies(Cluster):
    def test_a_body_gets_a_recomputed_length_and_pipelined_requests_keep_their_order(self):
        self.start()
        self.script = lambda request: request.respond(text=f"<{request.body().decode()}>")
        client = self.connect(self.head("POST /", CHUNKED) + "1;a=b|o|2|ne|0|X-Tenant: acme||" + self.head("POST /", "Content-Length: 3, 3|") +
                              "two|" + self.head("POST /", f"Connection: Content-Length|{CLOSE}Content-Length: 3|") + "end")
        self.assertRegex(client.rest(), "<one>.*<two>.*<end>$")
        self.assertEqual(len(set(self.seen)), 1)

    def test_options_requests_and_probes_have_a_length_so_that_no_server_waits_for_their_body(self):
        self.start(1, SERVER=self.server("m1", lambda request: (self.seen.append(request.head), request.respond())).address)
        self.call("OPTIONS /", key="k")
        self.assertEqual([head for head in self.seen if "|Content-Length: 0|" not in head], [])

    def test_the_router_responds_to_expect_100_continue_itself(self):
        self.start()
        client = self.begin("PUT /", "Expect: 100-continue|Content-Length: 1|")
        client.read_until("HTTP/1.1 100 Continue||")
        client.sendall(b"x")
        self.assertEqual(client.response(), (200, "m2"))
        self.assertNotIn("Expect", self.seen[0])

    def test_a_response_is_reframed_for_its_client(self):
        self.start()
        chunked = f"HTTP/1.1 200 OK|{CHUNKED}|2|ok|"
        for line, version, sent, expected in (
                ("GET /", "1.1", chunked + "0|X: y||", chunked + "0||"), ("GET /", "1.1", "HTTP/1.0 200 OK||ok", chunked + "0||"),
                ("GET /", "1.0", chunked + "0||", "HTTP/1.0 200 OK||ok"), ("GET /", "1.1", OK * 2, OK),
                ("HEAD /", "1.1", OK, OK[:-2]), ("GET /", "1.1", "HTTP/1.1 304 No|Content-Length: 7||", None),
                ("GET /", "1.1", "HTTP/1.1 103 Hints||HTTP/1.1 204 No||", "HTTP/1.1 204 No||")):
            self.script = lambda request: request.send(sent, then_close=True)
            self.assertEqual(self.begin(line, CLOSE, version=version).rest().replace(CLOSE, ""), expected or sent)

    def test_a_truncated_response_never_looks_complete(self):
        self.start()
        for rest in f"{CHUNKED}|4|half|", "Content-Length: 8||half", f"Content-Type: text/event-stream|{CHUNKED}|4|half|":
            self.script = lambda request: request.send(f"HTTP/1.1 200 OK|{rest}", then_close=True)
            self.assertEqual([self.call("GET /", version=version)[0] for version in ("1.0", "1.1")], [0, 0], rest)

    def test_the_key_function_can_tell_a_truncated_body_from_a_whole_one(self):
        for member in self.start():
            self.assertEqual(self.call("POST /key-in-body", body=member.key), (200, member.name))
        self.assertEqual(self.call("POST /key-in-body", body="x" * 65536), (400, "the key exceeds 4096 bytes\n"))
        self.assertEqual(self.call("POST /key-in-body", body="x" * 65537), (400, "the request has no valid key\n"))

    def test_large_bodies_pass_in_bounded_memory_even_if_their_key_moves(self):
        first, second = self.start()
        count, piece, before = 10 if IS_SANITIZED else 100, os.urandom(MIB), first.peak_memory() + second.peak_memory()
        expected = hashlib.sha1(piece * count).hexdigest()
        self.script = respond_with_digest
        for headers, data, end in (f"Content-Length: {count * MIB}|", piece, ""), (CHUNKED, b"100000\r\n%s\r\n" % piece, "0||"):
            client = self.begin("PUT /", headers)
            client.sendall(data * count + crlf(end))
            self.assertEqual(client.response(), (200, expected))

        def download(request):
            request.send(f"HTTP/1.1 200 OK|Content-Length: {count * MIB}||")
            request.wfile.writelines([piece] * count)

        self.script = download
        clients = [self.begin("GET /") for _ in range(5)]
        eventually(lambda: all(each.has_input() for each in clients))
        second.query("/drain", "POST")
        self.await_ring([first])
        self.assertEqual(hashlib.sha1(clients[0].response()[1].encode("latin-1")).hexdigest(), expected)
        if not IS_SANITIZED:
            self.assertLess(first.peak_memory() + second.peak_memory() - before, 32 * MIB)

    def test_an_early_response_to_an_upload_arrives(self):
        self.start()
        self.script = lambda request: request.respond(413)
        for _ in range(10):
            self.assertEqual(self.connect(self.head("PUT /", f"Content-Length: {9 * MIB}|") + "x" * MIB).response()[0], 413)

    def test_a_client_that_reads_only_after_its_slow_upload_gets_an_early_response(self):
        first, second = self.start()
        self.script = lambda request: request.respond(401)
        clients = [self.connect(self.head("PUT /", f"Content-Length: {2 * MIB}|", key) + "x" * MIB) for key in (first.key, second.key, "k" * 5000)]
        eventually(lambda: all(each.has_input() for each in clients))
        for pause in 3, 0.1:
            time.sleep(pause)
            for client in clients:
                client.sendall(bytes(MIB // 2))
        self.assertEqual([each.response()[0] for each in clients], [401, 401, 400])

    def test_an_upload_that_continues_after_its_response_is_cut_off_after_the_response_timeout(self):
        self.start(1, RESPONSE_TIMEOUT_MS=2000)
        client = self.connect(self.head("PUT /", f"Content-Length: {MIB}|", "k" * 5000) + "x" * 70000)
        with self.assertRaises(ConnectionError):
            eventually(lambda: client.sendall(b"x"))


class Streams(Cluster):
    def stream(self, request):
        if UPGRADE in request.head:
            request.send(f"HTTP/1.1 101 X|{UPGRADE}|hello")
            while data := request.rfile.read1():
                request.wfile.write(data)
        else:
            kind = "application/x-ndjson" if request.path == "/marked" else "text/event-stream"
            mark = "" if request.path == "/unmarked" else f"Lifering-Key: {self.members[1].key}|"
            request.send(f"HTTP/1.1 200 OK|Content-Type: {kind}|{mark}{CHUNKED}|5|hello|")
            self.released.wait()
            request.send("3|bye|0||")

    def test_a_stream_is_cut_off_when_its_key_moves_whatever_its_method(self):
        first, second = self.start()
        self.script = self.stream
        kinds = ("GET /", UPGRADE), ("GET /unmarked", ""), ("GET /marked", ""), ("POST /", "")
        moved = [self.begin(*kind, at=member.address) for kind in kinds for member in self.members]
        moved += [self.begin(line, key="", at=second.address) for line in ("GET /", "GET /marked")]
        kept = self.begin("GET /", UPGRADE, key=first.key, at=second.address)
        for client in *moved, kept:
            client.read_until("hello")
        second.query("/drain", "POST")
        for client in moved:
            self.assertIn(client.rest(), ("", "|"))
        kept.sendall(b"ping")
        kept.read_until("ping")
        self.released.set()
        second.process.terminate()
        self.assertEqual((kept.rest(), second.process.wait(PATIENCE)), ("", 0))

    def test_a_download_completes_after_its_key_has_moved_and_its_member_has_left(self):
        def download(request):
            head, rest = responses[request.path]
            request.send(f"HTTP/1.1 {head}hello")
            self.released.wait()
            request.send(rest)

        _, second = self.start()
        mark = f"Lifering-Key: {second.key}|"
        self.script, responses = download, {"/unmarked": (f"200 OK|{CHUNKED}|8|", "bye|0||"),
                                            "/sized": (f"200 OK|{mark}Content-Length: 8||", "bye"),
                                            "/error": (f"404 X|{mark}{CHUNKED}|8|", "bye|0||")}
        clients = [self.begin(f"GET {path}", at=member.address) for path in responses for member in self.members]
        eventually(lambda: all(client.has_input() for client in clients))
        second.process.terminate()
        eventually(lambda: "Left the cluster" in second.log())
        time.sleep(0.5)  # A wrong cut would happen now.
        self.released.set()
        self.assertEqual([client.response()[1] for client in clients], ["hellobye"] * 6)

    def test_a_marked_stream_that_was_forwarded_to_a_paused_owner_is_cut_off_during_the_pause(self):
        _, second, _ = self.start(3)
        self.script = self.stream
        client = self.begin("GET /marked")
        client.read_until("hello")
        freeze(second.process, True)
        self.assertIn(client.rest(), ("", "|"))

    def open_websocket(self, **how):
        client = self.begin("GET /", UPGRADE, **how)
        client.read_until("hello")
        return client

    def assert_open(self, websocket):
        websocket.sendall(b"ping")
        websocket.read_until("ping")

    def test_a_member_that_was_declared_failed_cuts_off_its_streams_with_a_key_once_even_if_a_listener_blocks(self):
        first, second, third = self.start(3, HANG_IN_LISTENER=1)
        self.script = self.stream
        second.process.send_signal(signal.SIGUSR1)
        cut = [self.begin("GET /", headers, at=second.address, key=key) for headers, key in ((UPGRADE, None), ("", None), ("", ""))]
        cut += [self.begin("GET /marked", at=second.address, key=key) for key in (None, "")]
        for client in cut:
            client.read_until("hello")
        kept = [self.open_websocket(key="", at=second.address), self.open_websocket(key=third.key)]
        freeze(second.process, True)
        self.await_ring([first, third])
        freeze(second.process, False)
        for client in cut:
            self.assertIn(client.rest(), ("", "|"))
        self.await_ring(self.members)
        kept.append(self.open_websocket(at=second.address))
        time.sleep(LONGER_THAN_SETTLING)
        for client in kept:
            self.assert_open(client)

    def test_a_join_cuts_off_no_stream_whose_key_stays(self):
        first, = self.start(1)
        self.script = self.stream
        clients = {key: self.open_websocket(key=key) for key in self.keys_of(first, 20)}
        self.start(1)
        time.sleep(LONGER_THAN_SETTLING)
        self.assert_open(clients[first.key])

    def test_a_stream_outlives_the_response_timeout_until_its_heartbeats_end(self):
        def heartbeats(request):
            request.send("HTTP/1.1 200 OK|Content-Type: text/event-stream||")
            for _ in range(80):
                time.sleep(0.1)
                request.send("beat")
            self.released.wait()

        self.start(RESPONSE_TIMEOUT_MS=3000)
        self.script = heartbeats
        self.assertEqual(self.begin("GET /").rest().count("beat"), 80)


class Reuse(Cluster):
    def test_only_reads_without_a_body_share_a_connection_to_the_server(self):
        self.start(1)
        self.start(1, WORKERS=4)
        self.script = lambda request: (request.body(), request.respond(text=str(request.is_reused)))
        for member in self.members:
            for line, body in ("POST /", ""), ("PUT /", "x"), ("GET /", "x"):
                eventually(lambda: self.call("GET /", key=member.key) == (200, "True"))
                self.assertEqual(self.call(line, body=body, key=member.key), (200, "False"))

    def test_a_server_that_ignores_a_body_gives_no_client_the_response_of_another(self):
        self.start()

        def careless(request):
            request.stays_open = True
            if request.path == "/hidden":
                time.sleep(0.3)
            request.respond(text=request.path)

        self.script = careless
        for method in "GET", "POST":
            self.call(f"{method} /", body="GET /hidden HTTP/1.1||")
            self.assertEqual(self.call("GET /victim"), (200, "/victim"))

    def test_a_body_that_a_response_must_not_have_reaches_no_other_client(self):
        def careless(request):
            if request.path == "/victim":
                return request.respond(text="own")
            request.send(f"HTTP/1.1 {request.path[1:]} X|Content-Length: {len(crlf(OK))}||")
            request.rfile.peek()  # The body arrives just after the next request on this connection.
            request.send(OK)

        self.start()
        self.script = careless
        for line in "GET /204", "GET /304", "HEAD /200":
            self.begin(line).read_until("||")
            self.assertEqual(self.call("GET /victim"), (200, "own"), line)

    def test_a_server_can_prevent_reuse_with_a_header(self):
        self.start()

        def careless(request):
            request.respond(headers=CLOSE, text=request.path)
            request.rfile.peek()  # A second response follows the next request on this connection.
            request.send(OK)

        self.script = careless
        for path in "/first", "/victim":
            self.assertEqual(self.call(f"GET {path}"), (200, path))

    def test_the_server_sees_no_reset_after_a_complete_response(self):
        def script(request):
            request.send(f"HTTP/1.1 {request.path[1:] or 200} X|Content-Length: 0||")
            ends.append((request.path, request.await_close()))

        ends = []
        self.start(1, SERVER=self.server("m1", script).address)
        lines = {"GET /304": "", "GET /401": "", "GET /500": "", "GET /200": "", "HEAD /203": "", "POST /201": "x", "PUT /413": "x" * MIB}
        for line, body in lines.items():
            self.assertEqual(self.call(line, body=body, key="k")[0], int(line[-3:]))
        eventually(lambda: len(dict(ends)) == len(lines) + 1)  # The probes have the path "/".
        self.assertEqual([each for each in ends if each[1] != "closed"], [])

    def test_no_request_fails_if_the_server_closes_connections_as_they_are_reused(self):
        self.start()
        self.script = lambda request: request.send("" if request.is_reused else OK, then_close=request.is_reused)
        for _ in range(5):
            clients = [self.begin(line) for line in ("GET /", "POST /") * 5]
            self.assertEqual({each.response() for each in clients}, {(200, "ok")})


main()
