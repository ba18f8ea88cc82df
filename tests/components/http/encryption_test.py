"""What someone on the path between two routers can see and do, and changes of the key. See routers.py."""
import contextlib
import re
import socket
import threading
import time

from routers import HOST, MIB, PATIENCE, Client, Cluster, eventually, fetch, main, ports

WEBSOCKET = "Connection: Upgrade|Upgrade: websocket|"


class Tap:
    """Passes connections on to `target`, and records them. `alter` may change what is sent there."""

    def __init__(self, case):
        self.address, self.sent, self.received = f"{HOST}:{next(ports)}", [], []
        self.target, self.alter = None, lambda data: data
        self.listener = case.enterContext(socket.create_server((HOST, int(self.address.split(":")[1]))))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], Client(self.target)
                for way in (near, far, self.sent), (far, near, self.received):
                    threading.Thread(target=self.copy, args=way, daemon=True).start()

    def copy(self, source, sink, records):
        records.append(record := bytearray())
        with contextlib.suppress(OSError):
            while data := source.recv(MIB):
                record += data
                sink.sendall(self.alter(data) if records is self.sent else data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def seen(self):
        return b"".join(self.sent + self.received)


class Hops(Cluster):
    def start_tapped(self, **variables):
        self.start(1)
        tap = Tap(self)
        tap.target = self.start(1, PUBLISHED=tap.address, **variables)[1].address
        return tap

    def restart(self, member, **variables):
        member.process.terminate()
        self.assertEqual(member.process.wait(PATIENCE), 0, member.log())
        member.variables.update(variables)
        member.start(self.members[0])
        self.await_ring(self.members)

    @contextlib.contextmanager
    def uploads(self):
        """Sends bodies that are too large for a second attempt. None may fail."""
        statuses, is_done = [], threading.Event()

        def run():
            while not is_done.wait(0.01):
                statuses.append(self.call("POST /", body="x" * 100_000)[0])
                statuses.append(self.call("POST /", body="x")[0])

        client = threading.Thread(target=run, daemon=True)
        client.start()
        self.addCleanup(is_done.set)
        eventually(lambda: statuses)
        yield
        count = len(statuses)
        eventually(lambda: len(statuses) > count + 10)
        is_done.set()
        client.join()
        self.assertEqual(set(statuses), {200})

    def echo(self, request):
        if "websocket" not in request.head:
            return request.respond(text=request.body().decode())
        request.send(f"HTTP/1.1 101 X|{WEBSOCKET}|", then_close=True)
        while data := request.rfile.read1():
            request.wfile.write(data)

    def open_websocket(self):
        client = self.begin("GET /private", WEBSOCKET)
        client.read_until("||")
        return client

    def test_nothing_of_a_request_an_upload_a_response_or_a_websocket_is_readable(self):
        tap = self.start_tapped()
        self.script = self.echo
        for body in "private", "private" * MIB:
            self.assertTrue(self.call("POST /private", "Cookie: private|", body) == (200, body))
        websocket = self.open_websocket()
        websocket.sendall(b"private")
        websocket.read_until("private")
        self.assertGreater(len(tap.seen()), 14 * MIB)
        self.assertIsNone(re.search(b"private|HTTP/1|Lifering-", tap.seen()))

    def test_a_replayed_or_altered_request_is_not_executed(self):
        tap = self.start_tapped()
        self.assertEqual(self.call("POST /once", body="x")[0], 200)
        with Client(tap.target) as stranger:
            stranger.sendall(tap.sent[0])
            stranger.rest()
        tap.alter = lambda data: data[:-20] + bytes([data[-20] ^ 1]) + data[-19:] if len(data) > 500 else data
        self.assertEqual(self.call("POST /altered", body="x" * 1000)[0], 502)
        self.assertEqual(self.paths(), ["/once"])

    def test_neither_the_channel_id_nor_a_channel_without_a_key_lets_a_stranger_pass_for_a_member(self):
        first, second = self.start()
        channel_id = re.findall(r'"lifering.hop": ?"(\w+)"', first.query("/members"))[1]
        forged = self.head("GET /", f"Lifering-Forwarded: {channel_id}|Lifering-Key: aw==|")
        self.assertEqual(self.connect(forged, at=second.address).response()[0], 421)
        frames = [b"lifering-http\1\1" + bytes(16), b"", forged.replace("|", "\r\n").encode()]
        with Client(second.address) as stranger:
            stranger.sendall(b"".join(len(each).to_bytes(8, "little") + each for each in frames))
            self.assertNotIn("HTTP/1", stranger.rest())
        self.assertEqual(self.seen, [])

    def test_a_rotation_of_the_key_fails_no_request_and_ends_no_stream(self):
        first, _ = self.start()
        self.script = self.echo
        websocket = self.open_websocket()
        with self.uploads():
            for _ in range(2):
                eventually(lambda: fetch(first.control, "/keys/rotate", "POST")[0] == 200)
        websocket.sendall(b"still open")
        websocket.read_until("still open")

    def test_a_secret_from_before_the_rollout_of_encryption_is_useless_afterwards(self):
        tap = self.start_tapped()
        second = self.members[1]
        third = self.start(1, LIFERING_ENCRYPTION="accept")[2]
        self.script = self.echo
        self.assertEqual(self.call("GET /")[0], 200)
        self.assertNotIn(b"HTTP/1", tap.seen())
        self.assertEqual(self.call("GET /", at=third.address)[0], 200)
        secret = re.search(rb"Lifering-Forwarded: (\w+)", tap.seen())[1].decode()
        forged = ("GET /", f"Lifering-Forwarded: {secret}|Lifering-Key: aw==|")
        self.assertEqual(self.call(*forged, at=second.address)[0], 200)
        plain_stream = self.connect(self.head("GET /", WEBSOCKET + forged[1]), at=second.address)
        plain_stream.read_until("||")
        self.restart(third, LIFERING_ENCRYPTION="require")
        eventually(lambda: self.call(*forged, at=second.address)[0] == 421)
        self.assertEqual(plain_stream.rest(), "")
        self.restart(third, LIFERING_ENCRYPTION="accept")
        self.assertEqual(self.call("GET /", at=third.address)[0], 200)
        self.assertEqual(self.call(*forged, at=second.address)[0], 421)

    def test_the_log_and_the_status_name_the_option_that_a_parsing_sidecar_requires(self):
        first, = self.start(1)
        sidecar = f"{HOST}:{next(ports)}"
        second = self.start(1, PUBLISHED=sidecar)[1]
        (self.processes.directory / "sidecar.cfg").write_text("\n".join([
            "listen sidecar", "mode http", f"bind {sidecar}", f"server local {second.address}",
            *(f"timeout {name} {PATIENCE}s" for name in ("connect", "client", "server")), ""]))
        self.processes.start(["haproxy", "-q", "-db", "-f", "sidecar.cfg"])
        eventually(lambda: fetch(sidecar, "/")[0] == 200)
        self.seen.clear()
        self.assertEqual((self.call("POST /")[0], self.seen), (503, []))
        for read in first.log, lambda: first.query("/status"):
            eventually(lambda: "LIFERING_PLAINTEXT_HOPS" in read(), read)
        self.restart(second, LIFERING_PLAINTEXT_HOPS="true")
        self.assertEqual([self.call("POST /", key=each.key, at=other.address) for each, other in ((second, first), (first, second))],
                         [(200, "m2"), (200, "m1")])

    def test_a_client_whose_first_byte_arrives_alone_is_served(self):
        self.start()
        client = self.connect("G")
        time.sleep(0.2)
        client.sendall(self.head("GET /")[1:].replace("|", "\r\n").encode())
        self.assertEqual(client.response(), (200, "m2"))


main()
