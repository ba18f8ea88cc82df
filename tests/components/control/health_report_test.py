"""All views of the cluster's health agree, and every route responds, on real agents: health_report_test.py AGENT [LIFERING] [CASE...]

The class Commands needs the program LIFERING. Agents leave gracefully where possible, so that they write their coverage.
"""
import contextlib
import http.client
import json
import os
import pathlib
import re
import resource
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
from servers import HOST, PATIENCE, eventually, freeze

AGENT = sys.argv.pop(1)
LIFERING = sys.argv.pop(1) if sys.argv[1:] and "/" in sys.argv[1] else None


class Agent:
    def __init__(self, case, name, *options, seed=None):
        self.name, self.socket = name, f"{case.directory}/{name}.sock"
        self.output = pathlib.Path(case.directory, name + ".out")
        with open(self.output, "w") as output:
            self.process = subprocess.Popen(
                [AGENT, "--name", name, "--cluster", "c", "--bind", f"{HOST}:0", "--profile", "local", "--log", "off",
                 "--segment-bits", "10", "--tolerated-outage", "60000", "--control", self.socket,
                 *(["--seeds", seed.address] if seed else []), *options], stdin=subprocess.PIPE, stdout=output, text=True)
        case.addCleanup(self.end)
        self.address = eventually(self.printed)[0]["address"]

    def end(self):
        self.process.communicate("quit\n" if self.process.poll() is None else None, PATIENCE)

    def printed(self):
        return [json.loads(line) for line in self.output.read_text().split("\n")[:-1]]

    def send_command(self, command):
        print(command, file=self.process.stdin, flush=True)

    def request(self, method, path):
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(PATIENCE)
        connection.sock.connect(self.socket)
        connection.request(method, path, headers={"Connection": "close"})
        return connection.getresponse()

    def fetch(self, method, path):
        with self.request(method, path) as response:
            return response.status, response.read().decode(errors="replace")

    def get(self, path):
        return json.loads(self.fetch("GET", path)[1])

    def post(self, path):
        """Retries until the response is not "try again"."""
        status, body = eventually(lambda: (response := self.fetch("POST", path))[0] != 503 and response)
        assert status == 200, body
        return json.loads(body)

    def metric(self, name):
        return float(re.search(f"^lifering_{name} (.*)", self.fetch("GET", "/metrics")[1], re.M)[1])

    def table_tag(self):
        def read_tag():
            with self.request("GET", "/ring/table") as response:
                return response.status == 200 and response.read()[4:12].hex()
        return eventually(read_tag)

    def why(self, target):
        return self.get(f"/why?target={target}")


class Case(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = directory.name

    def trio(self, *options, own=lambda name: ()):
        a = Agent(self, "a", *options, *own("a"))
        others = [Agent(self, name, *options, *own(name), seed=a) for name in "bc"]
        eventually(lambda: "all 3 members" in a.get("/status")["summary"])
        # A member that loses its quorum before it has served waits to start a cluster instead.
        for at in a, *others:
            eventually(lambda: sum(each["phase"] != "joining" for each in at.get("/members")["members"]) == 3)
        return a, *others

    def key_file(self, name, digit):
        path = f"{self.directory}/{name}.key"
        with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(digit * 64)
        return "--key-file", path

    def check_summary(self, at, pattern):
        eventually(lambda: re.fullmatch(pattern, at.get("/status")["summary"]), lambda: at.get("/status"))

    def check_health(self, at, reason=None, unhealthy=()):
        """Each display must find the fault independently, so the one that sends the fewest queries comes first."""
        gauges = lambda: (at.metric("cluster_healthy"), at.metric("member_healthy"))
        eventually(lambda: gauges() == (reason is None, at.name not in unhealthy), gauges)
        shown = {}

        def all_agree():
            page, status = at.get("/overview"), at.get("/status")
            shown.update(page=page, status=status)
            return (all(page[field] == status[field] for field in ("well", "headline", "summary", "problems", "fingerprint"))
                    and {row["name"] for row in page["members"] if row["fault"]} == set(unhealthy)
                    and (reason in status["summary"] if reason else status["well"]))
        eventually(all_agree, lambda: shown)
        for name in (row["name"] for row in shown["page"]["members"] if row["state"] != "left"):
            eventually(lambda: at.why(name)["well"] == (name not in unhealthy), lambda: at.why(name))


class Health(Case):
    def test_the_cluster_is_unhealthy_with_fewer_members_than_the_quorum(self):
        a, b, c = self.trio("--quorum", "3")
        self.check_health(a)
        c.post("/leave")
        self.check_health(a, "in contact with fewer than 3 members", unhealthy=["a", "b"])
        eventually(lambda: b.fetch("GET", "/ready")[0] == 503)
        b.post("/drain")
        status, body = b.fetch("POST", "/uncordon")[:2]
        self.assertEqual(status, 409)  # It undoes the drain, and must not be retried blindly.
        self.assertIn("is no longer drained, but", body)
        for each in a, b:
            self.assertIn("serves without the missing members", each.post("/uncordon")["warning"])
        self.check_health(a, "only 2 of the 3 members", unhealthy=["a", "b"])
        eventually(lambda: "ignore their quorum" in a.why("b")["findings"][0]["explanation"])
        Agent(self, "d", "--quorum", "3", seed=a)
        self.check_health(a)

    def test_a_drained_member_is_counted_among_the_failed_only_beside_others_and_is_mentioned_anyway(self):
        a, b, c = self.trio()
        d = Agent(self, "d", seed=a)
        eventually(lambda: "all 4 members" in a.get("/status")["summary"])
        d.post("/drain?wait")
        d.process.kill()
        self.check_summary(a, r'Healthy: all 3 members .* Failed and not replaced: "d"\.')
        self.assertEqual(a.get("/status")["headline"], "All 3 members agree. 1 is missing.")
        c.process.kill()
        self.check_summary(a, r'Unhealthy \(2 members present\): "c" and "d" have failed\.')

    @unittest.skipIf(b"__ubsan" in pathlib.Path(AGENT).read_bytes(), "that sanitizer needs descriptors to check a type")
    def test_a_peer_that_is_out_of_file_descriptors_makes_the_cluster_unhealthy(self):
        a, b, c = self.trio()
        usual = resource.prlimit(c.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(c.process.pid, resource.RLIMIT_NOFILE, (3, usual[1]))
        try:
            eventually(lambda: a.metric("cluster_healthy") == 0)
            eventually(lambda: a.get("/overview")["headline"].startswith('"c" is out of file descriptors'))
        finally:
            resource.prlimit(c.process.pid, resource.RLIMIT_NOFILE, usual)
        self.check_health(a)

    def test_a_waiting_duplicate_is_a_warning_and_blames_no_peer(self):
        a, b, c = self.trio()
        duplicate = Agent(self, "duplicate", "--name", "b", seed=a)
        for member in a, b:
            eventually(lambda: re.match(f"Warning .*duplicate at {duplicate.address}", member.get("/status")["summary"]))
        self.assertRegex(duplicate.get("/status")["summary"], f"present\\): this member is waiting for its name.* at {b.address}")
        self.assertEqual([(each["cause"], each["side"]) for each in duplicate.why(c.address)["findings"]], [("name_in_use", "here")])
        duplicate.process.kill()
        eventually(lambda: a.get("/status")["summary"].startswith("Healthy"))

    def test_a_replaced_process_reports_only_that_it_waits(self):
        a, b, c = self.trio("--tolerated-outage", "1000")
        freeze(b.process, True)
        try:
            eventually(lambda: '"b" has failed' in a.get("/status")["summary"])
            replacement = Agent(self, "replacement", "--name", "b", seed=a)
            eventually(lambda: "all 3 members" in a.get("/status")["summary"])
        finally:
            freeze(b.process, False)
        eventually(lambda: b.get("/status")["summary"].endswith(f"in use by the process at {replacement.address}."))
        self.assertEqual([each["cause"] for each in b.why("c")["findings"]], ["name_in_use"])

    def test_a_failed_member_makes_the_cluster_unhealthy_until_force_leave(self):
        a, b, c = self.trio()
        c.process.kill()
        self.check_health(a, '"c" has failed', ["c"])
        self.assertEqual(a.why("c")["findings"][0]["cause"], "process_gone")
        a.post("/force-leave?name=c")
        eventually(lambda: a.get("/status")["well"])

    def test_status_reports_a_hung_observer_as_unresponsive_and_reports_no_other_problem(self):
        a, b, c = self.trio(own=lambda name: ("--weight", "0") if name == "c" else ())
        freeze(c.process, True)
        self.addCleanup(freeze, c.process, False)
        eventually(lambda: b.get("/status")["problems"] == ['"c" is not responding'], lambda: b.get("/status"))

    def test_the_cluster_is_unhealthy_if_no_member_owns_keys(self):
        agents = self.trio()
        for each in agents:
            agents[0].post(f"/phase?name={each.name}&phase=draining")
        self.check_health(agents[0], "no member owns keys")
        eventually(lambda: "However, the cluster is unhealthy" in agents[0].why("b")["findings"][0]["explanation"])

    def test_a_diagnosis_explains_why_a_member_owns_no_keys(self):
        own = {"a": (), "b": ("--weight", "0"), "c": ("--dedicated",)}
        a, b, c = self.trio(own=own.get)
        self.check_health(a)
        self.assertEqual(a.get("/status")["fingerprint"], a.get("/ring")["fingerprint"])
        for name, reason in {"a": None, "b": "its weight is 0", "c": "it is reserved for pinned keys, and no key is pinned to it"}.items():
            explanation = eventually(lambda: (why := a.why(name))["well"] and why)["findings"][0]["explanation"]
            self.assertEqual(re.findall(r"The member owns no keys, because (.*)\.", explanation), [reason] if reason else [])

    def test_a_member_with_a_different_encryption_key_is_not_ready_and_its_seed_stays_ready(self):
        a = Agent(self, "a", *self.key_file("a", "a"))
        late = Agent(self, "late", *self.key_file("late", "b"), seed=a)
        self.check_health(late, "rejected by its seeds: no encryption key in common with the peer", ["late"])
        self.assertEqual(late.fetch("GET", "/ready")[0], 503)
        self.assertIn("failed to uncordon this member: it is rejected", late.fetch("POST", "/uncordon")[1])
        self.assertEqual(a.why(late.address)["findings"][0]["cause"], "wrong_key")
        self.assertEqual(a.why("nobody")["well"], False)
        self.assertEqual(a.fetch("GET", "/ready")[0], 200)
        a.end()
        eventually(lambda: "waiting to start a cluster" in late.fetch("GET", "/ready")[1])


class Quorum(Case):
    def check_blames_only_the_quorum(self, read):
        eventually(lambda: "quorum" in (text := read()) and not re.search("disagree|seed|segments|not joined", text), read)

    def test_status_and_why_name_the_quorum_from_any_member(self):
        a, b, c = self.trio(own=lambda name: ("--quorum", "3" if name == "c" else "2"))
        b.post("/leave")
        for at in a, c:
            self.check_blames_only_the_quorum(lambda: at.get("/status")["summary"])
            for name in "ac":
                self.check_blames_only_the_quorum(lambda: str(at.why(name)["findings"]))
            self.assertEqual(at.get("/status")["below_quorum"], ["c"])
            self.assertNotIn("no member owns keys", at.get("/status")["problems"])
        self.assertEqual([(each.metric("quorum"), each.metric("below_quorum")) for each in (a, c)], [(2, 0), (3, 1)])
        c.post("/leave")
        self.check_blames_only_the_quorum(lambda: str(a.why("a")["findings"]))
        self.assertEqual(a.metric("below_quorum"), 1)

    def test_a_member_that_waits_for_its_quorum_to_start_a_cluster_is_below_it_until_an_uncordon(self):
        a = Agent(self, "a", "--quorum", "2")
        eventually(lambda: a.metric("below_quorum") == 1)
        a.post("/uncordon")
        self.assertEqual(a.metric("below_quorum"), 0)

    def test_a_quorum_that_two_sides_can_meet_is_a_warning_and_no_fault(self):
        a, _, _ = self.trio("--quorum", "2")
        Agent(self, "observer", "--weight", "0", seed=a)
        self.check_summary(a, "Healthy: all 4 members .*")
        for quorum, cause in ("2", "a quorum of 2 is no majority of 4 members"), ("0", "some members have no quorum"):
            surge = Agent(self, "d", "--quorum", quorum, seed=a)
            self.check_summary(a, f"Warning .*: both sides of a partition could serve, because {cause}; .* set the quorum to 3 .*")
            self.assertTrue(a.get("/status")["well"])
            surge.post("/leave")
            surge.end()
            self.check_summary(a, "Healthy: all 4 members .*")

    def test_a_lone_member_names_its_quorum_before_and_after_an_uncordon(self):
        a, b, c = self.trio("--quorum", "2")
        for each in b, c:
            each.post("/leave")
        self.check_summary(a, r'Unhealthy .* Not serving: "a" \(no quorum\)\. Restore the missing members .*')
        a.post("/uncordon")
        self.check_summary(a, 'Unhealthy .* "a" ignores its quorum, because it was uncordoned.*')
        eventually(lambda: [each["cause"] for each in a.why("a")["findings"]] == ["quorum", "alone"])

    def test_uncordoning_a_named_member_warns_only_if_it_is_below_its_quorum(self):
        a, b, c = self.trio("--quorum", "3")
        self.assertNotIn("warning", a.post("/phase?name=b&phase=serving"))
        a.metric("cluster_healthy")  # For a second, a now has a health report that will be outdated.
        c.post("/leave")
        eventually(lambda: b.fetch("GET", "/ready")[0] == 503)
        self.assertIn('"b" now serves without the missing members', a.post("/phase?name=b&phase=serving")["warning"])
        eventually(lambda: b.metric("below_quorum") == 0)
        self.check_summary(a, 'Unhealthy .* "b" ignores its quorum, because it was uncordoned.*')

    def test_uncordoning_a_drained_member_below_its_quorum_says_that_it_does_not_serve_yet(self):
        a, b, c = self.trio("--quorum", "3")
        c.post("/leave")
        eventually(lambda: b.fetch("GET", "/ready")[0] == 503)
        b.post("/drain")
        self.assertIn('"b" is still below its quorum', a.post("/phase?name=b&phase=serving")["warning"])
        self.assertIn('"b" now serves', a.post("/phase?name=b&phase=serving")["warning"])

    def test_status_drain_and_leave_warn_if_no_member_can_be_spared(self):
        a, b, c = self.trio("--quorum", "2")
        self.assertNotIn("spared", a.get("/status")["summary"])
        self.assertNotIn("warning", c.post("/leave?dry_run"))
        c.post("/leave")
        self.check_summary(a, r'Healthy: .* No member can be spared: if one more stops, "a" and "b" will be below the quorum.*')
        self.check_summary(b, "Healthy: all 2 .*")
        warning = 'no member can be spared: "a" will be below the quorum and stop serving when "b" stops'
        for at, path in (b, "/leave?dry_run"), (a, "/phase?name=b&phase=draining"), (b, "/drain?wait"):
            self.assertEqual(at.post(path)["warning"], warning)
        self.assertRegex(a.post("/leave?dry_run")["warning"], "the keys have no owner.*; no member can be spared")
        self.assertEqual(a.fetch("GET", "/ready")[0], 200)


class Encryption(Case):
    def test_the_status_of_every_member_mentions_encryption_until_all_members_require_it(self):
        modes = {"a": "require", "b": "accept", "c": "accept"}
        a, b, c = self.trio(own=lambda name: (*self.key_file(name, "a"), "--encryption", modes[name]))
        for at in a, b:
            self.check_summary(at, 'Healthy: .* not protected by encryption yet: "b" and "c" accept unencrypted traffic.*')
            self.assertEqual(at.metric(f'encryption_info{{mode="{modes[at.name]}"}}'), 1)
        for each in b, c:
            each.send_command("encryption require")
        self.check_summary(a, r"Healthy: [^.]*\.")
        self.assertEqual(b.metric('encryption_info{mode="require"}'), 1)

    def test_the_mode_off_is_unfinished_but_having_no_key_is_not(self):
        for mode, options in ("off", (*self.key_file("off", "a"), "--encryption", "off")), ("none", ()):
            agent = Agent(self, mode, *options)
            self.assertEqual("encryption" in agent.get("/status")["summary"], mode == "off")
            self.assertEqual(agent.metric(f'encryption_info{{mode="{mode}"}}'), 1)


class Why(Case):
    def check_causes(self, at, target, *causes):
        """Returns the first explanation."""
        def matching():
            findings = at.why(target).get("findings", [])
            return [each["cause"] for each in findings] == list(causes) and findings
        return eventually(matching, lambda: at.why(target))[0]["explanation"]

    def on_other_host(self, address):
        """The port stays the same. A rejection may not show the sender's port, and then the queried member assumes its own."""
        return address.replace(HOST, socket.inet_ntoa((int.from_bytes(socket.inet_aton(HOST), "big") | 1 << 22).to_bytes(4, "big")))

    def misplaced(self, name, queried, seed):
        """An agent with another placement, on another host."""
        return Agent(self, name, "--segment-bits", "11", "--bind", self.on_other_host(queried.address), seed=seed)

    def test_a_process_whose_join_was_rejected_can_be_diagnosed_by_name_or_by_address(self):
        a, b, c = self.trio()
        placed = self.misplaced("placed", a, seed=b)
        for target in ("placed", placed.address):
            start = f'"placed" at {placed.address} uses different placement options'
            eventually(lambda: self.check_causes(a, target, "wrong_placement").startswith(start), lambda: a.why(target))
        foreign = Agent(self, "foreign", "--cluster", "other")
        self.check_causes(a, foreign.address, "wrong_cluster")

    def test_a_member_that_keeps_restarting_with_a_wrong_setting_can_be_diagnosed_by_name_or_by_address(self):
        for cause, wrong in ("wrong_cluster", ["--cluster", "other"]), ("wrong_key", self.key_file("wrong", "b")):
            right = self.key_file("right", "a")
            a = Agent(self, f"{cause}-a", *right)
            bind = ["--bind", self.on_other_host(a.address)]
            b = Agent(self, f"{cause}-b", *right, *bind, seed=a)
            self.check_causes(a, b.name, "none")
            b.post("/leave")
            b.end()
            restarted = Agent(self, b.name, *(right if cause == "wrong_cluster" else ()), *wrong, *bind, seed=a)
            eventually(lambda: "waiting for a response" not in restarted.fetch("GET", "/ready")[1])
            restarted.end()
            for target in b.name, b.address:
                self.check_causes(a, target, cause, "left")

    def test_a_newcomer_with_a_different_transport_is_unready_and_both_sides_report_the_cause(self):
        for ours, theirs in ("tcp", "udp"), ("udp", "tcp"):
            seed = Agent(self, f"{ours}-seed", "--transport", ours)
            member = Agent(self, f"{ours}-member", "--transport", ours, seed=seed)
            healthy = self.check_causes(seed, member.name, "none")
            self.assertEqual("UDP" in healthy, ours == "udp", healthy)
            newcomer = Agent(self, f"{theirs}-newcomer", "--transport", theirs, seed=seed)
            eventually(lambda: "different transport" in newcomer.fetch("GET", "/ready")[1], lambda: newcomer.fetch("GET", "/ready"))
            self.assertEqual(newcomer.fetch("GET", "/ready")[0], 503)
            eventually(lambda: "set the same --transport" in str(newcomer.get("/status")["problems"]), lambda: newcomer.get("/status"))
            self.check_causes(seed, newcomer.address, "wrong_transport")
            self.assertEqual(seed.fetch("GET", "/ready")[0], 200)

    def test_newcomers_with_a_different_transport_that_form_their_own_cluster_report_the_split(self):
        serving = Agent(self, "serving")
        first = Agent(self, "first", "--transport", "tcp")
        second = Agent(self, "second", "--transport", "tcp", "--seeds", first.address, seed=serving)
        eventually(lambda: "split by a transport mismatch" in second.get("/status")["summary"], lambda: second.get("/status"))

    def test_a_process_that_is_alone_reports_why_its_join_failed(self):
        a = Agent(self, "a")
        eventually(lambda: "lifering join with a member's address" in a.why("a")["findings"][0]["explanation"], lambda: a.why("a"))
        placed = Agent(self, "placed", "--segment-bits", "11", seed=a)
        eventually(lambda: "placement" in placed.get("/status")["problems"][0], lambda: placed.get("/status"))

    def test_a_member_that_left_is_distinguished_from_a_new_process_at_its_address(self):
        a, b, c = self.trio()
        c.post("/leave")
        c.end()
        self.check_causes(a, "c", "left")
        Agent(self, "d", "--bind", c.address, seed=a)
        self.assertIn('is not running, and "d" now uses that address', self.check_causes(a, "c", "process_gone"))
        self.assertIn('"d" at', self.check_causes(a, c.address, "none"))

    def test_a_member_that_is_rejected_after_moving_to_another_host_is_found_at_its_new_address(self):
        a, b, c = self.trio()
        c.post("/leave")
        c.end()
        moved = self.misplaced("c", a, seed=b)
        eventually(lambda: moved.address in self.check_causes(a, "c", "wrong_placement", "left"))

    def test_a_process_that_is_unreachable_at_its_advertised_address_is_reported_as_wrong_address(self):
        a = Agent(self, "a")
        Agent(self, "hidden", "--bind", f"{HOST}:17950", "--advertise", f"{HOST}:1")
        self.assertIn(f"({HOST}:1)", self.check_causes(a, f"{HOST}:17950", "wrong_address"))

    def test_the_diagnosis_of_an_absent_member_lists_a_sender_of_undecodable_packets_as_a_possible_match(self):
        a, b, c = self.trio()
        Agent(self, "foreign", "--cluster", "other", "--bind", self.on_other_host(a.address), seed=b)
        self.assertTrue(self.check_causes(a, "foreign", "wrong_cluster").endswith('could not be decoded. The process is listed because it may be "foreign".'))
        c.post("/leave")
        c.end()
        self.check_causes(a, "c", "left", "wrong_cluster")
        self.check_causes(a, "b", "none")

    def test_the_why_endpoint_resolves_a_target_that_is_a_host_name(self):
        a = Agent(self, "a")
        self.assertIn("at 127.0.0.1:1 ", a.why("localhost:1")["findings"][0]["explanation"])
        self.check_causes(a, "nowhere.onion", "unknown")  # Resolvers reject that name without querying a server.

    def test_why_queries_the_members_name_server(self):
        server = socket.socket(type=socket.SOCK_DGRAM)
        self.addCleanup(server.close)
        server.bind(("127.0.0.1", 0))

        def respond():
            """Every name has the address 127.0.0.9, and no other record."""
            while True:
                query, sender = server.recvfrom(512)
                question = query[12:query.index(b"\0", 12) + 5]
                is_v4 = question.endswith(b"\0\1\0\1")
                record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4\x7f\0\0\x09" if is_v4 else b""
                server.sendto(query[:2] + bytes([0x85, 0x80, 0, 1, 0, is_v4, 0, 0, 0, 0]) + question + record, sender)
        threading.Thread(target=respond, daemon=True).start()
        a = Agent(self, "a", "--name-server", "%s:%d" % server.getsockname())
        self.assertIn("at 127.0.0.9:1 ", a.why("private.test:1")["findings"][0]["explanation"])

    def test_why_waits_for_a_slow_dns_lookup(self):
        """glibc reads the file that RESOLV_HOST_CONF names before its first lookup, and a pipe keeps it waiting there."""
        path = f"{self.directory}/host.conf"
        os.mkfifo(path)
        pipe = os.open(path, os.O_RDWR)
        with unittest.mock.patch.dict(os.environ, RESOLV_HOST_CONF=path):
            a = Agent(self, "a")
        threading.Timer(0.5, lambda: (os.unlink(path), os.close(pipe))).start()
        self.assertIn("at 127.0.0.1:1 ", a.why("localhost:1")["findings"][0]["explanation"])


class Keys(Case):
    def test_the_key_list_has_a_problem_until_a_step_of_a_manual_rotation_has_reached_all_members(self):
        a, b, c = self.trio(own=lambda name: self.key_file(name, "a"))
        problems = lambda: [each["problem"] for each in a.get("/keys")["members"]]

        def step(command, expected):
            for members, patterns in [((a, b), expected), ((c,), ["", "", ""])]:
                for each in members:
                    each.send_command(command)
                eventually(lambda: all(map(re.fullmatch, patterns, problems())), problems)

        step("key add " + "b" * 64, ["", "", 'encryption key .* is only on "a" and "b"'])
        old, new = a.get("/keys")["members"][0]["keys"]
        step("key use " + new, ["", "", 'the primary key differs from that of "a" and "b"'])
        step("key remove " + old, [f'encryption key {old} is only on "c"'] * 2 + [""])

    def test_a_key_rotation_requires_all_expected_members_unless_forced_even_if_all_are_drained(self):
        a, b, c = self.trio("--quorum", "3", own=lambda name: self.key_file(name, "a"))
        c.post("/leave")
        for each in (a, b):
            eventually(lambda: each.fetch("GET", "/ready")[0] == 503)
            each.post("/uncordon")
            each.post("/drain?wait")
        eventually(lambda: "required by the quorum are present. Nothing was changed" in a.fetch("POST", "/keys/rotate")[1])
        self.assertEqual(a.post("/keys/rotate?force")["left"], ["c"])


class Routes(Case):
    def test_the_event_stream_matches_the_agent_output_and_lists_the_changed_fields(self):
        a, b, c = self.trio()
        with a.request("GET", "/events?last=0") as stream:
            events = (json.loads(line[6:]) for line in stream if line.startswith(b"data: "))
            a.send_command("set-meta start")  # Events follow the member list, so those of the joins may still come first.
            next(each for each in events if each["event"] == "updated" and each["member"].get("meta") == "start")
            for who, change, field in [(b, "set-weight 2", "weight"), (a, "set-meta m", "meta"), (c, "drain", "phase"),
                                       (b, "set-service b:1", "service"), (b, None, "claims")]:
                who.send_command(change) if change else a.post("/pin?key=k&member=b")
                event = next(each for each in events if each["event"] == "updated")
                self.assertEqual((event["member"]["name"], event.pop("changed")), (who.name, [field]))
                eventually(lambda: event in a.printed())

    def test_a_drain_warns_if_it_leaves_a_ring_without_an_owner(self):
        a, b, c = self.trio(own=lambda name: ("--named-service", "db=h:1") if name != "a" else ())
        self.assertNotIn("warning", c.post("/drain?wait"))
        self.assertIn('no other member is serving "db"', a.post("/phase?name=b&phase=draining")["warning"])
        b.post("/drain?wait")
        self.assertIn("the keys have no owner", a.post("/drain")["warning"])
        self.assertNotIn("warning", a.post("/uncordon"))

    def test_every_route_returns_the_expected_response(self):
        a, b, c = self.trio("--named-service", "db=h:1", own=lambda name: self.key_file(name, "a"))
        self.assertIn("<title>", a.fetch("GET", "/")[1])
        self.assertEqual([row["name"] for row in a.get("/members?all")["members"]], list("abc"))
        self.assertAlmostEqual(sum(now for now, _ in a.get("/ring")["shares"].values()), 1)
        self.assertEqual(a.get("/overview?find=c&ring=db")["matches"], 1)
        self.assertEqual(a.get("/held")["groups"], [])
        self.assertEqual(a.fetch("GET", "/ring/table")[0], 200)

        self.assertEqual(a.post("/pin?key=k&member=c")["owner"], "c")
        self.assertEqual(b.get("/owner?key=k&ring=db")["owner"], "c")
        a.post("/dedicate?member=b")
        self.assertEqual((a.get("/pins")["pins"][0]["key"], a.get("/pins")["dedicated"]), ("k", ["b"]))
        self.assertIn("routing_pin", [each["name"] for each in a.get("/services")["metrics"]])
        self.assertTrue(a.post("/unpin?key=k")["was_pinned"])

        self.assertEqual(c.post("/drain?wait")["phase"], "draining")
        self.assertEqual(a.get("/ring")["shares"]["c"][0], 0)
        a.post("/phase?name=c&phase=serving")
        eventually(lambda: a.get("/confirmed?name=c").get("phase") == "serving")
        self.assertEqual(a.post(f"/join?seed={b.address}")["members"], 3)
        self.assertEqual(a.post("/log?level=error")["level"], "error")

        key = a.post("/keys/rotate")["key"]
        eventually(lambda: [each["keys"] for each in b.get("/keys")["members"]] == [[key]] * 3)
        for method, path, status in [("GET", "/nothing", 404), ("GET", "/drain", 405), ("GET", "/owner?key=k&n=x", 400),
                                     ("POST", "/leave?name=b", 400), ("GET", "/ring?ring=none", 404),
                                     ("POST", "/force-leave?name=b", 404), ("POST", "/balancer/pause", 409)]:
            eventually(lambda: a.fetch(method, path)[0] == status, lambda: (path, a.fetch(method, path)))

    def test_a_ring_confirmation_query_is_dropped_over_spoofable_udp_but_accepted_over_tcp(self):
        a, b, c = self.trio()
        target = (HOST, int(c.address.split(":")[1]))
        with socket.create_connection((HOST, int(a.address.split(":")[1]))) as stream:
            stream.sendall(packet({1: {1: b"x", 2: 1}, 23: {1: 1}}))  # A member reports its identity to anyone.
            sender = fields_of(fields_of(stream.recv(4096)[HEADER_SIZE:])[1])
        query = lambda number, topic: packet(
            {1: {1: b"a", 2: sender[2], 4: sender[4]}, 21: {1: number, 2: hashed(b"c"), 3: topic, 4: b"5000"}})
        dropped = lambda: c.metric('dropped_total{reason="bad_sender"}')
        with socket.socket(type=socket.SOCK_DGRAM) as stranger:
            stranger.sendto(query(1, b"lifering.rejections"), target)  # This one is harmless, and is accepted.
            stranger.sendto(query(2, b"lifering.confirmed"), target)
        # Only a query that was parsed, and found to be from a member and for this one, is counted so.
        self.assertEqual(eventually(dropped), 1)
        # As a positive control: on a stream, which can't be forged, the same bytes get a response.
        with socket.create_connection(target, PATIENCE) as stream:
            stream.sendall(query(2, b"lifering.confirmed"))
            self.assertIn(22, fields_of(stream.recv(4096)[HEADER_SIZE:]))
        self.assertEqual(dropped(), 1)


class Server(Case):
    def check_once_quicker_than(self, seconds, action):
        """A busy machine may slow down any number of attempts, but not all."""
        def is_quick():
            began = time.monotonic()
            action()
            return time.monotonic() - began < seconds
        eventually(is_quick)

    def test_the_server_does_not_delay_events_or_the_response_to_an_expired_long_poll(self):
        a = Agent(self, "a")
        with a.request("GET", "/events?last=0") as stream:
            def await_three_updates():
                for _ in range(3):
                    a.send_command(f"set-meta {time.monotonic()}")
                    next(line for line in stream if b'"updated"' in line)
            self.check_once_quicker_than(1.5, await_three_updates)
        wait = f"/ring/table?after={a.table_tag()}&timeout_ms=10"
        self.check_once_quicker_than(0.2, lambda: self.assertEqual(a.fetch("GET", wait)[0], 204))

    def test_waiting_clients_use_almost_no_cpu_time(self):
        def seconds_used():
            fields = pathlib.Path(f"/proc/{a.process.pid}/stat").read_text().split()
            return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

        def is_idle_while_it_waits():
            before = seconds_used()
            return a.fetch("GET", f"/ring/table?after={tag}&timeout_ms=1000")[0] == 204 and seconds_used() - before < 0.05
        a = Agent(self, "a")
        tag = a.table_tag()
        with a.request("GET", "/events"):
            eventually(is_idle_while_it_waits)

    def test_bearer_tokens_from_environment_variables_are_enforced_on_a_tcp_address(self):
        def status(method, path, bearer_token):
            with contextlib.closing(http.client.HTTPConnection(HOST, 17947, PATIENCE)) as connection:
                connection.request(method, path, headers={"Authorization": "Bearer " + bearer_token})
                return connection.getresponse().status
        changing, reading = "c" * 16, "r" * 16
        with unittest.mock.patch.dict(os.environ, LIFERING_CONTROL_TOKEN=changing, LIFERING_READ_TOKEN=reading):
            Agent(self, "a", "--control", f"{HOST}:17947")
        self.assertEqual([status("POST", "/drain", changing), status("POST", "/drain", reading), status("GET", "/ring", reading),
                          status("GET", "/ring", "")], [200, 403, 200, 401])


class Commands(Case):
    def run_lifering(self, *words):
        ended = subprocess.run([LIFERING, *words], capture_output=True, text=True)
        return ended.returncode, ended.stdout + ended.stderr

    def test_every_command_has_its_own_help_with_an_example_that_is_accepted(self):
        commands = re.findall(r"^  ([a-z][a-z-]*) ", self.run_lifering("--help")[1], re.M)
        self.assertGreaterEqual(len(commands), 20)
        for command in commands:
            code, text = self.run_lifering(command, "--help")
            self.assertEqual((code, "Exit codes: 0" in text), (0, True), command)
            self.assertLessEqual(max(map(len, text.splitlines())), 120, command)
            words = re.search(f"^Example: lifering ({command} .*)", text, re.M)[1].split()
            if command == "ring":
                self.assertEqual(self.run_lifering(*words)[0], 0)
                continue
            self.assertEqual(self.run_lifering("help", command)[1], text)
            words = [f"{self.directory}/none.sock" if word.endswith(":7947") else word for word in words]
            self.assertEqual(self.run_lifering("--at", f"{self.directory}/none.sock", *words)[0], 75, words)

    def test_at_the_quorum_rolling_restarts_no_member_and_leave_warns(self):
        a, b, c = self.trio("--quorum", "3")
        text = eventually(lambda: (ended := self.run_lifering("--at", a.socket, "rolling", "--", "false"))[0] == 1 and ended)[1]
        self.assertRegex(text, "no members were restarted because .* below their quorum.* --force")
        code, text = self.run_lifering("--at", c.socket, "leave")
        self.assertEqual(code, 0)
        self.assertIn('warning: no member can be spared: "a" and "b" will be below the quorum', text)

    def test_status_reports_a_hung_member_as_not_responding(self):
        a, b, c = self.trio()
        self.assertEqual(eventually(lambda: (ended := self.run_lifering("--at", a.socket, "status"))[0] == 0 and ended)[1],
                         a.get("/status")["summary"] + "\n")
        freeze(c.process, True)
        self.addCleanup(freeze, c.process, False)
        self.check_health(a, '"c" is not responding', ["c"])
        eventually(lambda: self.run_lifering("--at", a.socket, "status") ==
                   (75, 'Unhealthy (3 members present): "c" is not responding. For details, run: lifering why c\n'))


# Just enough of lib/core/wire. A message is a dict of fields: an int is a varint, and a Fixed has 8 bytes.

HEADER_SIZE = 11


class Fixed(int):
    pass


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def encoded(fields):
    out = b""
    for number, value in fields.items():
        value = encoded(value) if isinstance(value, dict) else value
        if isinstance(value, Fixed):
            out += varint(number << 3 | 1) + struct.pack("<Q", value)
        elif isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            out += varint(number << 3 | 2) + varint(len(value)) + value
    return out


def packet(fields):
    return b"lr\1\1\0\1" + struct.pack(">I", len(encoded(fields))) + b"c" + encoded(fields)


def fields_of(message):
    rest, fields = iter(message), {}
    take = lambda size: bytes(next(rest) for _ in range(size))

    def number(first):
        return first if first < 128 else first & 127 | number(next(rest)) << 7
    for first in rest:
        field, kind = divmod(number(first), 8)
        fields[field] = (number(next(rest)) if kind == 0 else Fixed(int.from_bytes(take(8), "little")) if kind == 1
                         else take(4 if kind == 5 else number(next(rest))))
    return fields


def hashed(name):
    """As swim::hash_bytes()."""
    value, mask = 0xcbf29ce484222325, (1 << 64) - 1
    for byte in name:
        value = (value ^ byte) * 0x100000001b3 & mask
    for factor in (0xff51afd7ed558ccd, 0xc4ceb9fe1a85ec53):
        value = (value ^ value >> 33) * factor & mask
    return Fixed(value ^ value >> 33)


if __name__ == "__main__":
    unittest.main()
