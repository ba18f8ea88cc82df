"""cluster::run() in real processes: run_test.py RUN_MEMBER [CASE...]

run_member.cpp defines the variations. The members have fixed addresses, so the test runs in a separate network namespace.
"""
import collections
import concurrent.futures
import contextlib
import http.client
import http.server
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from namespaces import isolate
from servers import PATIENCE, eventually, freeze, start

RUN_MEMBER = sys.argv.pop(1)


class Member:
    def __init__(self, cleanup, number, variations, prefix):
        self.output = cleanup.enter_context(tempfile.NamedTemporaryFile("a"))
        # A shell ignores SIGINT in a background job, and the member would inherit that.
        command = [*prefix, "env", "--default-signal=INT", RUN_MEMBER, str(number), *variations]
        self.process = start(cleanup, command, stdin=subprocess.PIPE, stdout=self.output, stderr=subprocess.STDOUT, bufsize=0)
        cleanup.callback(self.process.stdin.close)

    def text(self):
        return pathlib.Path(self.output.name).read_text()

    def expect(self, text):
        eventually(lambda: text in self.text(), lambda: f"expected {text!r} in:\n{self.text()}")
        return self

    def resume(self):
        self.process.stdin.write(b"\n")

    def send(self, number):
        """Waits for the delivery, because the kernel merges a signal with one that is still pending."""
        self.process.send_signal(number)
        eventually(lambda: self.process.poll() is not None or not self.signals("ShdPnd"))

    def signals(self, field):
        return int(re.search(field + r":\s*(\w+)", pathlib.Path(f"/proc/{self.process.pid}/status").read_text())[1], 16)

    def status(self):
        eventually(lambda: self.process.poll() is not None, lambda: f"the member has not exited:\n{self.text()}")
        return self.process.returncode


class Case(unittest.TestCase):
    def setUp(self):
        self.cleanup, self.members = contextlib.ExitStack(), []
        self.addCleanup(self.cleanup.close)

    def tearDown(self):
        for member in self.members:
            self.assertNotIn("Sanitizer", member.text())

    def start(self, number, *variations, prefix=()):
        self.members.append(Member(self.cleanup, number, variations, prefix))
        return self.members[-1]

    def start_peer(self):
        return self.start(1).expect("is ready")

    def start_pair(self, *variations):
        peer = self.start_peer()
        member = self.start(2, *variations).expect("is ready")
        return peer.expect("ring of 2"), member

    def assert_leaves(self, peer, member):
        self.assertEqual(member.status(), 0, member.text())
        peer.expect("m2 left")


class Signals(Case):
    def test_sigterm_makes_the_member_leave(self):
        peer, member = self.start_pair()
        member.send(signal.SIGTERM)
        self.assert_leaves(peer, member)

    def test_sigint_makes_the_member_leave(self):
        peer, member = self.start_pair()
        member.send(signal.SIGINT)
        self.assert_leaves(peer, member)

    def test_without_handle_signals_sigterm_is_a_crash(self):
        peer, member = self.start_pair("no-signals")
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), -signal.SIGTERM)
        self.assertNotIn("m2 left", peer.text())

    def test_without_handle_signals_the_applications_handler_gets_the_signal(self):
        member = self.start(1, "no-signals", "early-handler").expect("is ready")
        member.send(signal.SIGTERM)
        member.expect("the framework got the signal")
        self.assertIsNone(member.process.poll())

    def test_an_earlier_handler_does_not_prevent_the_leave(self):
        peer, member = self.start_pair("early-handler")
        member.send(signal.SIGTERM)
        self.assert_leaves(peer, member)

    def test_a_handler_that_a_framework_installs_before_it_listens_does_not_prevent_the_leave(self):
        peer, member = self.start_pair("late-handler")
        member.send(signal.SIGTERM)
        self.assert_leaves(peer, member)

    def test_further_sigterms_during_and_after_the_leave_change_nothing(self):
        peer, member = self.start_pair("slow-finish")
        for _ in range(3):
            member.send(signal.SIGTERM)
        member.expect("paused after run()").send(signal.SIGTERM)
        member.resume()
        self.assert_leaves(peer, member)

    def test_a_sigint_that_a_wrapper_repeats_does_not_end_the_leave(self):
        peer, member = self.start_pair("slow-finish")
        began = time.monotonic()
        for _ in range(2):
            member.send(signal.SIGINT)
        if time.monotonic() - began > 1:
            self.skipTest("this machine took more than a second to deliver two signals")
        member.expect("paused after run()").resume()
        self.assert_leaves(peer, member)

    def test_a_later_sigint_ends_the_process_after_either_signal(self):
        for first in signal.SIGINT, signal.SIGTERM:
            member = self.start(1, "slow-finish").expect("is ready")
            member.send(first)
            member.expect("paused after run()")
            time.sleep(1.1)
            member.send(signal.SIGINT)
            with contextlib.suppress(BrokenPipeError):
                member.resume()  # ThreadSanitizer runs the handler only once the member's read has returned.
            self.assertEqual(member.status(), 128 + signal.SIGINT)

    def test_sigpipe_is_ignored_only_from_the_first_signal_on(self):
        peer, member = self.start_pair("slow-finish")
        self.assertFalse(member.signals("SigIgn") >> (signal.SIGPIPE - 1) & 1)
        member.send(signal.SIGINT)
        member.expect("paused after run()").send(signal.SIGPIPE)
        member.resume()
        self.assert_leaves(peer, member)

    def test_a_blocked_sigterm_is_logged(self):
        self.start(1, prefix=["env", "--block-signal=TERM"]).expect("SIGTERM is blocked")
        self.assertNotIn("SIGTERM is blocked", self.start(2).expect("is ready").text())

    def test_after_a_leave_without_a_signal_run_restores_the_handlers(self):
        member = self.start(1, "leave", "slow-finish").expect("paused after run()")
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), -signal.SIGTERM)

    def test_after_a_signal_the_destructor_restores_the_handlers(self):
        member = self.start(1, "early-handler", "slow-exit").expect("is ready")
        member.send(signal.SIGTERM)
        member.expect("paused after the destructor")
        self.assertNotIn("the framework got the signal", member.text())
        member.send(signal.SIGTERM)
        member.expect("the framework got the signal")

    def test_one_signal_makes_both_members_of_a_process_leave(self):
        peer = self.start_peer()
        member = self.start(2, "two-members")
        peer.expect("ring of 3")
        member.send(signal.SIGTERM)
        self.assert_leaves(peer, member)
        peer.expect("m3 left")

    def test_sigterm_ends_a_forked_child_and_its_parent_keeps_serving(self):
        peer, member = self.start_pair("fork")
        member.expect("the child was terminated")
        self.start(3).expect("ring of 3")
        self.assertNotIn("m2 left", peer.text())


class Start(Case):
    def test_a_signal_before_run_ends_the_process_and_no_peer_learns_of_it(self):
        peer = self.start_peer()
        for number in signal.SIGTERM, signal.SIGINT:
            member = self.start(2, "slow-start").expect("paused before run()")
            member.send(number)
            self.assertEqual(member.status(), -number)
        self.assertNotIn("m2", peer.text())

    def test_the_first_process_of_a_container_remembers_a_signal_until_run(self):
        peer = self.start_peer()
        member = self.start(2, "slow-start", prefix=["unshare", "--pid", "--kill-child"]).expect("paused before run()")
        children = pathlib.Path("/proc/{0}/task/{0}/children".format(member.process.pid))
        if not children.exists():
            self.skipTest("this kernel doesn't list the children of a process")
        os.kill(int(children.read_text()), signal.SIGTERM)
        member.resume()
        self.assertEqual(member.status(), 0)
        self.assertNotIn("ring of 2", peer.text())

    def test_a_signal_moves_no_key_if_a_component_has_started_the_member_before_run(self):
        peer = self.start_peer()
        member = self.start(2, "cache", "slow-start")
        peer.expect("m2 joined")
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), -signal.SIGTERM)
        self.assertNotIn("ring of 2", peer.text())

    def test_a_signal_ends_the_wait_for_an_unresponsive_seed(self):
        freeze(self.start_peer().process, True)
        member = self.start(3)
        eventually(lambda: member.signals("SigCgt") & 1 << signal.SIGTERM - 1)
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), 0)
        self.assertNotIn("is ready", member.text())

    def test_a_frameworks_late_handler_does_not_get_a_signal_during_the_wait_for_a_seed(self):
        freeze(self.start_peer().process, True)
        member = self.start(3, "late-handler").expect("the server is listening")
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), 0)

    def test_a_signal_at_any_moment_of_the_start_ends_the_process(self):
        self.start_peer()
        for attempt in range(20):
            member = self.start(2, "router")
            time.sleep(attempt * 0.005)
            member.send(signal.SIGTERM)
            self.assertIn(member.status(), (0, -signal.SIGTERM), member.text())

    def test_a_member_of_another_cluster_never_serves_and_logs_why_it_exits_with_2(self):
        self.start_peer()
        for variations in [], ["router"]:
            member = self.start(2, "other-cluster", *variations)
            self.assertEqual(member.status(), 2)
            self.assertRegex(member.text(), "terminated with status 2: .*cluster")
            self.assertNotIn("is ready", member.text())

    def test_an_exception_before_run_unwinds_main_and_moves_no_key(self):
        peer = self.start_peer()
        member = self.start(2, "cache", "router", "slow-start", "throw")
        peer.expect("m2 joined")
        member.resume()
        self.assertEqual(member.status(), 3)
        self.assertNotIn("ring of 2", peer.text())


class End(Case):
    def test_run_returns_after_a_slow_listener_has_received_the_last_event(self):
        member = self.start(1).expect("is ready")
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), 0)
        self.assertRegex(member.text(), r"(?s)end event.*run\(\) returned")

    def test_after_a_leave_that_times_out_run_logs_why_and_returns_1(self):
        peer, member = self.start_pair("short-leave")
        freeze(peer.process, True)
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), 1)
        self.assertRegex(member.text(), r"(?s)terminated with status 1: .*run\(\) returned")

    def test_exit_on_another_thread_ends_the_process_with_its_status(self):
        self.assertEqual({self.start(1, "cache", "exit").status() for _ in range(10)}, {7})


class Server(http.server.BaseHTTPRequestHandler):
    """The application behind a member's router. It holds the response to /slow until the test releases it."""

    def do_GET(self):
        if self.path == "/slow":
            self.server.has_slow_request.set()
            self.server.is_released.wait(PATIENCE)
        self.send_response(200)
        self.end_headers()

    do_OPTIONS = do_GET

    def log_message(self, *_):
        pass


def get(number, path, tenant=""):
    with contextlib.closing(http.client.HTTPConnection(f"127.0.0.{number}", 8080, timeout=PATIENCE)) as connection:
        connection.request("GET", path, headers={"X-Tenant": tenant})
        return connection.getresponse().status


class Components(Case):
    def start_server(self, number):
        server = self.cleanup.enter_context(http.server.ThreadingHTTPServer((f"127.0.0.{number}", 8081), Server))
        server.has_slow_request, server.is_released = threading.Event(), threading.Event()
        threading.Thread(target=server.serve_forever).start()
        self.cleanup.callback(server.shutdown)
        self.cleanup.callback(server.is_released.set)
        return server

    def restart(self, member, number, *variations):
        member.send(signal.SIGTERM)
        self.assertEqual(member.status(), 0, member.text())
        return self.start(number, *variations).expect("is ready")

    def test_run_returns_only_after_the_last_response_of_the_router(self):
        pool = self.cleanup.enter_context(concurrent.futures.ThreadPoolExecutor())
        server = self.start_server(1)
        member = self.start(1, "router").expect("is ready")
        response = pool.submit(get, 1, "/slow")
        self.assertTrue(server.has_slow_request.wait(PATIENCE))
        member.send(signal.SIGTERM)
        member.expect("end event")
        time.sleep(0.5)
        self.assertNotIn("run() returned", member.text())
        server.is_released.set()
        self.assertEqual((response.result(), member.status()), (200, 0))

    def test_restarting_the_owners_of_keys_fails_no_routed_request(self):
        for number in 1, 2, 3:
            self.start_server(number)
        members = {number: self.start(number, "router").expect("is ready") for number in (1, 2, 3)}
        statuses = collections.Counter()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            restarts = [pool.submit(self.restart, members[number], number, "router") for number in (2, 3)]
            while not restarts[-1].done():
                statuses[get(1, "/", f"tenant-{statuses.total() % 50}")] += 1
                time.sleep(0.01)
        for restart in restarts:
            restart.result()
        self.assertEqual(set(statuses), {200}, statuses)

    def test_a_rolling_restart_keeps_every_entry_of_a_cache(self):
        reader = self.start(1, "cache", "reader").expect("is ready")
        members = {number: self.start(number, "cache").expect("is ready") for number in (2, 3)}
        loads = lambda: sum(len(re.findall("^loaded ", member.text(), re.MULTILINE)) for member in self.members)
        reader.expect("ring of 3").resume()
        reader.expect("finished reading 1")
        self.assertEqual(loads(), 100)
        for number in 2, 3:
            self.restart(members[number], number, "cache")
        reader.resume()
        reader.expect("finished reading 2")
        self.assertEqual(loads(), 100)


if __name__ == "__main__":
    isolate("unshare", needs_root=False)
    unittest.main()
