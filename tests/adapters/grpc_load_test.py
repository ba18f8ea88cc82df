"""<lifering/grpc.hpp> on three processes with the default options, under load, through a rolling restart, a crash and a hang.

    grpc_load_test.py ECHO_MEMBER [CASE...]

The clients set no deadlines and never retry. As controls, the same faults must break a service that forwards calls manually. The
environment variable DOWNTIME sets for how many seconds a crashed member stays down. Each case prints its figures.
"""
import collections
import contextlib
import itertools
import json
import os
import pathlib
import sys
import tempfile
import threading
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, PATIENCE, certify, freeze, import_grpc, start, wait_until

grpc = import_grpc()

PROGRAM = os.path.abspath(sys.argv[1])
DOWNTIME = float(os.environ.get("DOWNTIME", 8))
GOSSIP = {name: f"{HOST}:{7001 + number}" for number, name in enumerate("abc")}
GRPC = {name: f"{HOST}:{9001 + number}" for number, name in enumerate("abc")}
CALLERS = 16

Call = collections.namedtuple("Call", "caller method member error")


def invoke(channel, method, key):
    """Starts a call. The key and the member's name are the first field of their messages."""
    return channel.unary_unary(f"/echo.Echo/{method}", response_deserializer=lambda data: data[2:].decode()).future(
        b"\n" + bytes([len(key)]) + key.encode())


class Load:
    """Each caller makes one call after the other. Half of the callers write, and half of them read."""

    def __init__(self, cleanup, channel):
        self.calls, self.must_end = [], threading.Event()
        self.threads = [threading.Thread(target=self.call, args=[channel, number], daemon=True) for number in range(CALLERS)]
        cleanup.callback(self.must_end.set)
        for thread in self.threads:
            thread.start()

    def call(self, channel, caller):
        method = ("Write", "Read")[caller % 2]
        for number in itertools.count():
            future = invoke(channel, method, f"key-{caller}-{number}")
            error = future.exception()
            self.calls.append(Call(caller, method, None if error else future.result(), error))
            if self.must_end.wait(0.01):
                return

    def wait_for(self, members):
        """Waits until exactly these members have served the last 300 calls."""
        first = len(self.calls)
        wait_until(lambda: len(self.calls) > first + 300 and {call.member for call in self.calls[-300:]} == set(members),
                   f"{members} serve all calls")

    def end(self, what, patience=PATIENCE):
        """Returns the failed calls, and the number of calls that are stuck."""
        self.must_end.set()
        deadline = time.monotonic() + patience
        for thread in self.threads:
            thread.join(max(deadline - time.monotonic(), 0))
        failed, stuck = [call for call in self.calls if call.error], sum(thread.is_alive() for thread in self.threads)
        print(f"\n{what}: {len(failed)} of {len(self.calls)} calls failed, {stuck} stuck",
              *{f"  {call.error.code()}: {call.error.details()[:100]}" for call in failed}, sep="\n", flush=True)
        return failed, stuck


class Routing(unittest.TestCase):
    def start_cluster(self, mode):
        self.cleanup = contextlib.ExitStack()
        self.addCleanup(self.cleanup.close)
        self.mode, self.processes = mode, {}
        self.directory = pathlib.Path(self.cleanup.enter_context(tempfile.TemporaryDirectory()))
        if mode == "tls":
            certify(self.directory, "ca", "/CN=ca")
            certify(self.directory, "echo", "/CN=echo", "ca", ["echo.test"])
        for name in "abc":
            self.start_member(name)
        for name in "abc":
            self.wait_until_settled(name)

    def start_member(self, name):
        self.processes[name] = start(self.cleanup, [PROGRAM, self.mode, name, GOSSIP[name], GRPC[name], *GOSSIP.values()], cwd=self.directory)

    def connect(self, names):
        """A channel that balances its calls over those of the members that are healthy."""
        target = "ipv4:" + ",".join(GRPC[name] for name in names)
        config = {"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": ""}}
        options = [("grpc.service_config", json.dumps(config)), ("grpc.use_local_subchannel_pool", 1),
                   ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)]
        if self.mode != "tls":
            return grpc.insecure_channel(target, options)
        files = [(self.directory / name).read_bytes() for name in ("ca.crt", "echo.key", "echo.crt")]
        return grpc.secure_channel(target, grpc.ssl_channel_credentials(*files), [*options, ("grpc.ssl_target_name_override", "echo.test")])

    def wait_until_settled(self, name):
        with self.connect(name) as channel:
            def routes_to_all():
                futures = [invoke(channel, "Read", f"key-{number}") for number in range(40)]
                return {future.exception(PATIENCE) and "error" or future.result() for future in futures} == set("abc")

            wait_until(routes_to_all, f"{name} routes calls to all members")

    def start_load(self, names):
        channel = self.cleanup.enter_context(self.connect(names))
        load = Load(self.cleanup, channel)
        load.wait_for("abc")
        return load

    def rolling_restart(self, mode):
        self.start_cluster(mode)
        load = self.start_load("abc")
        for name in "abc":
            self.processes[name].terminate()
            self.assertEqual(self.processes[name].wait(PATIENCE), 0)
            self.start_member(name)
            self.wait_until_settled(name)
            load.wait_for("abc")
        self.assertEqual(load.end(f"rolling restart, {mode}"), ([], 0))

    def test_rolling_restart_fails_no_call(self):
        self.rolling_restart("router")

    def test_rolling_restart_with_tls_fails_no_call(self):
        self.rolling_restart("tls")

    def test_crash_fails_only_writes_that_were_sent_and_rejoin_fails_no_call(self):
        self.start_cluster("router")
        load = self.start_load("ab")
        freeze(self.processes["c"], True)  # A crash is known within milliseconds, so only calls that already wait for c meet it.
        time.sleep(0.3)
        self.processes["c"].kill()
        self.processes["c"].wait()
        rejoin = time.monotonic() + DOWNTIME
        load.wait_for("ab")
        failed, stuck = load.end("kill -9, router")
        self.assertEqual(stuck, 0)
        for call in failed:
            self.assertEqual((call.method, call.error.code()), ("Write", grpc.StatusCode.UNAVAILABLE))
            self.assertIn("the call to member c was interrupted", call.error.details())
        # A connection can lose one call of each caller, and the load has connections through two members.
        self.assertLessEqual(max(collections.Counter(call.caller for call in failed).values(), default=0), 2)

        load = Load(self.cleanup, self.cleanup.enter_context(self.connect("ab")))
        time.sleep(max(rejoin - time.monotonic(), 0))  # Lets the reconnect backoff grow.
        self.start_member("c")
        load.wait_for("abc")
        self.assertEqual(load.end(f"rejoin after {DOWNTIME:g} s, router"), ([], 0))

    def hang(self, mode):
        self.start_cluster(mode)
        load = self.start_load("ab")
        freeze(self.processes["c"], True)
        # The callers may all be stuck, so new calls must show when the keys have moved.
        for name in "ab":
            with self.connect(name) as channel:
                def has_failed_over():
                    futures = [invoke(channel, "Read", f"key-{number}") for number in range(40)]
                    time.sleep(1)
                    return all(future.done() for future in futures)

                wait_until(has_failed_over, f"{name} no longer forwards calls to c")
        return load

    def test_hang_leaves_no_call_stuck_and_fails_no_read(self):
        failed, stuck = self.hang("router").end("hang, router")
        self.assertEqual(stuck, 0)
        self.assertEqual({(call.method, call.error.code()) for call in failed}, {("Write", grpc.StatusCode.UNAVAILABLE)})

    def test_without_the_router_a_hung_member_leaves_calls_stuck_and_its_crash_fails_reads(self):
        load = self.hang("manual")
        _, stuck = load.end("hang, manual", patience=3)
        self.assertGreater(stuck, 0)
        self.processes["c"].kill()
        failed, stuck = load.end("kill -9, manual")
        self.assertEqual(stuck, 0)
        self.assertIn("Read", {call.method for call in failed})


unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2, warnings="ignore")
