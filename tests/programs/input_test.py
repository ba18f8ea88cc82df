"""Flags, variables and files as people type or save them: input_test.py AGENT CLI [CASE...]"""
import json
import os
import pathlib
import random
import signal
import socket
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, PATIENCE, eventually  # noqa: E402

AGENT, CLI = sys.argv.pop(1), sys.argv.pop(1)
REQUIRED = {"LIFERING_NAME": "a", "LIFERING_CLUSTER": "c", "LIFERING_BIND": f"{HOST}:0", "LIFERING_PROFILE": "local"}
BOM = "\ufeff"


class Input(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)

    def write(self, name, text):
        path = self.directory / name
        path.touch(0o600)
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return name

    def process_options(self, variables):
        return dict(env={**os.environ, **REQUIRED, **{"LIFERING_" + name: value for name, value in variables.items()}}, cwd=self.directory)

    def run_program(self, program, *words, commands="", **variables):
        return subprocess.run([program, *words], input=commands, capture_output=True, encoding="utf-8", timeout=PATIENCE,
                              **self.process_options(variables))

    def run_agent(self, *words, config=None, commands="members\n", **variables):
        words += ("--config", self.write("config", config)) if config is not None else ()
        return self.run_program(AGENT, "--quit-on-eof", *words, commands=commands, **variables)

    def own_entry(self, *words, **options):
        ended = self.run_agent(*words, **options)
        self.assertEqual(ended.returncode, 0, ended.stderr)
        member = next(each["members"][0] for each in map(json.loads, ended.stdout.splitlines()) if list(each) == ["members"])
        return [member[field] for field in ("zone", "meta", "services", "weight", "phase")]

    def start_agent(self, *words, **variables):
        """Returns the process, and a function that returns its log."""
        with tempfile.NamedTemporaryFile(dir=self.directory, delete=False) as log:
            process = subprocess.Popen([AGENT, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
                                       **self.process_options(variables))
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process, lambda: pathlib.Path(log.name).read_text("utf-8")

    def test_random_settings_mean_the_same_in_flags_variables_and_the_file(self):
        for seed in range(8):
            choose = random.Random(seed).choice

            def padded(text):
                return choose(["", " ", "\t", BOM]) + text + choose(["", " ", "\n", "\r\n", "\xa0"])

            zone, metadata, weight = choose(["eu-1", "1.10", "münchen #2"]), choose(['{"k": "#1"}', '"${x}"', "C:\\t"]), choose([2, 0.25])
            services = ["a=h:1", "b=[::1]:2"]
            texts = {"zone": padded(zone), "metadata": padded(metadata), "weight": padded(str(weight)), "warm-up": choose(["0s", "0 MIN"])}
            flags = [f"--{name}={text}" for name, text in texts.items()] + ["--named-service=" + padded(each) for each in services]
            variables = {name.upper().replace("-", "_"): text for name, text in texts.items()}
            variables["NAMED_SERVICE"] = padded(choose([",", ", ", " ", "\r\n"]).join(services) + choose(["", ","]))
            settings = {**texts, "weight": weight, "named-service": services, "not_ready": True}
            config = choose(["", BOM]) + choose(["\n", "\r\n", "  # Note\n\n"]).join(
                f"{name} = {json.dumps(value, ensure_ascii=False)}" for name, value in settings.items())
            expected = [zone, metadata, {"a": "h:1", "b": "[::1]:2"}, weight, "joining"]
            with self.subTest(seed=seed):
                self.assertEqual(self.own_entry("--not-ready", *flags), expected)
                self.assertEqual(self.own_entry(NOT_READY=padded(choose(["True", "YES", "on"])), **variables), expected)
                self.assertEqual(self.own_entry(config=config), expected)

    def test_commands_may_have_a_byte_order_mark_crlf_capitals_and_spaces(self):
        self.assertEqual(self.own_entry(commands=f"{BOM}Set-Meta blue \r\nset-weight  2 \r\nMEMBERS\r\n")[1:4:2], ["blue", 2])
        self.assertIn('{"key":" K ",', self.run_agent(commands="owner  K \r\n").stdout)

    def test_a_mistake_is_rejected_with_its_place_and_cause(self):
        for words, options, parts in (
            ([], dict(config='zone = "z"\npin = ["a"\nkey-file = "k"\n'), ["invalid TOML in config, line 3"]),
            ([], dict(config='\nzone = eu-1\n'), ["config, line 2", "zone = eu-1", "quotes"]),
            ([], dict(config='zone = "a"\nzone = "b"\n'), ["invalid TOML in config", "once"]),
            ([], dict(config='not-ready = true\nnot_ready = true\n'), ["not-ready in config", "more than once"]),
            ([], dict(config='peers-file = "C:\\data"\n'), ["config, line 1", "backslash"]),
            ([], dict(config='\n\nzone = 1.10\n'), ["zone in config, line 3 must be text in quotes"]),
            ([], dict(config='pin = [7]\n'), ["pin in config, line 1 must be text in quotes"]),
            ([], dict(config='zone = "z"'.encode("utf-16")), ["UTF-16"]),
            ([], dict(config='zone = "z"'.encode("utf-16-be")), ["UTF-8"]),
            ([], dict(config="#" * (256 << 10) + "\n"), ["limit of 262144 bytes"]),
            ([], dict(config="pin = " + "[" * 100_000), ["brackets"]),
            ([], dict(config='key-file = ""'), ["key-file in config, line 1 is empty"]),
            ([], dict(config="key-file = []"), ["key-file in config, line 1 is empty"]),
            (["--key-file", " "], {}, ["--key-file is empty"]),
            (["--allow", ","], {}, ['invalid network ","']),
            (["--config", "other"], dict(config=""), ["--config accepts only one file"]),
            (["--service", "${POD_IP}:80"], {}, ["${POD_IP}:80", "unexpanded variable"]),
            (["--named-service", "a=h:1, b=h:2"], {}, ["repeat the option"]),
            ([], dict(CLUSTER="$(NAMESPACE)-shop"), ["$(NAMESPACE)-shop", "LIFERING_CLUSTER", "unexpanded variable"]),
            ([], dict(NAME='"web-2"'), ["LIFERING_NAME", "quotes"]),
            ([], dict(PIN='["a", "b"]'), ["LIFERING_PIN", "commas"]),
            *(([], {name: value}, [value, "LIFERING_" + name, "brackets"]) for name, value in (
                ("PIN", "[acme]"), ("PIN", "[]"), ("PIN", "('a',)"), ("SEEDS", "[10.0.0.1:7946]"), ("SEEDS", "[[::1]:1 [::2]:1]"),
                ("ALLOW", "[fd00::/8]"), ("NAMED_SERVICE", "[a=h:1]"), ("KEY_FILE", "[/k]"))),
            (["--pin", "[a b]"], {}, ["[a b]", "brackets"]),
            ([], dict(config='pin = "[acme]"'), ["[acme]", "brackets"]),
            ([], dict(config="a." * 100_000 + "a = 1"), ["too many dots", "line 1"]),
            ([], dict(config="\nallow = " + '["]",' * 50_000), ["brackets", "line 2"]),
            ([], dict(config="zone = {" + "a = 1," * 1000), ["brace", "line 1"]),
            ([], dict(config="allow = [" + '"::1", ' * 100 + "]\nzone = 1"), ["zone in config, line 2"]),
        ):
            with self.subTest(parts[0]):
                ended = self.run_agent(*words, **options)
                self.assertEqual((ended.returncode, ended.stderr.count("\n")), (2, 1), ended.stderr)
                for part in parts:
                    self.assertIn(part, ended.stderr)

    def test_brackets_in_an_ipv6_address_and_in_text_are_no_list(self):
        config = 'pin = ["[a]", "a.b.c"]\nmetadata = \'\'\'[[{ # "\'\'\'\' # ' + "[{." * 50
        entry = self.own_entry(config=config, NAMED_SERVICE="a=[::1]:2", SERVICE="[::1]:1", PIN="[eu]acme,{tag}")
        self.assertEqual(entry[1:3], ['[[{ # "\'', {"a": "[::1]:2"}])

    def test_a_list_costs_the_same_on_one_line_as_on_many(self):
        def cpu_time(separator):
            before = sum(os.times()[2:4])
            self.own_entry(config="allow = [" + separator.join(f'"127.1.{n >> 8}.{n & 255}"' for n in range(5000)) + "]")
            return sum(os.times()[2:4]) - before

        self.assertLess(cpu_time(","), 5 * cpu_time(",\n") + 0.5)

    def test_no_error_shows_a_token_from_the_settings_file(self):
        token = "s3cret-t0ken-0123"
        for line in "control-token = {}", "READ_TOKEN: {}", "control-token-file = {}", 'control-token-file = "{}"', "tokn = {}", "{}":
            ended = self.run_agent(config=line.format(token))
            self.assertIn("line 1", ended.stderr + ended.stdout)
            self.assertNotIn(token, ended.stderr + ended.stdout)

    def test_sighup_says_which_changed_settings_require_a_restart(self):
        agent, log = self.start_agent("--config", self.write("config", 'zone = "a"\nweight = 2\nmetadata = "m"'), WEIGHT="1")
        eventually(lambda: "listening on" in log(), log)
        for text, line in (('metadata = "m" # Note\nZONE = "a"\nweight = 2', "The settings in config have not changed."),
                           ('weight = 2\nmetadata = "m"\nseeds = ["x"]', "Changed settings in config require a restart: seeds, zone."),
                           ('zone = "a"\nweight = 3\nmetadata = "m"', "the environment sets them: weight."),
                           ("zone =", "a restart would fail: invalid TOML in config")):
            self.write("config", text)
            agent.send_signal(signal.SIGHUP)
            eventually(lambda: line in log(), log)
        self.assertIn("Reloaded nothing", log())

    def test_a_nodes_file_costs_linear_time(self):
        def cpu_time(count):
            before = sum(os.times()[2:4])
            nodes = self.write("nodes", "".join(map("n{}\n".format, range(count))))
            ended = self.run_program(CLI, "ring", "owner", "--nodes-file", nodes, "k")
            self.assertEqual(ended.returncode, 0, ended.stderr)
            return sum(os.times()[2:4]) - before

        self.assertLess(cpu_time(300_000), 25 * cpu_time(30_000) + 0.5)

    def test_a_blank_variable_leaves_the_key_file_of_the_settings_in_effect(self):
        config = f'key-file = "{self.write("my key, 1", "ab" * 32)}"'
        self.assertIn('"encryption":"require"', self.run_agent(config=config, commands="keys\n", KEY_FILE=" ,\n").stdout)

    def test_sighup_applies_a_replaced_token_file_unless_it_is_invalid(self):
        def works(token):
            return self.run_program(CLI, "members", CONTROL="./a.sock\r\n", CONTROL_TOKEN=token + "\r\n").returncode == 0

        old, new = "o" * 16, "n" * 16
        agent, log = self.start_agent("--control", "./a.sock", "--control-token-file", self.write("token", old))
        eventually(lambda: works(old), log)
        stream = socket.socket(socket.AF_UNIX)
        self.addCleanup(stream.close)
        stream.settimeout(PATIENCE)
        stream.connect(str(self.directory / "a.sock"))
        stream.sendall(f"GET /events HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {old}\r\n\r\n".encode())
        self.assertEqual(stream.recv(12), b"HTTP/1.1 200")
        for text, line in (f"{BOM}# Operators\r\n{new}\r\n", "Reloaded the control tokens"), ("short", "Failed to reload the control"):
            self.write("token", text)
            agent.send_signal(signal.SIGHUP)
            eventually(lambda: line in log(), log)
            self.assertTrue(works(new))
        self.assertFalse(works(old))
        eventually(lambda: not stream.recv(1 << 16), log)  # The old token's stream ends.

    def test_utf8_is_shown_as_typed_and_control_characters_are_escaped(self):
        name = "münchen\x9b\u202e-1"
        first, log = self.start_agent("--control", "./a.sock", "--zone", "eu-1", "--log-format", "json")
        self.start_agent("--name", name, "--zone", "EU-1", "--seeds", json.loads(first.stdout.readline())["address"])
        eventually(lambda: "differ only in letter case" in log(), log)
        text, as_json = (self.run_program(CLI, "members", "--at", "./a.sock", *flags).stdout for flags in ([], ["--json"]))
        self.assertIn("münchen\\x9b\\u202e-1", text)
        self.assertIn("münchen\\u009b\\u202e-1", as_json)
        self.assertIn("münchen\\\\x9b\\\\u202e-1", log())


unittest.main(verbosity=2)
