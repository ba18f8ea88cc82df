"""The status page in a browser, with real agents: page_test.py chromium|firefox AGENT [CASE...]

The cases of `State` use the example rate_limiter, if it is beside AGENT.
"""
import contextlib
import importlib.util
import itertools
import json
import math
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

from browser import Browser, Cluster, Firefox, accessibility_checker, eventually
from servers import freeze

KIND, AGENT = {"chromium": Browser, "firefox": Firefox}[sys.argv[1]], sys.argv[2]
LIMITER = pathlib.Path(AGENT).with_name("rate_limiter")
HOSTILE = "<img src=x onerror=\"window.hacked=1\">"
POD = "checkout-service-production-eu-central-1-7d9f8b6c5d-"
fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open


def tell(agent, command):
    os.write(agent.stdin.fileno(), command.encode() + b"\n")


def crash(agent):
    agent.kill()
    agent.wait()


class PageCase(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(AGENT)
        self.addCleanup(self.cluster.close)
        self.start, self.url = self.cluster.start, self.cluster.url

    def tearDown(self):
        browser.open("about:blank")
        exceptions, browser.exceptions = browser.exceptions, []
        self.assertEqual(exceptions, [])

    def get(self, path):
        with fetch(self.url + path) as response:
            return json.load(response)

    def is_ready(self):
        with contextlib.suppress(OSError):
            return self.get("ready")["ready"]

    def await_equal(self, read, expected):
        eventually(lambda: read() == expected, lambda: f"got {read()!r}, not {expected!r}; {browser.exceptions}")

    def await_serving(self, count):
        """Members agree even while one is still joining, and the crash of such a member is no fault."""
        self.await_equal(lambda: [each["phase"] for each in self.get("members")["members"]], ["serving"] * count)

    def await_rows(self, names):
        self.await_equal(lambda: sorted(browser.texts("#members tbody th")), sorted(names))

    def cell(self, name, title):
        """The text in that member's row, or "" if there is no such column."""
        return browser.evaluate(f"""[...document.querySelectorAll('#members tbody tr')]
            .find(row => row.cells[0].textContent === {name!r})?.querySelector('[data-title={title}]')?.textContent""") or ""

    def choose_ring(self, name):
        """Returns the lookup's text as it is before any response can arrive."""
        browser.await_text("#service", name)
        return browser.evaluate(f"""{{ const menu = document.getElementById('service');
            menu.value = {name!r}; menu.dispatchEvent(new Event('change')); document.getElementById('answer').textContent }}""")

    def reload(self):
        browser.evaluate("window.isOld = true")
        browser.open(browser.evaluate("location.href"))
        eventually(lambda: browser.evaluate("!window.isOld && document.readyState === 'complete'"))

    def stub_metrics(self, rows):
        """The agent has no component with metrics, so the page's request is stubbed."""
        metrics = [{"name": f"cache_{name}", "help": "", "labels": labels, "value": value} for name, labels, value in rows]
        browser.evaluate("{ const real = fetch; window.fetch = (url, how) => url.pathname === '/services'"
                         f" ? Promise.resolve(Response.json({json.dumps({'metrics': metrics})})) : real(url, how); 0 }}")


class Statements(PageCase):
    def test_a_crash_shows_without_a_reload_and_in_a_page_that_is_opened_later(self):
        first = self.start("first")
        browser.open(self.url)
        browser.await_text("h1", "This member is alone")
        victim = [self.start(name) for name in ("second", "third", "victim")][-1]
        browser.await_text("h1", "All 4 members agree")
        self.await_serving(4)
        crash(victim)
        browser.await_text("h1", '"victim" has failed')
        eventually(lambda: self.get("status")["summary"] in browser.text("#detail"), lambda: browser.text("#detail"))
        self.assertTrue(browser.evaluate("document.title.startsWith('\u2715')"))
        self.await_equal(lambda: len(browser.texts(".ribbon.alarm")), 3)
        self.reload()
        browser.await_text("#events", "victim failed")
        crash(first)
        browser.await_text("h1", "first is not responding")

    def test_a_failed_member_raises_no_alarm_once_it_is_no_longer_missing(self):
        self.start("first", "--missing-time", "1000")
        self.start("second")
        victim = self.start("victim")
        browser.open(self.url)
        browser.await_text("h1", "All 3 members agree")
        self.await_serving(3)
        tell(victim, "set-weight 2")
        browser.await_text("#events", "victim changed weight to 2")
        crash(victim)
        browser.await_text("h1", "Both members agree")
        browser.await_text("#events", "victim failed")
        browser.await_text("#detail", '"victim"')
        self.await_equal(lambda: browser.texts("#ring .alarm, #members .alarm"), [])

    def test_the_headline_counts_a_failed_member_that_was_drained(self):
        victims = [self.start(f"m{number}") for number in range(9)][5:]
        tell(victims[0], "drain")
        browser.open(self.url)
        browser.await_text("h1", "All 9 members agree")
        browser.await_text("#events", "m5 started draining")
        for victim in victims:
            crash(victim)
        browser.await_text("h1", "4 members have failed")
        self.await_equal(lambda: browser.texts("#members .alarm"), ["failed"] * 4)

    def test_the_owner_of_one_key_is_never_shown_for_another(self):
        first = self.start("first", "--pin", "acme")
        self.start("second", "--pin", "a&b c")
        browser.open(self.url)
        browser.await_text("h1", "Both members agree")
        browser.press("\tacme")  # The keyboard suffices.
        browser.await_text("#answer", "first owns this key")
        freeze(first, True)
        browser.type_into("#key", "a&b c")
        self.assertNotIn("owns", browser.text("#answer"))
        self.assertEqual(browser.texts("#ring circle"), [])
        freeze(first, False)
        browser.await_text("#answer", "second owns this key")
        crash(first)
        browser.await_text("h1", "first is not responding")
        browser.type_into("#key", "acme")
        self.assertEqual(browser.text("#answer"), "The owner is unknown while the page is disconnected.")

    def test_a_service_ring_has_its_own_members_and_owners_until_nobody_offers_it(self):
        self.start("web", "--pin", "other")
        offering = [self.start("old", "--named-service", "history=10.0.0.1:1"),
                    self.start("new", "--named-service", "history=10.0.0.2:2", "--pin", "acme")]
        browser.open(self.url + "?key=other")
        browser.await_text("#ring", "old: 33")
        browser.await_text("#answer", "web owns this key")
        self.assertEqual(self.choose_ring("history"), "Looking up…")
        browser.type_into("#key", "acme")
        for _ in range(2):
            for selector, text in [("#members-title", "Members that offer history"), ("#ring", "old: 50"), ("#members", "10.0.0.2:2"),
                                   ("#answer", "new owns this key. Fallback members: old."), ("#services", "acmenew"),
                                   ("h1", "All 3 members agree")]:
                browser.await_text(selector, text)
            self.await_rows(["new", "old"])
            self.reload()  # It keeps the key and the ring.
        tell(offering[0], "leave")
        crash(offering[1])
        for _ in range(2):
            self.await_equal(lambda: browser.text("#answer"), "No member offers history.")
            self.await_rows(["new", "old"])
            self.await_equal(lambda: (self.cell("new", "State"), self.cell("old", "State")), ("failed", "left"))
            browser.await_text("#events", "new failed")
            self.assertNotIn("keys moved", browser.text("#events"))
            self.assertTrue(browser.texts("#ring .gap"))
            self.assertEqual(browser.evaluate("document.getElementById('service').value"), "history")
            self.reload()
        self.start("newest", "--named-service", "history=10.0.0.3:3")
        browser.await_text("#answer", "newest owns this key")

    def test_the_picture_stays_if_another_ring_is_chosen_while_the_page_is_disconnected(self):
        first = self.start("first", "--named-service", "history=10.0.0.1:1")
        browser.open(self.url)
        self.await_rows(["first"])
        crash(first)
        browser.await_text("h1", "first is not responding")
        self.assertEqual(self.choose_ring("history"), "That ring is unknown while the page is disconnected.")
        self.assertEqual((browser.text("#members-title"), len(browser.texts("#ring .zone"))), ("Members", 1))
        self.await_rows(["first"])

    def test_the_headline_agrees_with_the_row_of_a_suspect(self):
        frozen = [self.start(name, "--profile", "wan") for name in ("first", "second", "frozen")][-1]
        browser.open(self.url)
        browser.await_text("h1", "All 3 members agree")
        frozen.send_signal(signal.SIGSTOP)
        shown = eventually(lambda: browser.evaluate("""[...document.querySelectorAll('[data-title=State]')]
            .some(cell => cell.textContent === 'unresponsive') && document.querySelector('h1').textContent"""))
        self.assertEqual(shown, '"frozen" is not responding.')

    def test_below_the_quorum_the_consequence_leads_and_the_state_has_one_name(self):
        last = [self.start(name, "--quorum", "3") for name in ("first", "second", "third")][-1]
        browser.open(self.url)
        browser.await_text("h1", "All 3 members agree")
        self.await_serving(3)
        crash(last)
        self.await_equal(lambda: browser.text("h1"), "No key has an owner: the cluster has no quorum.")
        self.await_equal(lambda: [self.cell(name, "State") for name in ("first", "second")], ["no quorum"] * 2)
        eventually(lambda: re.search("second.* stopped serving: no quorum", browser.text("#events")))
        self.assertNotIn("draining", browser.text("main"))
        table = subprocess.check_output([pathlib.Path(AGENT).with_name("lifering"), "--at", self.cluster.control, "members"], text=True)
        self.assertEqual(table.count("no quorum"), 2, table)

    def test_the_list_of_events_is_not_called_empty_before_it_has_arrived(self):
        self.start("first")
        self.start("second")
        eventually(lambda: len(self.get("members")["members"]) == 2)
        with contextlib.ExitStack() as streams:  # While the member has no room for another stream, the page gets no events.
            for _ in range(128):
                streams.enter_context(fetch(self.url + "events"))
            browser.open(self.url)
            self.await_rows(["first", "second"])
            self.assertEqual(browser.text("#events"), "Loading…")
        self.start("third")
        browser.await_text("#events", "second")

    def test_a_time_is_true_or_absent(self):
        self.start("first")
        second = self.start("second", "--pin", "acme")
        browser.open(self.url + "?key=acme")
        browser.await_text("#answer", "second owns this key")
        eventually(lambda: self.cell("second", "Since") not in ("", "0\u00a0s", "1\u00a0s"))
        drained = time.time()
        tell(second, "drain")
        self.await_equal(lambda: self.cell("second", "State"), "draining")
        seconds, unit = eventually(lambda: self.cell("second", "Since")).split()
        self.assertTrue(unit != "s" or int(seconds) <= time.time() - drained, seconds)
        self.await_equal(lambda: browser.text("#answer"), "first owns this key. second owned it earlier.")

    def test_a_member_shows_no_time_for_what_happened_before_it_started(self):
        first = self.start("first")
        second, third = self.start("second"), self.start("third")
        tell(second, "drain")
        eventually(lambda: [each["phase"] for each in self.get("members")["members"]] == ["serving", "draining", "serving"])
        self.cluster.seed = self.get("members")["members"][2]["address"]
        tell(first, "leave")
        first.wait()
        self.start("late", serves_page=True)
        browser.open(self.url)
        self.await_equal(lambda: (self.cell("second", "State"), self.cell("third", "State")), ("draining", "serving"))
        self.assertEqual((self.cell("second", "Since"), self.cell("third", "Since")), ("", ""))
        tell(third, "drain")
        eventually(lambda: self.cell("third", "Since"))


@unittest.skipUnless(LIMITER.exists(), "rate_limiter has not been built")
class State(PageCase):
    def start_limiters(self, **variables):
        limiters = [self.cluster.start_service(LIMITER, name, **variables) for name in ("first", "second", "third")]
        eventually(self.is_ready)
        browser.open(self.url)
        browser.await_text("h1", "All 3 members agree")
        self.await_serving(3)
        for number in range(60):
            fetch(urllib.request.Request(limiters[0].url + "take", b"", {"X-Tenant": str(number)})).close()
        return limiters

    def test_each_member_has_its_figure_and_a_loss_names_its_member_and_age(self):
        limiters = self.start_limiters(BACKUPS="0")
        self.await_equal(lambda: sum(map(int, re.findall(r"(\d+) keys", browser.text("#reports")))), 60)
        self.assertEqual(browser.texts("#reports tbody th"), ["first", "second", "third"])
        self.assertIn("Handoff on first only", browser.texts("#services h2"))
        self.assertIn("no backups", browser.text("#reports td"))
        crash(limiters[2])
        browser.await_text("h1", '"third" has failed. State may have been lost.')
        eventually(lambda: re.search(r'lost on "first" \(\d+ s ago\) and "second"', browser.text("#detail")))
        self.assertNotIn("Objects lost", browser.text("#services"))

    def test_a_restart_raises_no_alarm_but_state_without_a_backup_does(self):
        limiters = self.start_limiters()
        browser.evaluate("""window.alarms = []; new MutationObserver(() => alarms.push(...[...document.querySelectorAll('h1 .alarm')]
            .map(() => document.getElementById('detail').textContent))).observe(document.body, { subtree: true, childList: true }); 0""")
        limiters[2].terminate()
        limiters[2].wait()
        limiters[2] = self.cluster.start_service(LIMITER, "third")
        self.await_equal(lambda: self.cell("third", "State"), "serving")
        browser.await_text("h1", "All 3 members agree")
        self.assertEqual(browser.evaluate("alarms"), [])
        crash(limiters[1])
        limiters[2].terminate()
        browser.await_text("#detail", 'no backup on "first" (60 keys)')


class Accessibility(PageCase):
    def check(self):
        found = browser.evaluate("axe.run().then(({ violations }) => violations.map(({ id, nodes }) => [id, nodes[0].html]))")
        self.assertEqual(found, [])

    def test_axe_finds_no_violation(self):
        if not (checker := accessibility_checker(pathlib.Path(AGENT).parent)):
            self.skipTest("axe-core could not be installed with npm")
        token = self.cluster.enter_context(tempfile.NamedTemporaryFile("w"))
        print("token-for-reading", file=token, flush=True)
        self.start("first", "--control-read-token-file", token.name, "--zone", "a", "--named-service", "history=10.0.0.1:1", "--pin", "acme")
        victim = self.start("victim", "--zone", "b")
        self.start("third", "--zone", "c")
        browser.open(self.url)
        browser.await_text("h1", "Sign in")
        browser.evaluate(checker)
        self.check()
        browser.type_into("#token", "token-for-reading\n")
        browser.await_text("h1", "All 3 members agree")
        crash(victim)
        for how in [{"width": 1280}, {"width": 390}] + [{"scheme": "dark"}] * (KIND is Browser):
            browser.evaluate("window.isOld = true")
            browser.open(self.url + "?key=acme", **how)
            eventually(lambda: browser.evaluate("!window.isOld && !!document.querySelector('#services table')"))
            browser.await_text("#events", "victim failed")
            browser.evaluate(checker)
            self.check()
        browser.evaluate("document.querySelector('main').append(document.createElement('input')); 0")
        self.assertRaises(AssertionError, self.check)


class SigningIn(PageCase):
    def start_with_token(self, option, token):
        file = self.cluster.enter_context(tempfile.NamedTemporaryFile("w"))
        print(token, file=file, flush=True)
        return self.start("first", option, file.name, serves_page=True)

    def wrong_tokens(self):
        with fetch(self.url + "metrics") as response:
            return [line.split()[1] for line in response if line.startswith(b"lifering_control_wrong_tokens_total")]

    def test_the_form_reports_a_wrong_token_and_keeps_the_right_one_for_the_tab(self):
        self.start_with_token("--control-read-token-file", "token-for-reading")
        browser.open(self.url + "?key=acme")
        browser.await_text("h1", "Sign in")
        for wrong in ("token-for-guessing", "töken-für-€"):
            browser.type_into("#token", wrong + "\n")
            browser.await_text("h1", "That token is wrong")
        browser.type_into("#token", " token-for-reading \n")
        browser.await_text("#answer", "first owns this key")
        self.start("second")
        browser.await_text("#events", "second joined")
        self.reload()
        browser.await_text("h1", "Both members agree")
        self.assertEqual(self.wrong_tokens(), [b"1"])
        self.assertNotIn("token", browser.evaluate("""JSON.stringify([location.href, document.cookie, localStorage,
            performance.getEntries().map(each => each.name)])"""))
        browser.evaluate("window.isOld = true; document.getElementById('sign-out').click()")
        eventually(lambda: browser.evaluate("!window.isOld && document.querySelector('h1')?.textContent === 'Sign in'"))
        self.assertEqual(browser.texts("#members tr"), [])
        browser.evaluate("document.getElementById('token').value = 'x'.repeat(40000); document.getElementById('submit').click()")
        browser.await_text("h1", "That token is wrong")
        self.assertFalse(browser.evaluate("document.getElementById('sign-in').hidden"))

    def test_a_replaced_token_is_reported_and_not_sent_again(self):
        first = self.start_with_token("--control-token-file", "token-of-yesterday")
        browser.open(self.url)
        browser.type_into("#token", "token-of-yesterday\n")
        browser.await_text("h1", "This member is alone")
        crash(first)
        browser.await_text("h1", "first is not responding")
        self.cluster.seed = None
        self.start_with_token("--control-token-file", "token-for-the-day")
        browser.await_text("h1", "The token is no longer accepted")
        self.assertTrue(browser.evaluate("document.getElementById('data').hidden"))
        self.reload()
        browser.type_into("#token", "token-for-the-day\n")
        browser.await_text("h1", "This member is alone")
        self.assertEqual(self.wrong_tokens(), [b"1"])

    def test_a_web_page_cannot_drain_the_member(self):
        self.start("first")
        browser.open(self.url)
        browser.await_text("h1", "This member is alone")
        self.assertEqual(browser.evaluate("fetch('drain', {method: 'POST', mode: 'no-cors'}).then(response => response.status)"), 403)


class Names(PageCase):
    def test_users_text_stays_text_with_only_control_characters_escaped(self):
        self.start("münchen-1")
        self.start(HOSTILE, "--zone", HOSTILE, "--service", HOSTILE)
        self.start("__proto__", "--metadata", "東京\x1b[2J\x85\u202e" + HOSTILE)
        browser.open(self.url)
        self.await_rows(["münchen-1", HOSTILE, "__proto__"])
        for selector in ("#members", "#events", "#ring", "#zones"):
            browser.await_text(selector, HOSTILE)
        browser.await_text("#ring", "__proto__: 33")
        self.assertEqual(self.cell("__proto__", "Metadata"), r"東京\x1b[2J\x85\u202e" + HOSTILE)
        self.assertTrue(browser.evaluate("!window.hacked && !document.querySelector('img')"))

    def test_similar_names_are_told_apart(self):
        families = [{POD + "x2k4p": "x2k4p", POD + "m9q7z": "m9q7z"},
                    {f"shop-{n}.shop.production.svc.cluster.local": f"-{n}" for n in (0, 1)},
                    {f"db-{n}.replicas.of.the.orders.{region}.example.com": region for n in (0, 1) for region in ("eu", "us")}]
        parts = {name: part for family in families for name, part in family.items()}
        for name in parts:
            self.start(name)
        for width in (1280, 390):
            browser.open(self.url, width=width)
            self.await_rows(parts)
            eventually(lambda: len(browser.texts(".label")) == len(parts))
            labels = dict(browser.evaluate(
                "[...document.querySelectorAll('.label')].map(label => [...label.children].slice(0, 2).map(each => each.textContent))"))
            self.assertEqual(len(set(labels.values())), len(parts), labels)
            for name, part in parts.items():
                self.assertIn(part, labels[name])
            self.assertLessEqual({"x2k4p", "m9q7z", "eu", "us"}, set(browser.texts("#members b")))

    def test_the_headline_shows_names_as_the_table_does(self):
        self.start("first")
        names = [POD * 2 + suffix for suffix in ("x2k4p", 'm9"q7z')]
        victims = [self.start(name) for name in names]
        browser.open(self.url)
        browser.await_text("h1", "All 3 members agree")
        self.await_serving(3)
        for victim in victims:
            crash(victim)
        browser.await_text("h1", f'"{names[1]}" and "{names[0]}" have failed')

    def test_nothing_scrolls_sideways_or_is_cut_off(self):
        service = "s" * 200
        for letter in "ab":
            self.start(letter * 255, "--zone", "z" * 64, "--named-service", f"{service}={letter * 100}:1", "--metadata", letter * 200)
        for width in (390, 1280):
            browser.open(f"{self.url}?key=acme&ring={service}", width=width)
            browser.await_text("#answer", "Fallback")
            self.stub_metrics([(f"number_of_things_{n}", {"service": service}, 1234567890) for n in range(30)])
            self.await_equal(lambda: len(browser.texts("#services td")), 30)
            self.assertEqual(browser.evaluate("""[...document.querySelectorAll('html, .scrolls, th, td')]
                .filter(each => each.scrollWidth > each.clientWidth).map(each => each.outerHTML.slice(0, 99))"""), [])

    def test_the_metrics_of_components_become_tables(self):
        self.start("first")
        browser.open(self.url)
        browser.await_text("h1", "This member is alone")
        self.stub_metrics([("fill", {}, 0.256), ("hits", {"cache": "users"}, 1234567), ("hits", {"cache": HOSTILE}, 1),
                           ("misses", {"cache": "users"}, 2)])
        browser.await_text("#services", "1,234,567")
        rows = browser.evaluate("[...document.querySelectorAll('#services tr')].map(row => [...row.cells].map(cell => cell.textContent))")
        self.assertEqual(rows, [["Fill"], ["0.26"], ["Cache", "Hits", "Misses"], ["users", "1,234,567", "2"], [HOSTILE, "1", ""]])


class Finding(PageCase):
    def test_the_search_matches_names_zones_addresses_and_states_in_any_case(self):
        self.start("München", "--zone", "eu-Central")
        self.start("paris", "--zone", "eu-west", "--service", "api.example:80")
        tell(self.start("tokyo"), "drain")
        browser.open(self.url)
        self.await_equal(lambda: self.cell("tokyo", "State"), "draining")
        address = self.cell("paris", "Address")
        for search, names in [(" MÜNCHEN ", ["München"]), ("EU-", ["München", "paris"]), ("central", ["München"]), (address, ["paris"]),
                              ("Drain", ["tokyo"]), ("drained", ["tokyo"]), ("Not serving", ["tokyo"]),
                              ("serving", ["München", "paris"]), ("API.", ["paris"]), ("nothing", [])]:
            browser.type_into("#find", search)
            self.await_rows(names)
            browser.await_text("#common", f"{len(names)} of 3 match")

    def test_the_legend_has_the_colour_of_each_zones_arc(self):
        zones = ["", *"abcdefgh"]
        for zone in zones:
            self.start("in-" + zone, *(["--zone", zone] if zone else []))
        browser.open(self.url)
        self.await_equal(lambda: browser.texts("#zones li"), ["no zone", *zones[1:]])

        def colours(selector, style):
            return browser.evaluate(f"[...document.querySelectorAll('{selector}')].map(each => getComputedStyle(each).{style})")
        legend = colours(".swatch", "backgroundColor")
        points = [(lightness, chroma * math.cos(math.radians(hue)), chroma * math.sin(math.radians(hue)))
                  for lightness, chroma, hue in (map(float, re.findall(r"[\d.]+", each)) for each in legend)]
        self.assertGreater(min(itertools.starmap(math.dist, itertools.combinations(points, 2))), 0.1, legend)  # In Oklab.
        self.await_equal(lambda: colours("#ring .zone", "color"), legend)


if not shutil.which(KIND.PROGRAM) or (KIND is Firefox and not importlib.util.find_spec("websocket")):
    print(f"SKIPPED: {KIND.PROGRAM} is not installed" + (", or python3-websocket" if KIND is Firefox else ""))
    sys.exit()

with KIND() as browser:
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
