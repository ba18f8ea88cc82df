"""Writes examples/guide/metrics.md from what running members serve. The build's target `metrics_page` runs it.

    python3 metrics_page.py ALL_PARTS LIFERING_CACHE
"""
import contextlib
import dataclasses
import os
import pathlib
import re
import subprocess
import sys
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
from servers import start, wait_until

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"
PAGE = EXAMPLES / "guide/metrics.md"

# A loopback address that no other test has, so the ports there are free.
IP = "127.%d.%d.%d" % (128 + (os.getpid() >> 16), os.getpid() >> 8 & 255, os.getpid() & 255)
SERVICE_TARGETS, CACHE_TARGET = [f"{IP}:17947", f"{IP}:17948"], f"{IP}:17949"

# These have no series until something has happened, which all_parts brings about.
OCCASIONAL = {"lifering_balancer_tenant_load", "lifering_ownership_waiting_for", "lifering_routing_claim", "lifering_routing_dedicated",
              "lifering_routing_pin"}

INTRODUCTION = """\
# Metrics

<!-- The build's target metrics_page writes this page. Edit the texts in the code, or tests/operations/metrics_page.py. -->
Look up any metric that a member's [control address](http.md) serves at `/metrics`. Its labels are in braces. Counters begin at 0 when
their process starts. [Monitoring](deploying.md#monitoring) says how to collect them, and which to watch.
"""

# A heading, the names that belong under it, and a first paragraph. A metric goes to the last section that matches.
SECTIONS = [
    ("Every member", "", "[metrics.hpp](../../include/lifering/cluster/metrics.hpp) explains the reasons for which input is dropped."),
    ("Pins and claims", "lifering_routing_", "These have one series for each [pin](balancer.md), claim or dedicated member of the cluster."),
    ("Ownership", "lifering_ownership_", "A member has these for each [ownership](ownership.md) object. `group` is that object's name."),
    ("Tenants", "lifering_tenants_", "A member has these for each [tenants](tenants.md) object, beside those of ownership."),
    ("The cache", "lifering_cache_",
     "`service` is the name of the cache node, and `cache` that of one [cache](cache.md) on it. `lifering-cache` counts hits and misses without\n"
     "these labels, has no loads, and is the only one that has clients."),
    ("The balancer", "lifering_balancer_", "A member has these if it runs a [balancer](balancer.md)."),
    ("HAProxy and nginx", "lifering_table_", "The [scripts for proxies](proxies.md) serve these on the proxy's own port."),
]


@dataclasses.dataclass
class Metric:
    kind: str
    meaning: str
    labels: set = dataclasses.field(default_factory=set)


def get(url):
    """Returns the body, or an empty text if there is no good answer."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as answer:
            return answer.read().decode()
    except OSError:
        return ""


def label_names(series):
    return set(re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', series))


def start_members(cleanup, all_parts, lifering_cache):
    """Starts the programs, which serve SERVICE_TARGETS and CACHE_TARGET, and returns all metrics by their names."""
    programs = [start(cleanup, [all_parts, *SERVICE_TARGETS]),
                start(cleanup, [lifering_cache, "--name=c", "--cluster=cache", f"--bind={IP}:17950", f"--peers={IP}:17951",
                                f"--clients={IP}:17952", f"--control={CACHE_TARGET}", "--log=error"], stdout=subprocess.DEVNULL)]
    metrics = {}

    def scrape(target):
        assert all(program.poll() is None for program in programs), "a program has ended"
        time.sleep(0.1)
        text = get(f"http://{target}/metrics")
        for name, meaning, kind in re.findall(r"^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)$", text, re.M):
            metrics.setdefault(name, Metric(kind, meaning))
        for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.M):
            metrics[name].labels |= label_names(labels)
        return text

    wait_until(lambda: all(map(scrape, SERVICE_TARGETS)) and OCCASIONAL <= metrics.keys(), "the occasional metrics have appeared")
    wait_until(lambda: "lifering_cache_clients" in scrape(CACHE_TARGET), "lifering-cache runs")
    for name, meaning in re.findall(r'gauge\("(\w+)", "(.*)", function', (EXAMPLES.parent / "lib/proxies/lifering/follower.lua").read_text()):
        metrics[name] = Metric("gauge", meaning, {"backend"})
    return metrics


def page_of(metrics):
    rows = {heading: "" for heading, _, _ in SECTIONS}
    for name, metric in sorted(metrics.items()):
        heading = [heading for heading, names, _ in SECTIONS if re.match(names, name)][-1]
        labels = "{" + ", ".join(sorted(metric.labels)) + "}" if metric.labels else ""
        rows[heading] += f"| `{name}{labels}` | {metric.kind} | {metric.meaning} |\n"
    return INTRODUCTION + "".join(f"\n## {heading}\n\n{paragraph}\n\n| Name | Type | Meaning |\n|---|---|---|\n{rows[heading]}"
                                  for heading, _, paragraph in SECTIONS)


if __name__ == "__main__":
    with contextlib.ExitStack() as cleanup:
        PAGE.write_text(page_of(start_members(cleanup, *sys.argv[1:])))
