"""The exact requests, output and exit codes of `lifering`, against a scripted member: commands_test.py LIFERING [CASE...]

cli_test.cpp runs the program against real members.
"""
import contextlib
import http.server
import json
import os
import pathlib
import shlex
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.parse

LIFERING = sys.argv.pop(1)
HANG_UP = None


class Handler(http.server.BaseHTTPRequestHandler):
    """Records the request, and sends the next of the server's `responses`, of which the last is repeated.

    A response is a body, or a pair of a status and a body, or HANG_UP. A body is bytes, or a value for JSON."""

    def do_GET(self):
        if self.path == "/ready":  # The command checks for a sign of life when a response takes long.
            self.wfile.write(b"HTTP/1.1 200 X\r\nContent-Length: 0\r\n\r\n")
            return
        self.server.requests.append(f"{self.command} {urllib.parse.unquote_plus(self.path)}".rstrip("?"))
        self.server.headers = self.headers
        responses = self.server.responses
        response = responses.pop(0) if len(responses) > 1 else responses[0]
        if response is HANG_UP:
            return
        status, body = response if isinstance(response, tuple) else (200, response)
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        with contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (status, len(body)) + body)

    do_POST = do_GET


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)
        self.at = str(self.directory / "a.sock")
        self.server = self.serve(socketserver.UnixStreamServer(self.at, Handler))

    def serve(self, server):
        server.requests, server.responses = [], [{}]
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server

    def run_lifering(self, line, *responses, stdout=subprocess.PIPE, **variables):
        """Returns the exit code, stdout, and stderr without the program's name."""
        self.server.requests, self.server.responses = [], list(responses) or [{}]
        ended = subprocess.run([LIFERING, *shlex.split(line)], stdout=stdout, stderr=subprocess.PIPE, encoding="utf-8",
                               env={**os.environ, "LIFERING_CONTROL": self.at, **variables}, cwd=self.directory, timeout=120)
        return ended.returncode, ended.stdout, ended.stderr.removeprefix("lifering: ").rstrip("\n")

    def check_output(self, line, responses, requests, lines, code=0):
        with self.subTest(line):
            self.assertEqual(self.run_lifering(line, *responses), (code, "".join(each + "\n" for each in lines), ""))
            self.assertEqual(self.server.requests, requests)

    def check_error(self, line, responses, code, message, **variables):
        with self.subTest(line, message=message):
            self.assertEqual(self.run_lifering(line, *responses, **variables), (code, "", message))


def member(name, phase="serving", epoch=1, weight=1, address="10.0.0.1:7946"):
    return {"name": name, "phase": phase, "epoch": epoch, "weight": weight, "address": address}


def status(*members, problems=(), **fields):
    return {"self": "a", "members": members, "problems": problems, "well": not problems, "changing": False,
            "differing": [], "unresponsive": [], "rebalancing": [], **fields}


class Changes(Case):
    def test_each_command_sends_its_request_and_prints_the_result(self):
        default = "timeout_ms=10000"
        pins_file = "The pin survives a restart of b only if that member uses --pins-file."
        for line, response, request, *lines in [
            ("drain", {"name": "a", "phase": "draining"}, "/drain?timeout_ms=60000&wait=0", "a is draining."),
            ("uncordon --wait --timeout 600s", {"name": "a", "phase": "serving"}, "/uncordon?timeout_ms=600000&wait=1",
             "a is serving. All members have updated their hash ring."),
            ("drain b", {}, "/phase?name=b&phase=draining", "Sent the drain request to b."),
            ("uncordon b", {}, "/phase?name=b&phase=serving", "Sent the uncordon request to b."),
            ("pin k b", {"owner": "b"}, f"/pin?key=k&member=b&{default}",
             "k is pinned to b. The key is now owned by b.", pins_file),
            ("pin k b", {"owner": None}, f"/pin?key=k&member=b&{default}", "k is pinned to b. The key currently has no owner.",
             "The pin is in effect only when b is serving and has a nonzero weight.", pins_file),
            ("unpin k", {"owner": "a", "was_pinned": True}, f"/unpin?key=k&{default}",
             "k is no longer pinned. The key is now owned by a."),
            ("unpin k", {"owner": "a", "was_pinned": False}, f"/unpin?key=k&{default}",
             "k was not pinned. The key is now owned by a."),
            ("dedicate b", {}, f"/dedicate?member=b&off=0&{default}", "b now owns only the keys that are pinned to it."),
            ("dedicate b --off", {}, f"/dedicate?member=b&off=1&{default}", "b now owns its normal share of keys."),
            ("balancer pause", {"members": 2}, "/balancer/pause", "Paused load balancing on all 2 members that have it enabled."),
            ("balancer resume", {"members": 2}, "/balancer/resume", "Resumed load balancing on all 2 members that have it enabled."),
            ("join x y:1", {"members": 3}, f"/join?seed=x,y:1&{default}", "The member is in a cluster of 3 members."),
            ("join x", {"members": 1}, f"/join?seed=x&{default}", "The member did not join a cluster because the specified seed is its own address."),
            ("force-leave -- '-b &%41'", {}, "/force-leave?name=-b &%41", "-b &%41 is now marked as left."),
            ("log debug", {}, "/log?level=debug", "Log level set to debug."),
            ("keys rotate", {"members": 3, "key": "k2", "left": []}, "/keys/rotate",
             "Rotated the encryption key on all 3 members. Their key files now contain only the new key (ID k2)."),
            ("keys rotate --force", {"members": 2, "key": "k2", "left": ["c"]}, "/keys/rotate?force=true",
             "Rotated the encryption key on all 2 members. Their key files now contain only the new key (ID k2). "
             "Copy the new key file to the following absent members before they rejoin: c."),
        ]:
            self.check_output(line, [response], ["POST " + request], lines)
            self.check_output("--json " + line, [response], ["POST " + request], [json.dumps(response, separators=",:")])

    def test_a_leave_first_asks_for_a_warning_and_continues_if_the_member_rejects_that(self):
        dry_run, left = "POST /leave?dry_run=1", {"name": "a", "lagging": []}
        for first in {}, (400, {"error": "unknown parameter"}):
            self.check_output("leave", [first, left], [dry_run, "POST /leave?timeout_ms=25000"], ["a has left."])
        self.check_output("leave --json", [{}, left], [dry_run, "POST /leave?timeout_ms=25000"], ['{"name":"a","lagging":[]}'])
        self.check_output("leave --timeout 0.0005", [{}, {**left, "lagging": ["b", "c"]}], [dry_run, "POST /leave?timeout_ms=1"],
                          ["a has left. The following members did not confirm its removal from the hash ring: b, c."])
        self.assertEqual(self.run_lifering("leave", {"warning": "x"}, (409, {"error": "y"})), (1, "", "warning: x\nlifering: y"))

    def test_a_drain_prints_the_warning_of_the_member_on_stderr(self):
        for line in ("drain", "drain b", "drain --json"):
            code, _, message = self.run_lifering(line, {"warning": "no owner"})
            self.assertEqual((code, message), (0, "warning: no owner"))

    def test_a_drain_of_another_member_waits_only_for_that_member(self):
        drained = member("b", "draining")
        others_are_unhealthy = status(drained, problems=["c is sick"], unresponsive=["c"], rebalancing=["c"])
        self.check_output("drain b --wait --timeout 600", [{}, status(member("b")), others_are_unhealthy, {"phase": "draining"}],
                          ["POST /phase?name=b&phase=draining", "GET /status", "GET /status", "GET /confirmed?name=b&timeout_ms=10000"],
                          ["b is draining. All members have updated their hash ring."])
        for reason, *responses in [("b is gone", status(member("a"), member("c"))),
                                 ("b is serving", status(member("b"))),
                                 ("x; y", status(drained, problems=["x", "y"], unresponsive=["b"])),
                                 ("x", status(drained, problems=["x"], rebalancing=["b"])),
                                 ("b is joining", status(drained), {"phase": "joining"}),
                                 ("not yet", status(drained), (503, {"error": "not yet"}))]:
            self.check_error("drain b --wait --timeout 0.001", [{}, *responses * 2], 75,
                             "timed out waiting for b to complete the request: " + reason)

    def test_an_uncordon_below_the_quorum_does_not_invite_the_retry_that_would_override_it(self):
        self.check_error("uncordon b --wait --timeout 0.001", [{}, *[status(member("b", "draining"), below_quorum=["b"])] * 2], 1,
                         "b is uncordoned, but below its quorum; start more members, or uncordon it again to serve without them")


class Views(Case):
    def test_members_are_listed_in_a_table_that_omits_empty_columns(self):
        def row(name, state="alive", **fields):
            return {"name": name, "state": state, "phase": "serving", "address": "h:1", "zone": "", "service": "",
                    "since": None, "rtt": None, "ring": None, "version": "1", **fields}
        view = {"self": "a", "now": 100, "members": [row("a", since=95), row("bøøøø", zone="z\n", rtt=1500, ring="same"),
                                                     row("c", "failed"), row("d", "left")]}
        self.check_output("members --all", [view, {"shares": {"a": [0.25, 0], "bøøøø": [0.75, 0]}}], ["GET /members?all=1", "GET /ring"], [
            "NAME   STATE   PHASE    KEYS   ADDRESS  ZONE   SINCE  RTT    RING  VERSION",
            "a      alive   serving  25.0%  h:1      -      5s     -      self  1",
            "bøøøø  alive   serving  75.0%  h:1      z\\x0a  -      1.5ms  same  1",
            "c      failed  -        0.0%   h:1      -      -      -      -     1",
            "d      left    -        0.0%   h:1      -      -      -      -     1"])

    def test_held_shows_a_key_age_in_the_next_larger_unit_from_2_minutes_2_hours_and_2_days(self):
        ages = {-1: "0s", 119: "119s", 120: "2m", 7199: "120m", 7200: "2h", 172799: "48h", 172800: "2d"}
        keys = [{"key": "k", "stage": "active", "age": age, "guards": 2, "stuck": False} for age in ages]
        self.check_output("held --all", [{"groups": [{"name": "g", "total": 7, "keys": keys}]}], ["GET /held?limit=1000000"],
                          ["KEY  GROUP  STAGE   AGE   GUARDS", *(f"k    g      active  {text:4}  2" for text in ages.values())])
        groups = [{"name": "g", "total": 3, "keys": [{**keys[0], "stuck": True}]}, {"name": "h", "total": 1, "keys": []}]
        self.check_output("held", [{"groups": groups}], ["GET /held?limit=100"],
                          ["KEY  GROUP  STAGE          AGE  GUARDS", "k    g      active, stuck  0s   2", "Keys not shown: 3. Use --all to list them."])
        self.check_output("held", [{"groups": []}], ["GET /held?limit=100"], ["This member holds no keys."])

    def test_pins_are_listed_with_a_note_if_one_has_no_effect(self):
        pin = {"key": "k", "member": "a", "segment": 7, "owner": "a"}
        table = ["KEY  MEMBER  SEGMENT  OWNER", "k    a       7        a"]
        self.check_output("pins", [{"pins": [], "dedicated": ["a", "b"]}], ["GET /pins"], ["No keys are pinned.", "Dedicated members: a, b"])
        self.check_output("pins", [{"pins": [pin], "dedicated": []}], ["GET /pins"], table)
        self.check_output("pins", [{"pins": [pin, {**pin, "owner": None}], "dedicated": []}], ["GET /pins"], [
            *table, "k    a       7        -", "Pins with different values in the MEMBER and OWNER columns are not in effect. This happens when the pinned member cannot currently own keys, or when another pin takes precedence."])

    def test_read_only_commands_print_the_result_and_report_health_in_their_exit_code(self):
        healthy = {"summary": "Healthy.", "suspect": None, "well": True, "services": []}
        unhealthy = {"summary": "Unhealthy.", "suspect": "-b", "well": False, "services": [{"name": "a", "report": "2 keys"}]}
        key = {"name": "a", "encryption": "require", "keys": ["k1", "k2", "k3"], "problem": ""}
        findings = [{"explanation": "One."}, {"explanation": "Two."}]
        for line, response, request, code, *lines in [
            ("status", healthy, "/status", 0, "Healthy."),
            ("status", unhealthy, "/status", 75, "Unhealthy. For details, run: lifering why -- -b", "NAME  COMPONENTS", "a     2 keys"),
            ("why b", {"well": True, "findings": findings[:1]}, "/why?target=b", 0, "One."),
            ("why b", {"well": False, "findings": findings}, "/why?target=b", 1, "One.", "Two."),
            ("owner k --ring db", {"owner": "b"}, "/owner?key=k&ring=db", 0, "b"),
            ("keys", {"members": [key]}, "/keys", 0, "NAME  ENCRYPTION  PRIMARY KEY  OTHER KEYS", "a     require     k1           k2, k3"),
            ("keys list", {"members": [{**key, "keys": [], "problem": "failed"}, {**key, "keys": []}]}, "/keys", 75,
             "NAME  ENCRYPTION  PROBLEM", "a     require     failed", "a     require     -"),
        ]:
            self.check_output(line, [response], ["GET " + request], lines, code)
            self.check_output(line + " --json", [response], ["GET " + request], [json.dumps(response, separators=",:")], code)
        for line, request in {"members": "/members?all=0", "held": "/held?limit=100", "pins": "/pins"}.items():
            self.check_output(line + " --json", [{"any": 1}], ["GET " + request], ['{"any":1}'])
        self.check_error("owner k", [{"owner": None}], 75, "no member currently owns keys in the target member's ring; run lifering status for the cause")

    def test_watch_prints_a_line_for_each_event_until_the_member_stops(self):
        b = {"name": "b", "address": "h:1", "weight": 2}
        events = {"ring         ab, 25.0% of the keys moved": {"event": "ring", "fingerprint": "ab", "moved": 0.25},
                  "joined       b at h:1": {"event": "joined", "member": b},
                  'updated      b at h:1, weight 2, claims "changed"':
                      {"event": "updated", "member": b, "changed": ["weight", "claims"]},
                  "connectivity alone": {"event": "connectivity", "connectivity": "alone"},
                  "end          left": {"event": "end", "cause": "left"},
                  "readiness    draining": {"event": "readiness", "reason": "draining"},
                  "readiness    ready": {"event": "readiness"}}
        stream = "retry: 1000\n\n" + "".join(f"data: {json.dumps({'t': 61.5, **each})}\n\n:\n\n" for each in events.values())
        self.assertEqual(self.run_lifering("watch", stream.encode()),
                         (75, "".join(f"1970-01-01T00:01:01Z  {line}\n" for line in events), f"the member at {self.at} has stopped"))
        self.assertEqual(self.server.requests, ["GET /events?last=0"])
        with open("/dev/full", "w") as full:
            for line, response in {"watch": stream.encode(), "log off": {}}.items():
                self.assertEqual(self.run_lifering(line, response, stdout=full), (1, None, "failed to write to stdout"))


class Errors(Case):
    def test_a_usage_error_is_explained_and_sends_no_request(self):
        for line, message in {
            "": "missing command; run 'lifering --help' for a list of commands",
            "stop": "unknown command \"stop\"; run 'lifering --help' for a list of commands",
            "--all ring": "the ring command must come before all options",
            "pin k": "missing argument; usage: lifering pin KEY MEMBER",
            "status b": 'unexpected argument "b"; usage: lifering status',
            "status --all": 'unknown option "--all"; usage: lifering status',
            "drain --ring db": 'unknown option "--ring NAME"; usage: lifering drain [NAME] [--wait]',
            "owner ''": "the key must not be empty",
            "keys secret": "invalid keys action: expected list or rotate",
            "balancer stop": 'invalid balancer action "stop": expected pause or resume',
            "rolling b": "missing restart command; for example: lifering rolling -- ssh {host} systemctl restart lifering",
            "status --control-token-file none": '--control-token-file: the file "none" cannot be read: No such file or directory',
            **{f"status --timeout {text}": f'invalid value "{text}" for --timeout: expected seconds from 0 to 600, or such a duration with the unit ms, s, m, h or d'
               for text in ("600.1", "11m", "1x")},
            "status --timeout 0": 'invalid value "0" for --timeout: expected more than 0 seconds',
            **{f"status --at {text}": f'invalid control address "{text}": expected HOST:PORT, https://HOST[:PORT] or a Unix socket path' for text in ("h", "h:0", "h:x", ":1", "a@h:1", "[127.0.0.1]:1", "ftp://h:1")},
        }.items():
            self.check_error(line, [], 2, message)
            self.assertEqual(self.server.requests, [])

    def test_an_unparsable_response_is_reported_with_the_client_and_member_versions(self):
        ours = self.run_lifering("--version")[1].split()[1]
        members = {"self": "b", "members": [{"name": "a", "version": "0.1.0"}, {"name": "b", "version": "0.9.0"}]}
        for line in ("status", "why a", "keys list", "owner k", "held", "pins", "members", "rolling a -- true"):
            for responses, theirs in (([{}], "unknown"), ([members], "0.9.0")):
                with self.subTest(line, theirs=theirs):
                    code, _, message = self.run_lifering(line, *responses)
                    self.assertEqual(code, 1)
                    self.assertNotIn("json.exception", message)
                    self.assertIn(f"The client version is {ours}, but the member's version is {theirs}; use the lifering command", message)

    def test_help_lists_the_commands_and_each_spelling_of_help_prints_the_same_text(self):
        code, text, _ = self.run_lifering("--help")
        for substring in ["Usage: lifering COMMAND", f"\n  {'members [--all]':34}List the cluster members.\n", "\n  ring owner|report|diff ..."]:
            self.assertIn(substring, text)
        for line in ("-h", "help"):
            self.assertEqual(self.run_lifering(line), (0, text, ""))
        code, text, _ = self.run_lifering("--json force-leave --help")
        self.assertRegex(text, r"(?s)^Usage: lifering force-leave NAME\n\n\w[^=]*\nExample: lifering force-leave [^=]*\nExit codes: 0 .* global options.\n$")
        self.assertIn("--from", self.run_lifering("ring --help")[1])
        self.assertEqual(self.run_lifering("log off", LIFERING_ALL="true", LIFERING_RING="db")[0], 0)

    def test_each_failure_of_a_request_has_its_exit_code_and_message(self):
        def nested(depth):
            return b'{"a":' + b"[" * depth + b"]" * depth + b"}"
        hint = "; specify the token with --control-token-file or LIFERING_CONTROL_TOKEN"
        for response, code, message in [
            ((400, {"error": "wrong\x1b"}), 2, "wrong\\x1b"),
            ((503, {"error": "later"}), 75, "later"),
            ((500, {}), 1, "status 500"),
            ((401, b""), 1, f"{self.at} requires a bearer token{hint}"),
            (b"<html>", 1, f"unexpected response from {self.at}: expected a JSON object; check that this is a member's control address"),
            (nested(17), 1, f"the response from {self.at} is nested too deeply"),
            (b"{}".ljust((64 << 20) + 1), 1, f"the response from {self.at} is too large"),
            (HANG_UP, 75, f"no response from {self.at}: the request timed out or the connection was closed"),
        ]:
            self.check_error("log off", [response], code, message)
        self.assertEqual(self.run_lifering("log off", nested(16))[0], 0)
        self.check_error("log off --at none.sock", [], 75, "failed to connect to none.sock; is the member running?")
        self.check_error("log off", [(401, b"")], 1, f"{self.at} rejected the bearer token{hint}", LIFERING_CONTROL_TOKEN="t")
        self.check_error("log off", [(409, {"error": "ken, ken"})], 1, "[token], [token]", LIFERING_CONTROL_TOKEN="ken")
        self.assertEqual(self.run_lifering("log off --json", (503, {"lagging": ["b"], "error": "later"})),
                         (75, '{"lagging":["b"],"error":"later"}\n', "later"))

    def test_a_missing_response_field_or_a_closed_pipe_is_an_error_and_not_a_crash(self):
        code, _, message = self.run_lifering("leave")
        self.assertEqual((code, "lagging" in message), (1, True))
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        self.assertEqual(self.run_lifering("log off", stdout=writer), (1, None, "failed to write to stdout"))

    @unittest.skipIf(os.path.exists("/run/lifering"), "real members may run here")
    def test_without_an_address_the_only_live_control_socket_is_used(self):
        sockets = self.directory / "lifering"
        variables = {"LIFERING_CONTROL": "", "XDG_RUNTIME_DIR": str(self.directory)}
        sockets.mkdir()
        (sockets / "file").touch()
        self.check_error("log off", [], 75, f"no control socket found in {', '.join(sorted(['/run/lifering', str(sockets)]))}; "
                         "specify the member's control address with --at or LIFERING_CONTROL", **variables)
        with socket.socket(socket.AF_UNIX) as crashed:
            crashed.bind(str(sockets / "crashed"))
        self.check_error("log off", [], 75, f"failed to connect to {sockets}/crashed; is the member running?", **variables)
        self.serve(socketserver.UnixStreamServer(str(sockets / "a"), Handler))
        self.assertEqual(self.run_lifering("log off", **variables), (0, "Log level set to off.\n", ""))
        self.serve(socketserver.UnixStreamServer(str(sockets / "b"), Handler))
        self.check_error("log off", [], 2, f"found multiple control sockets; select one with --at: {sockets}/a, {sockets}/b", **variables)

    def test_the_address_and_the_bearer_token_come_from_a_flag_or_else_from_the_environment(self):
        (self.directory / "token").write_text("of-file\n")
        for line, variables, sent in [("", {}, None), ("", {"LIFERING_CONTROL_TOKEN": "of-variable"}, "Bearer of-variable"),
                                      ("--control-token-file token", {"LIFERING_CONTROL_TOKEN": "of-variable"}, "Bearer of-file")]:
            self.run_lifering("log off " + line, **variables)
            self.assertEqual((self.server.headers["Authorization"], self.server.headers["Host"]), (sent, "localhost"))
        by_tcp = self.serve(socketserver.TCPServer(("127.0.0.1", 0), Handler))
        port = by_tcp.server_address[1]
        for address, host in {f"localhost:{port}": f"localhost:{port}", f"http://127.0.0.1:{port}/": f"127.0.0.1:{port}"}.items():
            self.assertEqual(self.run_lifering(f"log off --at {address}")[0], 0)
            self.assertEqual(by_tcp.headers["Host"], host)


class Timeouts(Case):
    def test_by_default_status_waits_longer_than_a_member_on_a_wan_waits_for_a_peer(self):
        class SlowHandler(Handler):
            def do_GET(self):
                time.sleep(16)
                super().do_GET()

        self.server.RequestHandlerClass = SlowHandler
        self.check_output("status", [{"summary": "Blocked.", "suspect": None, "well": False}], ["GET /status"], ["Blocked."], 75)

    def test_a_request_to_an_unresponsive_member_times_out(self):
        with socket.socket(socket.AF_UNIX) as unresponsive:
            unresponsive.bind(str(self.directory / "silent.sock"))
            unresponsive.listen()
            self.check_error("status --at silent.sock --timeout 0.001", [], 75, "no response from silent.sock: the request timed out or the connection was closed")


A, B, OBSERVER = member("a"), member("b", address="[::2]:7946"), member("o", "draining", weight=0)
DRAINED_B, NEW_B = {**B, "phase": "draining"}, {**B, "epoch": 2}
BELOW_QUORUM = "restarting {} takes other members below their quorum, so that they stop serving"
# The responses until `rolling b` runs its command: the first status, the drain, the next status, and the confirmation.
UNTIL_DRAINED = [status(A, B), {}, status(A, DRAINED_B), {"phase": "draining"}]


class Rolling(Case):
    def test_members_are_drained_and_restarted_one_by_one_and_the_target_member_comes_last(self):
        ended = self.run_lifering(
            "rolling -- sh -c 'echo {name}{name} {host} $LIFERING_MEMBER $LIFERING_MEMBER_HOST'",
            status(A, B, OBSERVER), {}, status(A, DRAINED_B, {**OBSERVER, "epoch": 2}), {"phase": "draining"}, status(A, NEW_B),
            {}, status({**A, "phase": "draining"}, NEW_B), {"phase": "draining"}, HANG_UP, status({**A, "epoch": 2}, NEW_B, member("c")))
        self.assertEqual(ended, (0, "b: drained\nb: restarted\na: drained\na: restarted\nRestarted 2 of 3 members; the cluster is healthy.\n",
                                 "bb ::2 b ::2\naa 10.0.0.1 a 10.0.0.1"))
        steps = [[f"POST /phase?name={name}&phase=draining", "GET /status", f"GET /confirmed?name={name}&timeout_ms=10000", "GET /status"]
                 for name in "ba"]
        self.assertEqual(self.server.requests, ["GET /status", *steps[0], *steps[1], "GET /status"])

    def test_a_rolling_restart_restarts_no_member_if_a_precondition_fails(self):
        nothing = "no members were restarted because "
        unsafe = '" cannot be safely substituted into a command; use a script that reads $LIFERING_MEMBER instead'
        for names, first, code, message in [
            ("", status(A, B, problems=["x", "y"], changing=True, differing=["b"]), 75, nothing + "the cluster is unhealthy: x; y"),
            ("", status(A, B, problems=["x"], differing=["b"]), 75, nothing + "the cluster is unhealthy: x"),
            ("", status(A, B, problems=["x"], changing=True), 75, nothing + "the cluster is unhealthy: x"),
            ("", status(A, DRAINED_B), 75, nothing + "b is draining; uncordon it, or specify the members to restart"),
            ("a z", status(A, B), 1, 'no active member is named "z"'),
            ("a", status(A, DRAINED_B, member("o", weight=0)), 1, nothing + "no other member can take over the keys of a"),
            ("", status(A, B, indispensable=["a"]), 1,
             nothing + BELOW_QUORUM.format("a") + "; add a member first, or accept the outage with --force"),
            ("", status(A, B, indispensable=["b"], lacking_room=["a"]), 1, nothing + "restarting b fills the handoff maps of other members, "
             "so that they reject new keys; add a member first, or accept the outage with --force"),
            ("", status(member("-x"), A), 1, '"-x' + unsafe),
            ("a 'b c'", status(A, member("b c")), 1, '"b c' + unsafe),
        ]:
            self.check_error(f"rolling {names} -- echo {{name}}", [first], code, message)
            self.assertEqual(self.server.requests, ["GET /status"])

    def test_the_next_step_waits_while_data_moves(self):
        responses = [*UNTIL_DRAINED, status(A, NEW_B, moving=["a"]), status(A, NEW_B)]
        self.assertEqual(self.run_lifering("rolling b -- true", *responses)[0], 0)
        self.assertEqual(self.server.requests[-2:], ["GET /status"] * 2)

    def test_an_indispensable_member_is_restarted_only_by_force(self):
        for options, needed, warning in ("", ["a"], ""), ("--force", ["a", "b"], "warning: " + BELOW_QUORUM.format("b")):
            responses = [status(A, B, indispensable=needed), *UNTIL_DRAINED[1:], status(A, NEW_B)]
            self.assertEqual(self.run_lifering(f"rolling b {options} -- true", *responses),
                             (0, "b: drained\nb: restarted\nRestarted 1 of 2 members; the cluster is healthy.\n", warning))

    def test_the_restart_stops_if_it_has_raised_the_quorum_so_that_the_next_member_is_indispensable(self):
        reason = BELOW_QUORUM.format("a") + " (--force would continue)"
        self.assertEqual(self.run_lifering("rolling -- true", *UNTIL_DRAINED, status(A, NEW_B, indispensable=["a"])),
                         (1, "b: drained\nb: restarted\n", f"rolling restart stopped at a: {reason}. Remaining members: a"))
        self.assertEqual(self.server.requests.count("POST /phase?name=a&phase=serving"), 0)

    def test_a_failed_drain_is_undone_unless_the_member_has_restarted_or_left(self):
        for reason, later, ending in [
            ("timed out waiting for the drain to complete (x)", status(A, DRAINED_B, problems=["x"]), ". The member was uncordoned"),
            ("timed out waiting for the drain to complete (b is serving)", status(A, B), ". The member was uncordoned"),
            ("timed out waiting for the drain to complete (a is draining)", status({**A, "phase": "draining"}, DRAINED_B), ". The member was uncordoned"),
            ("timed out waiting for the drain to complete (b has left and has not rejoined)", status(A), ". Run lifering why b for details"),
            ("timed out waiting for the drain to complete (b is serving)", status(A, NEW_B), ". Run lifering why b for details"),
            ("timed out waiting for the drain to complete (later)", (503, {"error": "later"}), ". Run lifering status for details"),
            ("timed out waiting for the drain to complete (x)",
             status(A, DRAINED_B, problems=["x"], services=[{"name": "b", "report": "cache: run lifering uncordon on this member"}]),
             ". The member stays drained; run lifering status for details"),
            ("a has restarted unexpectedly", status({**A, "epoch": 2}, B), ". The member was uncordoned"),
        ]:
            self.check_error("rolling --timeout 0.001 -- true", [status(A, B), {}, later], 1, f"rolling restart stopped at b: {reason}{ending}. Remaining members: b, a")
            self.assertEqual(self.server.requests[-1], "POST /phase?name=b&phase=serving" if "uncordoned" in ending else "GET /status")

    def test_an_unparsable_response_stops_the_restart_and_lists_the_remaining_members(self):
        for last, ending in ((status(A, DRAINED_B), "The member was uncordoned"), ({}, "The member may not have been uncordoned; check with lifering status")):
            code, _, message = self.run_lifering("rolling -- true", status(A, B), {}, {}, {}, last)
            self.assertEqual(code, 1)
            self.assertRegex(message, f"^rolling restart stopped at b: failed to parse the member's response .* the member's version is unknown; .*[.] {ending}. Remaining members: b, a$")

    def test_a_command_that_fails_stops_the_restart(self):
        for command, reason in {"-- ./none": "failed to run ./none: No such file or directory",
                                "-- sh -c 'exit 3'": "sh exited with status 3",
                                "-- sh -c 'kill -PIPE $$'": "sh was terminated by signal 13",
                                "--timeout 0.001 -- sleep 600": "the restart command did not exit within --timeout"}.items():
            self.assertEqual(self.run_lifering("rolling b " + command, *UNTIL_DRAINED, status(A, DRAINED_B)),
                             (1, "b: drained\n", f"rolling restart stopped at b: {reason}. The member was uncordoned. Remaining members: b"))
        was_drained = [status(A, DRAINED_B), *UNTIL_DRAINED[1:], status(A, DRAINED_B)]
        self.assertEqual(self.run_lifering("rolling b --json -- false", *was_drained)[1],
                         '{"name":"b","step":"drained"}\n{"remaining":["b"],"error":"rolling restart stopped at b: false exited with status 1. Remaining members: b"}\n')

    def test_a_rolling_restart_waits_until_the_restarted_member_is_serving_and_the_cluster_is_healthy(self):
        changing = status(A, NEW_B, problems=["views differ"], changing=True, differing=["a"])
        responses = [*UNTIL_DRAINED, status(A, B), status(A), status(A, {**NEW_B, "phase": "joining"}), status(A, NEW_B, problems=["x"]),
                   status(A, {**NEW_B, "state": "suspect"}), changing, {"phase": "joining"}, changing, {"phase": "serving"}]
        self.assertEqual(self.run_lifering("rolling b -- true", *responses), (0, "b: drained\nb: restarted\nRestarted 1 of 2 members.\n", ""))
        self.assertEqual(len(self.server.requests), len(responses))

    def test_the_restart_stops_if_a_named_observer_has_left_in_the_meantime(self):
        responses = [status(A, B, OBSERVER), *UNTIL_DRAINED[1:], status(A, NEW_B)]
        self.assertEqual(self.run_lifering("rolling b o -- true", *responses), (1, "b: drained\nb: restarted\n", "rolling restart stopped at o: the member is no longer in the cluster. Remaining members: o"))


if __name__ == "__main__":
    unittest.main()
