"""A hung server loses its keys, and a busy one keeps them. See routers.py, and rules_test.cpp for the exact times."""
import signal
import time

from routers import MIB, Cluster, eventually, main

BLOCKING = {"SERVER": "blocking", "WORKERS": 4, "HANG_TIMEOUT_MS": None}
LONGER_THAN_A_HANG = 8  # Seconds.


class Hangs(Cluster):
    def check_hang(self, **server):
        self.start(1)
        first, second = self.start(1, **server)
        second.process.send_signal(signal.SIGUSR1)
        eventually(lambda: "SIGUSR1 has arrived" in second.log(), second.log)
        write, reads = self.begin("POST /count?id=1"), [self.begin("GET /count", at=member.address) for member in self.members * 2]
        self.assertEqual([each.response() for each in reads], [(200, "m1")] * 4)
        eventually(lambda: "does not respond" in first.query("/status"), lambda: first.query("/status"))
        second.process.send_signal(signal.SIGUSR1)
        self.assertEqual(write.response()[0], 200)
        self.assertEqual(len(self.journal()) + self.paths().count("/count?id=1"), 1)

    def test_a_hung_blocking_server_loses_its_keys_and_its_reads(self):
        self.check_hang(**BLOCKING)

    def test_a_hung_event_loop_loses_its_keys_and_its_reads(self):
        self.check_hang(SERVER="event-loop", HANG_TIMEOUT_MS=None)

    def test_a_server_whose_workers_are_all_stuck_loses_its_keys_although_it_would_respond_to_probes(self):
        self.start(1)
        _, second = self.start(1, WORKERS=2, HANG_TIMEOUT_MS=None)
        self.script = self.hold
        waiting, gone = (self.begin("POST /held", key=key) for key in self.keys_of(second, 2))
        eventually(lambda: len(self.seen) == 2)
        gone.reset()
        self.assertEqual(self.call("POST /"), (200, "m1"))
        self.released.set()
        self.assertEqual(waiting.response(), (200, "m2"))
        eventually(lambda: self.call("POST /") == (200, "m2"))

    def test_a_stuck_pool_is_noticed_even_if_each_of_its_keys_holds_several_workers(self):
        self.start(1)
        first, second = self.start(1, WORKERS=16, HANG_TIMEOUT_MS=None)
        self.script = self.hold
        for key in self.keys_of(second, 3) * 6:
            self.begin("POST /held", key=key)
        self.await_ring([first])

    def test_a_member_whose_key_function_hangs_loses_its_keys_until_it_returns(self):
        first, second = self.start(HANG_TIMEOUT_MS=None)
        second.process.send_signal(signal.SIGUSR1)
        eventually(lambda: self.begin("GET /hang-in-key-function", at=second.address) and not second.is_ready())
        eventually(lambda: first.metric("ring_nodes") == 1)
        self.assertEqual(self.call("POST /"), (200, "m1"))
        second.process.send_signal(signal.SIGUSR1)
        eventually(lambda: self.call("POST /") == (200, "m2"))

    def test_a_server_that_refuses_connections_loses_its_keys_until_it_returns(self):
        _, second = self.start()
        second.server.stop()
        self.assertEqual(self.call("POST /"), (200, "m1"))
        self.assertRegex(second.log(), f"the server at {second.server.address} does not respond .*Connection refused")
        self.server("m2", port=second.server.server_address[1])
        self.await_ring(self.members)
        self.assertEqual(self.call("POST /"), (200, "m2"))

    def test_a_forwarded_upload_that_cannot_follow_its_key_waits_for_the_server_to_return(self):
        first, second = self.start()
        second.server.stop()
        upload = self.begin("POST /", body="x" * 70000)
        eventually(lambda: first.metric("ring_nodes") == 1)
        self.server("m2", port=second.server.server_address[1])
        self.assertEqual(upload.response()[0], 200)

    def test_slow_requests_of_several_keys_drain_a_member_but_none_fails(self):
        self.start(1)
        _, second = self.start(1, **{**BLOCKING, "HANG_TIMEOUT_MS": 1000})
        clients = [self.begin(f"POST /count?ms=10000&id={key}", key=key) for key in self.keys_of(second, 6)]
        self.assertEqual({each.response()[0] for each in clients}, {200})
        self.assertEqual(len(self.journal()) + len(self.seen), 6)
        self.assertIn("does not respond", second.log())


class NoHangs(Cluster):
    def test_two_tenants_with_slow_requests_are_no_hang(self):
        self.start(1, **BLOCKING)
        members = self.start(1, **{**BLOCKING, "WORKERS": 8})
        for member in members:
            for key in self.keys_of(member, 2) * 4:
                self.begin("POST /count?ms=60000", key=key)
        time.sleep(LONGER_THAN_A_HANG)
        for member in members:
            self.assertNotIn("does not respond", member.log())

    def test_a_busy_tenant_slow_uploads_and_quiet_streams_are_no_hang(self):
        def stream(request):
            if len(self.seen) == 2:  # Both workers are taken, so a probe waits too.
                self.released.wait()
            if "lifering-probe" in request.head:
                return request.respond()
            self.seen.append(request.head)
            request.send("HTTP/1.1 200 OK|Content-Type: text/event-stream||")

        self.start(2, **BLOCKING)
        busy, receiving, sending = self.start(1, SERVER=self.server("m3", stream).address, WORKERS=2, HANG_TIMEOUT_MS=None)
        for _ in range(12):
            self.begin("GET /count?ms=60000", key=busy.key)
        for key in self.keys_of(sending, 2):
            self.begin("GET /", key=key).read_until("||")
        uploads = [self.connect(self.head("POST /count", f"Content-Length: {MIB}|", key) + "x" * 70000) for key in self.keys_of(receiving, 4)]
        for _ in range(LONGER_THAN_A_HANG):
            time.sleep(1)
            for upload in uploads:
                upload.sendall(b"x")
        for member in self.members:
            self.assertNotIn("does not respond", member.log())


main()
