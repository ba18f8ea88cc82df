"""Responses and queued requests that must not stay on a member that has lost their key or its quorum."""
import threading
import time

from routers import Cluster, eventually, main

CHUNKED = "Transfer-Encoding: chunked|"


class Moves(Cluster):
    def trickle(self, request):
        """Sends a byte every 50 ms until `released` is set. The path selects the headers."""
        if request.path == "/held":
            return self.hold(request)
        is_chunked = request.path not in ("/unframed", "/sized")
        headers = {"/unframed": "Connection: close|", "/sized": "Content-Length: 100000|",
                   "/events": CHUNKED + "Content-Type: text/event-stream|",
                   "/marked": CHUNKED + f"Lifering-Key: {self.members[1].key}|",
                   "/reply": CHUNKED + "Content-Type: text/event-stream|Content-Disposition: attachment|",
                   "/attachment": CHUNKED + "content-disposition: Attachment; filename=export.csv|",
                   "/inline": CHUNKED + "Content-Disposition: inline|"}.get(request.path, CHUNKED)
        request.send(f"HTTP/1.1 200 OK|{headers}|")
        sent = 0
        while not self.released.wait(0.05):
            request.send("1|x|" if is_chunked else "x")
            sent += 1
        request.send("0||" if is_chunked else "x" * (100000 - sent), then_close=True)

    def open(self, line, **how):
        """Returns a list that gets the status when the response has ended, or 0 if it was cut off."""
        count = len(self.seen)
        client, ended = self.begin(line, **how), []
        threading.Thread(target=lambda: ended.append(client.response()[0]), daemon=True).start()
        eventually(lambda: len(self.seen) > count)
        return ended

    def test_an_unmarked_stream_is_cut_off_a_response_timeout_after_its_key_has_moved(self):
        first, second = self.start(RESPONSE_TIMEOUT_MS=5000)
        self.script = self.trickle
        cut = [self.open(f"GET {path}", at=member.address) for path in ("/plain", "/unframed", "/inline") for member in self.members]
        cut.append(self.open("POST /plain"))
        kept = [self.open("GET /sized"), self.open("GET /attachment"), self.open("POST /reply"),
                self.open("GET /plain", key=first.key), self.open("GET /plain", key="", at=second.address)]
        began = time.monotonic()
        second.query("/drain", "POST")
        eventually(lambda: any(cut))
        self.assertGreater(time.monotonic() - began, 5)
        eventually(lambda: all(cut))
        self.released.set()
        eventually(lambda: all(kept))
        self.assertEqual((cut, kept), ([[0]] * len(cut), [[200]] * len(kept)))

    def test_a_stream_of_any_method_is_cut_off_when_its_key_moves(self):
        _, second = self.start()
        self.script = self.trickle
        cut = [self.open(f"{method} {path}", at=member.address)
               for method in ("GET", "POST", "PUT") for path in ("/events", "/marked") for member in self.members]
        second.query("/drain", "POST")
        eventually(lambda: all(cut))
        self.assertEqual(cut, [[0]] * len(cut))

    def test_a_member_below_its_quorum_cuts_off_its_streams(self):
        _, second, _ = self.with_quorum()
        self.script = self.trickle
        cut = [self.open(f"{method} {path}", at=second.address) for method in ("GET", "POST") for path in ("/events", "/plain")]
        keyless = self.open("GET /events", key="", at=second.address)
        self.kill_peers_of(second)
        eventually(lambda: all(cut))
        self.released.set()
        eventually(lambda: keyless)
        self.assertEqual((cut, keyless), ([[0]] * 4, [200]))

    def test_a_member_below_its_quorum_starts_no_queued_write(self):
        _, second, _ = self.with_quorum(WORKERS=2)
        self.script = self.trickle
        running = self.open("POST /held", at=second.address)
        queued = self.begin("POST /queued", at=second.address)
        self.kill_peers_of(second)
        self.assertEqual(queued.response()[0], 503)
        self.assertIn("Lifering-Not-Executed", queued.headers)
        self.released.set()
        eventually(lambda: running)
        self.assertEqual((running, self.paths()), ([200], ["/held"]))

    def with_quorum(self, **variables):
        """Starts three members, of which the last two have a quorum of 2."""
        self.start(1, **variables)
        return self.start(2, LIFERING_QUORUM=2, **variables)

    def kill_peers_of(self, survivor):
        for member in self.members:
            if member is not survivor:
                member.process.kill()


main()
