"""The router's buffers, and its cheaper ways to reach the server: a Unix socket, and shared connections."""
import contextlib
import hashlib
import os
import socket
import socketserver
import threading
import time

from routers import HOST, IS_SANITIZED, MIB, Cluster, Request, eventually, main, ports, skip_without


class SharedBuffer(Cluster):
    def fill(self):
        """Slow uploads take the slots, and large ones then take the shared buffer."""
        self.start(1, WORKERS=8)
        self.script = lambda request: (request.body(), request.respond())
        slow = [self.upload(f"slow{key}", 1000 * MIB, 70000) for key in range(4)]
        eventually(lambda: len(self.seen) == 4)
        large = [self.upload(f"large{key}", 1000 * MIB, 100 * MIB) for key in range(5)]
        return slow, large

    def upload(self, key, length, sent):
        client = self.begin("PUT /", f"Content-Length: {length}|", key=key)
        timeout = client.gettimeout()
        client.settimeout(1)
        with contextlib.suppress(TimeoutError):
            for _ in range(0, sent, 70000):
                client.sendall(bytes(70000))
        client.settimeout(timeout)
        return client

    def test_aborted_uploads_make_room_for_one_that_has_stalled(self):
        _, large = self.fill()
        resets = threading.Timer(1, lambda: [each.reset() for each in large])
        resets.start()
        self.assertEqual(self.call("PUT /", body="x" * 20 * MIB, key="fast"), (200, "m1"))
        resets.join()

    def test_uploads_whose_bytes_were_passed_on_make_room(self):
        slow, _ = self.fill()
        for each in slow:
            each.reset()
        eventually(lambda: len(self.seen) == 8)
        self.assertEqual(self.call("PUT /", body="x" * 20 * MIB, key="fast"), (200, "m1"))

    def test_stalled_transfers_stay_within_the_memory_of_a_connection(self):
        def script(request):
            if request.path == "/download":
                request.send(f"HTTP/1.1 200 OK|Content-Length: {100 * MIB}||")
                for _ in range(100):
                    request.wfile.write(bytes(MIB))
            self.released.wait()

        only, = self.start(1)
        self.script, before = script, only.peak_memory()
        for _ in range(50):
            self.begin("GET /download", key="k")
        uploads = [self.begin("PUT /", f"Content-Length: {100 * MIB}|", key="k") for _ in range(50)]
        for each in uploads:
            each.setblocking(False)
        for each in uploads * 20:
            with contextlib.suppress(BlockingIOError):
                each.send(bytes(MIB))
        eventually(lambda: len(self.seen) == 100)
        time.sleep(1)
        if not IS_SANITIZED:
            self.assertLess(only.peak_memory() - before, 100 * MIB / 2)


class UnixSocket(Cluster):
    def listen(self, backlog=1024, delay=0):
        server = socketserver.ThreadingUnixStreamServer(self.path, Request, bind_and_activate=False)
        server.name, server.dispatch, server.daemon_threads, server.request_queue_size = "unix", self.dispatch, True, backlog
        server.server_bind()
        server.server_activate()
        serving = threading.Timer(delay, server.serve_forever, (0.05,))
        serving.daemon = True
        serving.start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server

    def setUp(self):
        super().setUp()
        self.path = str(self.processes.directory / "server.sock")

    def test_large_bodies_arrive_intact_in_both_directions(self):
        self.listen()
        self.start(SERVER=self.path)
        self.script = lambda request: request.respond(text=request.body().decode()[::-1])
        body = os.urandom(2 * MIB).hex()
        for member in self.members:
            status, text = self.call("PUT /", body=body, at=member.address)
            self.assertEqual((status, hashlib.sha1(text[::-1].encode()).digest()), (200, hashlib.sha1(body.encode()).digest()))

    def test_writes_wait_while_the_backlog_is_full(self):
        self.listen(backlog=0)
        self.start(1, SERVER=self.path)
        clients = [self.begin("POST /", body="x", key="k") for _ in range(30)]
        self.assertEqual({each.response() for each in clients}, {(200, "unix")})
        self.assertEqual(len(self.seen), 30)

    def test_a_probe_is_repeated_while_the_backlog_is_full(self):
        self.listen(backlog=0, delay=3)
        self.enterContext(socket.socket(socket.AF_UNIX)).connect(self.path)
        self.start(1, SERVER=self.path)
        self.assertEqual(self.call("GET /", key="k"), (200, "unix"))

    def test_a_write_waits_for_a_server_that_replaces_its_socket(self):
        first = self.listen()
        self.start(1, SERVER=self.path)
        first.shutdown()
        os.unlink(self.path)
        client = self.begin("POST /", body="x", key="")
        eventually(lambda: "does not respond" in self.members[0].log(), self.members[0].log)
        self.listen()
        self.assertEqual(client.response(), (200, "unix"))


class SharedConnections(Cluster):
    def reused_by(self, *bodies, **variables):
        self.start(1, **variables)
        self.script, reused = lambda request: (request.body(), reused.append(request.is_reused), request.respond()), []
        for body in bodies:
            self.assertEqual(self.call("POST /", body=body, key="k"), (200, "m1"))
        return reused

    def test_writes_share_no_connection_by_default(self):
        self.assertNotIn(True, self.reused_by(*"x" * 20))

    def test_small_writes_share_connections_if_asked_but_uploads_never_do(self):
        reused = self.reused_by(*"x" * 20, "x" * MIB, WRITES_SHARE_CONNECTIONS=1)
        self.assertEqual((True in reused, reused[-1]), (True, False))

    def test_a_write_is_never_sent_again_after_its_connection_has_broken(self):
        self.reused_by("x", WRITES_SHARE_CONNECTIONS=1)
        self.script = lambda request: (request.body(), request.connection.shutdown(socket.SHUT_RDWR))
        self.assertEqual(self.call("POST /once", body="x", key="k")[0], 502)
        self.assertEqual(self.paths().count("/once"), 1)

    def test_the_servers_that_the_guide_names_take_no_ignored_body_for_a_request(self):
        self.processes.start_services([address := f"{HOST}:{next(ports)}"])
        for server in address, "event-loop":
            self.members = []
            self.start(1, SERVER=server, WRITES_SHARE_CONNECTIONS=1)
            expected = self.call("POST /count?id=0", body="x", key="k")
            for _ in range(50):
                self.assertEqual(self.call("POST /count?id=0", body="BAD||GET /a HTTP/9||", key="k"), expected)
                self.assertEqual(self.call("GET /count", key="k")[0], 200)


skip_without("nginx")
main()
