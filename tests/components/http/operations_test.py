"""Rollouts and a crash under traffic, behind HAProxy, with real servers and the router's defaults. See routers.py."""
import collections
import contextlib
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from routers import LONGER_THAN_SETTLING, PATIENCE, PATIENT, Cluster, eventually, fetch, main
from servers import freeze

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


class LongPolls(Cluster):
    """The recipe of sharding.md."""
    POLL = f"GET /poll?id=message&ms={2000 * PATIENCE}"

    def begin_polls(self, count):
        """Returns a poll through the first member, and one through the owner, whose token has settled."""
        _, owner, *_ = self.start(count, SERVER="blocking", WORKERS=8)
        time.sleep(LONGER_THAN_SETTLING)
        polls = [self.begin(self.POLL, at=member.address) for member in self.members[:2]]
        eventually(lambda: owner.log().count("A poll has begun") >= 2)
        return polls

    def test_a_poll_gets_the_next_message_from_the_new_owner(self):
        polls = self.begin_polls(2)
        self.members[1].query("/drain", "POST")
        self.await_ring(self.members[:1])
        eventually(lambda: self.members[0].log().count("A poll has begun") >= 2)
        self.assertEqual(self.call("POST /count?id=message"), (200, "m1"))
        self.assertEqual([each.response() for each in polls], [(200, "m1")] * 2)

    def test_a_poll_ends_if_it_has_missed_a_message_while_its_owner_was_paused(self):
        forwarded, local = self.begin_polls(3)
        first, second, third = self.members
        freeze(second.process, True)
        self.await_ring([first, third])
        self.assertEqual(self.call("POST /count?id=message")[0], 200)
        self.assertIn(forwarded.response()[0], (200, 204))
        freeze(second.process, False)
        self.assertIn(local.response()[0], (200, 204))

    def test_a_quiet_poll_does_not_keep_the_member_that_has_forwarded_it_from_exiting(self):
        forwarded, _ = self.begin_polls(2)
        self.members[0].process.terminate()
        self.assertEqual((forwarded.response()[0], self.members[0].process.wait(PATIENCE)), (204, 0))


main()
