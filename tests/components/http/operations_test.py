"""Rollouts and a crash under traffic, behind HAProxy, with real servers and the router's defaults. See routers.py."""
import collections
import contextlib
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from routers import PATIENCE, PATIENT, Cluster, eventually, fetch, main

DEFAULTS = dict.fromkeys(PATIENT)
Call = collections.namedtuple("Call", "id method status text")
ids = itertools.count()


class Operations(Cluster):
    @contextlib.contextmanager
    def traffic(self, address):
        """Yields the calls that have failed. No write may be lost, repeated, or executed despite status 503."""
        calls, failed, stop = [], [], threading.Event()

        def run_client():
            while not stop.wait(0.1):
                number, method = str(next(ids)), random.choice(["GET", "POST"])
                header = random.choice(["X-Tenant", "X-Tenant", "Authorization"])
                target = f"/count?id={number}&ms={random.choice([0, 0, 0, 300])}"
                calls.append(Call(number, method, *fetch(address, target, method, {header: random.randrange(1000)})))

        with ThreadPoolExecutor(6) as pool, contextlib.ExitStack() as cleanup:
            cleanup.callback(stop.set)
            clients = [pool.submit(run_client) for _ in range(6)]
            eventually(lambda: len(calls) > 10)
            yield failed
        for client in clients:
            client.result()
        stored = collections.Counter(self.journal())
        for call in calls:
            if call.method == "POST":
                self.assertIn(stored[call.id], {200: [1], 503: [0]}.get(call.status, [0, 1]), call)
        failed += [call for call in calls if call.status != 200]

    def test_a_scale_out_and_a_rollout_fail_no_request_and_a_crash_fails_only_writes(self):
        self.start(2, **DEFAULTS, SERVER="blocking", WORKERS=8)
        first, second, third = self.start(1, **DEFAULTS, SERVER="event-loop")
        with self.traffic(self.haproxy()) as failed:
            self.start(1, **DEFAULTS, SERVER="event-loop")
            for member in second, third:
                member.process.terminate()
                self.assertEqual(member.process.wait(PATIENCE), 0, member.log())
                member.start(first)
                self.await_ring(self.members)
        self.assertEqual(failed, [])

        with self.traffic(first.address) as failed:
            second.process.kill()
            self.await_ring([each for each in self.members if each != second])
        self.assertEqual([call for call in failed if (call.method, call.status) != ("POST", 502)], [])

    def test_each_request_is_counted_once_by_the_member_that_its_client_has_called(self):
        first, second = self.start()
        for key in first.key, second.key, "":
            self.assertEqual(self.call("GET /", key=key)[0], 200)
        counts = [member.metric(f'routed_calls_total{{outcome="{outcome}"}}') for member in self.members for outcome in ("local", "forwarded")]
        self.assertEqual(counts, [2, 1, 0, 0])

    def test_a_leaving_member_is_unready_but_forwards_for_5_s_and_exits_after_its_last_response(self):
        _, second = self.start(SHUTDOWN_DELAY_MS=None)
        self.script = self.hold
        write, idle = self.begin("POST /held"), self.connect(at=second.address)
        eventually(lambda: self.seen)
        began = time.monotonic()
        second.process.terminate()
        eventually(lambda: not second.is_ready())
        eventually(lambda: fetch(second.address, "/", headers={"X-Tenant": second.key})[0] != 200)
        self.assertGreater(time.monotonic() - began, 5)
        self.assertEqual((idle.rest(), second.process.poll()), ("", None))
        self.released.set()
        self.assertEqual((write.response(), second.process.wait(PATIENCE)), ((200, "m2"), 0))


main()
