"""The page of metrics, the alerts and the dashboard, against running members and a real Prometheus.

    python3 monitoring_test.py ALL_COMPONENTS LIFERING_CACHE
"""
import contextlib
import json
import pathlib
import re
import shutil
import sys
import tempfile
import time
import unittest
import urllib.parse

import metrics_page
from metrics_page import CACHE_TARGET, EXAMPLES, IP, SERVICE_TARGETS, get, label_names
from servers import start, wait_until

PROGRAMS = sys.argv[1:3]
ALERTS = (EXAMPLES / "deploy/alerts.yml").read_text()
ALERTS_TEST = (EXAMPLES / "deploy/alerts_test.yml").read_text()
DASHBOARD = json.loads((EXAMPLES / "deploy/dashboard.json").read_text())
PANELS = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
PROMETHEUS = f"{IP}:17953"

if not shutil.which("prometheus"):
    sys.exit("SKIPPED: Prometheus is not installed")


def query_prometheus(path, **parameters):
    """Returns None if Prometheus doesn't respond, or rejects the query."""
    return json.loads(get(f"http://{PROMETHEUS}/api/v1/{path}?{urllib.parse.urlencode(parameters)}") or "{}").get("data")


def graph(target, job):
    """The labels of the lines that Grafana would draw for one query of a panel."""
    query = target["expr"].replace("$job", job).replace("$__rate_interval", "1m")
    now = int(time.time())
    response = query_prometheus("query_range", query=query, start=now - 300, end=now, step=1)
    return [line["metric"] for line in response["result"]] if response else []


def targets_of(title):
    return next(panel["targets"] for panel in PANELS if panel["title"] == title)


class Monitoring(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cleanup = contextlib.ExitStack()
        cls.addClassCleanup(cleanup.close)
        directory = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        cls.metrics = metrics_page.start_members(cleanup, *PROGRAMS)
        # The shipped configuration shows the setting in a comment.
        token_setting = re.search(r"# (\w+): \{(\w+): /", (EXAMPLES / "deploy/prometheus.yml").read_text())
        (directory / "token").write_text(metrics_page.READ_TOKEN + "\n")
        (directory / "prometheus.yml").write_text(json.dumps({
            "global": {"scrape_interval": "3s", "evaluation_interval": "3s"},
            "rule_files": [str(EXAMPLES / "deploy/alerts.yml")],
            "scrape_configs": [{"job_name": "service", "static_configs": [{"targets": SERVICE_TARGETS}],
                                token_setting[1]: {token_setting[2]: "token"}},
                               {"job_name": "tokenless", "static_configs": [{"targets": SERVICE_TARGETS}]},
                               {"job_name": "cache", "static_configs": [{"targets": [CACHE_TARGET]}]}]}))
        start(cleanup, ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=error",
                        f"--web.listen-address={PROMETHEUS}"], cwd=directory)
        wait_until(lambda: query_prometheus("rules"), "Prometheus runs")

    def test_page_lists_the_metrics_that_members_serve(self):
        def words(page):  # The formatter wraps lines and escapes characters.
            return page.replace("\\", "").split()

        self.assertEqual(words(metrics_page.PAGE.read_text()), words(metrics_page.page_of(self.metrics)),
                         "To renew the page: cmake --build --preset dev --target metrics_page")

    def test_alerts_and_their_tests_use_only_existing_metrics_and_labels(self):
        for name, labels in re.findall(r"\b(lifering_\w+)(\{[^}]*\})?", ALERTS + ALERTS_TEST):
            self.assertIn(name, self.metrics.keys())
            self.assertLessEqual(label_names(labels) - {"job", "instance"}, self.metrics[name].labels, name)

    def test_each_alert_has_a_test_and_a_row_in_the_runbook(self):
        names = set(re.findall(r"- alert: (\w+)", ALERTS))
        self.assertEqual(names, set(re.findall(r'alertname="(\w+)"', ALERTS_TEST)))
        first_cells = re.findall(r"^\|([^|\n]*)", (EXAMPLES / "guide/runbook.md").read_text(), re.M)
        self.assertEqual(names, set(re.findall(r"`(Lifering\w+)`", "".join(first_cells))))

    def test_prometheus_evaluates_each_alert(self):
        def health():
            groups = (query_prometheus("rules") or {"groups": []})["groups"]
            return [rule["health"] for group in groups for rule in group["rules"]]

        wait_until(lambda: graph(targets_of("Members")[0], "service"), "the members have been scraped")
        wait_until(lambda: health() == ["ok"] * ALERTS.count("- alert: "), "all rules have been evaluated without an error")

    def test_dashboard_offers_each_cluster(self):
        variable = next(each for each in DASHBOARD["templating"]["list"] if each["name"] == "job")
        metric, label = re.fullmatch(r"label_values\((\w+), (\w+)\)", variable["query"]).groups()
        wait_until(lambda: query_prometheus(f"label/{label}/values", **{"match[]": metric}) == ["cache", "service", "tokenless"], "all are offered")

    def test_each_dashboard_query_returns_series_with_the_labels_that_its_legend_uses(self):
        for panel in PANELS:
            for target in panel["targets"]:
                in_legend = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
                wait_until(lambda: any(in_legend <= line.keys() for line in graph(target, "service")), f"{target} draws a line")
                self.assertEqual(graph(target, "another"), [], f"{target} shows other clusters too")

    def test_without_the_token_only_the_panel_of_the_hottest_tenants_is_empty(self):
        def empty_panels():
            return [panel["title"] for panel in PANELS if not all(graph(target, "tokenless") for target in panel["targets"])]

        wait_until(lambda: len(empty_panels()) <= 1, "the other panels draw lines")
        self.assertEqual(empty_panels(), ["Hottest tenants"])

    def test_dashboard_shows_lifering_cache_too(self):
        for title in "Hit rate", "Gets and loads", "Memory", "Serving nodes":
            wait_until(lambda: graph(targets_of(title)[0], "cache"), f"the panel '{title}' draws a line")


unittest.main(argv=sys.argv[:1], verbosity=2, warnings="ignore")
