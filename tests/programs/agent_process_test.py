"""lifering-agent as its service manager and a script see it: agent_process_test.py AGENT [CASE...]

Responses and help texts are compared whole, so that no field is lost unnoticed.
"""
import fcntl
import json
import os
import pathlib
import re
import resource
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, PATIENCE, eventually, freeze

AGENT = sys.argv.pop(1)
OPTIONS = ["--name", "a", "--cluster", "c", "--bind", f"{HOST}:0", "--profile", "local", "--tolerated-outage", "600000"]
NO_SEED = f"{HOST}:1"


def run(*words, **options):
    return subprocess.run([AGENT, *words], input="quit\n", capture_output=True, text=True, timeout=PATIENCE, **options)


class Agent:
    """A running agent. `states` collects what it reports to its service manager."""

    def __init__(self, case, name, *options, prefix=(), **variables):
        self.stdout, self.stderr, notify_path = (case.directory / f"{name}.{kind}" for kind in ("out", "err", "notify"))
        self.manager, self.states = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM), []
        case.addCleanup(self.manager.close)
        self.manager.bind(str(notify_path))
        self.manager.setblocking(False)
        with open(self.stdout, "w") as stdout, open(self.stderr, "w") as stderr:
            self.process = subprocess.Popen([*prefix, AGENT, *OPTIONS, "--name", name, *options], stdin=subprocess.PIPE, stdout=stdout,
                                            stderr=stderr, text=True, env={**os.environ, "NOTIFY_SOCKET": str(notify_path), **variables})
        case.addCleanup(self.quit)
        self.ready = eventually(self.printed, self.stderr.read_text)[0]
        self.address = self.ready["address"]

    def quit(self):
        self.process.communicate("quit\n" if self.process.poll() is None else None, PATIENCE)

    def printed(self):
        return [json.loads(line) for line in self.stdout.read_text().split("\n")[:-1]]

    def responses(self):
        return [each for each in self.printed() if "event" not in each]

    def send_command(self, command):
        count = len(self.responses())
        print(command, file=self.process.stdin, flush=True)
        return eventually(lambda: self.responses()[count:])[0]

    def has_reported(self, state):
        try:
            while True:
                self.states += self.manager.recv(1000).decode().split("\n")
        except BlockingIOError:
            return state in self.states


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)

    def start_two(self):
        a = Agent(self, "a")
        b = Agent(self, "b", "--seeds", a.address)
        # They also agree on a ring without b, while that is joining.
        eventually(lambda: all(each.send_command("stats")["stats"]["ring_nodes"] == 2 for each in (a, b)))
        eventually(lambda: all(each.send_command("agreement")["agreement"]["agreeing"] == 1 for each in (a, b)))
        return a, b

    def new_key_file(self):
        path = self.directory / "key"
        path.touch(0o600)
        path.write_text(run("keygen").stdout)
        return path


class Commands(Case):
    def test_each_invalid_command_has_a_specific_error_message(self):
        agent = Agent(self, "a")
        owners = "owners: expected a key and a count (for example: owners some key 2), got "
        unknown = "; run 'lifering-agent --help' for a list of commands"
        for command, message in {
            "x" * 24: f'unknown command: "{"x" * 24}"' + unknown,
            "x" * 25: "unknown command: a string of 25 bytes" + unknown,
            "": "missing command" + unknown,
            "connectivity now": "connectivity does not accept arguments",
            "await-agreement": 'await-agreement: expected a timeout in milliseconds, got ""',
            "await-agreement 1x": 'await-agreement: expected a timeout in milliseconds, got "1x"',
            "owners 2": owners + '"2"',
            "owners k 2x": owners + '"k 2x"',
            "set-weight x": 'set-weight: expected 0 or a number from 0.01 to 1000000 with at most three decimal places, got "x"',
            "health x": 'health: expected good or bad, got "x"',
            "key": "key: expected add, use or remove",
            "key " + "x" * 16: f'key: expected add, use or remove, got "{"x" * 16}"',
            "key " + "x" * 17: "key: expected add, use or remove",
            "key add": "key add: expected an encryption key or the path of a key file",
            "key add x": "invalid encryption key: expected 64 hexadecimal digits, 44 base64 characters, or the path of an existing file",
            "key use " + "0" * 17: "invalid key ID: expected 16 hexadecimal digits; use the keys command to list IDs",
            "x" * (2 << 20): "the command line is too long",
        }.items():
            self.assertEqual(agent.send_command(command), {"error": message})
        self.assertEqual(agent.send_command("key add " + "0" * 64), {"ok": True})
        self.assertNotIn("existing file", agent.send_command("key add " + "0" * 64)["error"])
        self.assertIn("nobody", agent.send_command("suspect nobody")["error"])

    def test_responses_and_events_have_all_their_fields(self):
        a, b = self.start_two()
        self.assertEqual({**a.ready, "t": 0}, dict(event="ready", t=0, name="a", address=a.address, bind=a.address, pid=a.process.pid))
        fingerprint = a.send_command("fingerprint")["fingerprint"]
        self.assertEqual(list(a.send_command("@7 fingerprint").items()), [("id", "7"), ("fingerprint", fingerprint)])
        self.assertEqual(a.send_command(f"await-agreement {PATIENCE * 1000}"), dict(agreed=True, lagging=[]))
        self.assertEqual(a.send_command("keys"), dict(keys=[], encryption="off"))
        self.assertEqual(a.send_command("suspect b"), dict(ok=True))

        peer = eventually(lambda: None not in (peer := a.send_command("agreement")["agreement"]["peers"][0]).values() and peer)
        self.assertEqual({**peer, "heard_ms": 0, "round_trip_us": 0},
                         dict(name="b", heard_ms=0, round_trip_us=0, fingerprint=fingerprint, agrees=True))
        # On a busy machine, "b" may be suspected for a moment.
        stats = eventually(lambda: (now := a.send_command("stats")["stats"])["members_alive"] == 2 and now)
        self.assertEqual((stats["ring_fingerprint"], stats["members_alive"], stats["connectivity_joined"]), (fingerprint, 2, 1))
        self.assertEqual([name for name in stats if name.endswith("_seconds") or name.startswith("build_info")], [])
        eventually(lambda: a.send_command("stats")["stats"]["round_trip_microseconds"] > 0)

        self.assertEqual(b.send_command("send-reliably a"), dict(ok=True))
        message = eventually(lambda: [each for each in a.printed() if each.get("event") == "message"])[0]
        self.assertEqual({**message, "t": 0}, {"event": "message", "t": 0, "from": "b", "kind": "reliable", "text": ""})
        b.send_command("set-service 10.0.0.9:80")
        eventually(lambda: a.send_command("members")["members"][1]["service"] == "10.0.0.9:80")
        self.assertEqual(b.send_command("@bye leave"), dict(id="bye", left=True, acknowledged=1))

    def test_the_agent_reflects_drain_metadata_and_encryption_commands_in_later_responses(self):
        a, b = self.start_two()
        self.assertEqual(sorted(a.send_command("owners some key 9")["owners"]), ["a", "b"])
        self.assertEqual([a.send_command("health good"), a.send_command("drain")], [dict(ok=True)] * 2)
        self.assertEqual(a.send_command("owner some key"), dict(key="some key", owner="b"))
        self.assertEqual(a.send_command("owners some key 2"), dict(key="some key", owners=["b"]))
        self.assertEqual([a.send_command(command) for command in ("uncordon", "set-meta new", "broadcast hello")], [dict(ok=True)] * 3)
        eventually(lambda: any(each.get("text") == "hello" for each in b.printed()))
        self.assertEqual([a.send_command("members")["members"][0][field] for field in ("phase", "meta")], ["serving", "new"])
        b.send_command("leave")
        eventually(lambda: [each["name"] for each in a.send_command("tombstones")["tombstones"]] == ["b"])
        self.assertIn("nobody", a.send_command("force-leave nobody")["error"])

        for command in f"key add {self.new_key_file()}", "key add " + "0" * 64, "encryption accept":
            self.assertEqual(a.send_command(command), dict(ok=True))
        first, second = a.send_command("keys")["keys"]
        self.assertEqual([a.send_command(f"key use {second}"), a.send_command(f"key remove {first}")], [dict(ok=True)] * 2)
        self.assertEqual(a.send_command("keys"), dict(keys=[second], encryption="accept"))
        self.assertEqual(a.send_command("encryption on"), dict(error='encryption: expected off, accept or require, got "on"'))

    def test_an_unresponsive_member_is_reported_as_lagging(self):
        a, b = self.start_two()
        freeze(b.process, True)
        self.addCleanup(freeze, b.process, False)
        a.send_command("set-weight 2")
        self.assertEqual(a.send_command("await-agreement 10"), dict(agreed=False, lagging=["b"]))
        response = a.send_command("leave")
        self.assertEqual((response["acknowledged"], response["lagging"], "error" in response), (0, ["b"], True))


class Service(Case):
    def test_a_start_completes_when_the_member_has_joined_serves_alone_or_waits_for_peers(self):
        first = Agent(self, "first")
        for agent in (first, Agent(self, "joiner", "--seeds", first.address), Agent(self, "waiting", "--seeds", NO_SEED),
                      Agent(self, "own-seed", "--bind", f"{HOST}:7946", "--seeds", f"{HOST}:7946"),
                      Agent(self, "below-quorum", "--quorum", "2"), Agent(self, "both", "--quorum", "2", "--seeds", NO_SEED)):
            eventually(lambda: agent.has_reported("READY=1"), agent.stderr.read_text)
        eventually(lambda: first.has_reported("STATUS=joined"))

    def test_a_start_does_not_complete_if_the_seeds_are_of_another_cluster(self):
        foreign = Agent(self, "foreign", "--cluster", "other", "--seeds", Agent(self, "seed").address)
        eventually(lambda: "waiting to start a cluster" in foreign.stderr.read_text(), foreign.stderr.read_text)
        foreign.quit()
        self.assertFalse(foreign.has_reported("READY=1"))

    def test_a_late_join_is_logged_once_and_a_member_that_never_joined_claims_no_leave(self):
        never, late = (Agent(self, name, "--log", "info", "--seeds", seed) for name, seed in (("never", NO_SEED), ("late", f"{HOST}:7945")))
        for agent in never, late:
            eventually(lambda: "No seed has responded" in agent.stderr.read_text())
        Agent(self, "seed", "--bind", f"{HOST}:7945")
        eventually(lambda: "Joined the cluster" in late.stderr.read_text(), late.stderr.read_text)
        for agent in never, late:
            agent.process.terminate()
            agent.process.wait(PATIENCE)
        counts = lambda agent: [agent.stderr.read_text().count(part) for part in ("Joined the", "Left the", "Stopped before joining")]
        self.assertEqual([counts(never), counts(late)], [[0, 0, 1], [1, 1, 0]])

    def test_the_agent_notifies_the_systemd_watchdog_only_if_it_is_enabled_for_this_process(self):
        other = Agent(self, "other", WATCHDOG_USEC="40000", WATCHDOG_PID="1")
        unwatched = Agent(self, "unwatched")
        watched = Agent(self, "watched", WATCHDOG_USEC="40000", prefix=["sh", "-c", 'WATCHDOG_PID=$$ exec "$@"', "sh"])
        eventually(lambda: watched.has_reported("WATCHDOG=1") and watched.states.count("WATCHDOG=1") > 3)
        self.assertFalse(other.has_reported("WATCHDOG=1") or unwatched.has_reported("WATCHDOG=1"))

    def test_sighup_reloads_the_key_file_and_sigterm_leaves_the_cluster(self):
        key_file = self.new_key_file()
        agent = Agent(self, "a", "--key-file", key_file, "--log", "info")
        before = agent.send_command("keys")["keys"]
        self.new_key_file()
        agent.process.send_signal(signal.SIGHUP)
        eventually(lambda: "Reloaded the encryption keys" in agent.stderr.read_text())
        after = agent.send_command("keys")["keys"]
        self.assertNotEqual(after, before)
        self.assertIn(f'Reloaded the encryption keys: ["{after[0]}"]', agent.stderr.read_text())
        key_file.write_text("broken")
        agent.process.send_signal(signal.SIGHUP)
        eventually(lambda: "Failed to reload the encryption keys" in agent.stderr.read_text())
        self.assertEqual(agent.send_command("keys")["keys"], after)

        agent.process.terminate()
        self.assertEqual(agent.process.wait(PATIENCE), 0)
        self.assertTrue(agent.has_reported("STOPPING=1"))
        self.assertEqual(agent.responses()[-1], dict(left=True, acknowledged=0))

    def test_a_member_with_a_duplicate_name_waits_until_the_name_is_available(self):
        first = Agent(self, "first")
        second = Agent(self, "second", "--name", "first", "--seeds", first.address, "--quorum", "1")
        eventually(lambda: f"Name conflict: the process at {first.address}" in second.stderr.read_text())
        eventually(lambda: second.send_command("members")["members"] == [])
        first.process.kill()
        first.process.wait()
        eventually(lambda: second.send_command("owner key").get("owner") == "first")
        eventually(lambda: second.has_reported("READY=1"))
        self.assertNotIn("failed", [each.get("event") for each in second.printed()])

    def test_a_missing_key_file_exits_with_75_and_is_reported_in_the_log_format(self):
        ended = run(*OPTIONS, "--key-file", "/nonexistent", "--log-format", "json")
        self.assertEqual((ended.returncode, json.loads(ended.stderr)["level"]), (75, "error"))

    def test_the_file_descriptor_limit_is_raised_at_startup(self):
        agent = Agent(self, "a", prefix=["sh", "-c", 'ulimit -Sn 100 && exec "$@"', "sh"])
        soft, hard = resource.prlimit(agent.process.pid, resource.RLIMIT_NOFILE)
        self.assertEqual(soft, hard)

    def test_a_closed_stdin_or_stderr_is_replaced_by_dev_null(self):
        agent = Agent(self, "a", prefix=["sh", "-c", 'exec "$@" <&- 2>&-', "sh"])
        targets = [os.readlink(f"/proc/{agent.process.pid}/fd/{number}") for number in (0, 2)]
        agent.process.terminate()
        self.assertEqual((targets, agent.process.wait(PATIENCE)), (["/dev/null"] * 2, 0))

    def test_a_background_job_survives_input_on_its_terminal_and_reads_commands_after_fg(self):
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, b"connectivity\n")
        # The shell runs `fg` when it gets a line on its original stdin.
        script = f'exec 3<&0 <>{os.ttyname(terminal)} 2>&0; set -m; "$@" & read <&3; fg >/dev/null'
        a = Agent(self, "a", prefix=["setsid", "bash", "-c", script, "bash"])
        self.addCleanup(os.write, keyboard, b"quit\n")
        b = Agent(self, "b", "--seeds", a.address)
        eventually(lambda: b.send_command("agreement")["agreement"]["agreeing"] == 1)
        self.assertEqual(a.responses(), [])
        self.assertIn("connectivity", a.send_command("fg"))

    def test_a_closed_pipe_on_stdout_does_not_kill_the_agent(self):
        reader, writer = os.pipe()
        os.close(reader)
        ended = subprocess.run([AGENT, *OPTIONS], input="members\nquit\n", stdout=writer, stderr=subprocess.PIPE, text=True, timeout=PATIENCE)
        os.close(writer)
        self.assertEqual((ended.returncode, ended.stderr.count("dropping output lines")), (0, 1))

    def test_a_reader_of_stdout_that_has_stalled_does_not_delay_the_leave(self):
        reader, writer = os.pipe()
        self.addCleanup(os.close, reader)
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 1)))  # This fills the pipe.
        log = self.directory / "log"
        with open(log, "w") as stderr:
            process = subprocess.Popen([AGENT, *OPTIONS], stdin=subprocess.DEVNULL, stdout=writer, stderr=stderr)
        os.close(writer)
        self.addCleanup(process.kill)
        eventually(log.read_text)  # The agent logs only after it has begun to handle signals.
        process.terminate()
        self.assertEqual(process.wait(PATIENCE), 0)

    def test_only_a_later_sigint_ends_a_leave_that_waits_for_a_frozen_peer(self):
        peer = Agent(self, "peer")
        for name, second_signal, status in ("a", signal.SIGTERM, 0), ("b", signal.SIGINT, 128 + signal.SIGINT):
            agent = Agent(self, name, "--seeds", peer.address)
            eventually(lambda: agent.send_command("agreement")["agreement"]["agreeing"] >= 1)
            freeze(peer.process, True)
            agent.process.terminate()
            eventually(lambda: agent.has_reported("STOPPING=1"))
            time.sleep(1.1)
            agent.process.send_signal(second_signal)
            ended = agent.process.wait(PATIENCE)
            freeze(peer.process, False)
            self.assertEqual(ended, status)


class Flags(Case):
    def test_help_has_two_columns_of_at_most_100_characters(self):
        text = run("--help").stdout
        self.assertEqual([run(*words).stdout for words in (["-h"], ["keygen", "--help"], ["--name", "a", "--help"])], [text] * 3)
        flags = text[text.index("\n  --") + 1:text.index("  --help, --version")]
        for line in flags.splitlines():
            self.assertRegex(line, r"^(  --[a-z-]+( \S+)?|(  --.{17}| {21}) \S.{0,77})$")
        self.assertIn("\n  --quit-on-eof       exit when stdin is closed\n", flags)
        helps = dict(re.findall(r"--([a-z-]+)(.*?)(?=\n  --)", "\n" + flags, re.S))
        self.assertEqual([" ".join(helps[name].split()).endswith("; may be repeated") for name in ("seeds", "zone")], [True, False])
        self.assertNotRegex(flags, r"(?m)^  --\S+( \S+)?\n  --", "a flag without a help text is listed")

    def test_keygen_prints_one_new_key(self):
        first, second = run("keygen"), run("keygen")
        self.assertRegex(first.stdout, r"\A[A-Za-z0-9+/]{43}=\n\Z")
        self.assertEqual((first.returncode, first.stdout == second.stdout), (0, False))

    def test_invalid_arguments_are_rejected_and_printed_with_control_characters_escaped(self):
        unknown = "; run 'lifering-agent --help' for usage"
        for words, message in (
            (["keygen", "x"], "keygen does not accept arguments"),
            ([*OPTIONS, "-h"], 'unknown option "-h"' + unknown),
            ([*OPTIONS, "--", "--help"], 'unknown option "--help"' + unknown),
            ([*OPTIONS, "--nonsense=secret"], 'unknown option "--nonsense"' + unknown),
            ([*OPTIONS, "\x1f \x7f~\x80\x9f\xa0\u20ac\\"], 'unknown option "\\x1f \\x7f~\\x80\\x9f\xa0\u20ac\\"' + unknown),
        ):
            ended = run(*words, encoding="utf-8")
            self.assertEqual((ended.returncode, ended.stderr), (2, f"lifering-agent: {message}\n"))

    def test_a_configuration_file_accepts_underscores_in_names_and_single_or_double_quotes(self):
        config = self.directory / "config"
        config.write_text("""not_ready = true\nmetadata = 'a "#" b'  # [::1]:1 needs no quotes here.\nservice = "[::1]:80"\n""")
        member = Agent(self, "a", "--config", config).send_command("members")["members"][0]
        self.assertEqual((member["phase"], member["meta"], member["service"]), ("joining", 'a "#" b', "[::1]:80"))


unittest.main(verbosity=2)
