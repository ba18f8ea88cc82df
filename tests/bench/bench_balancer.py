#!/usr/bin/env python3
"""Runs bench_balancer, prints the figures for examples/guide/measurements.md, and draws balancer.svg beside that page.

    python3 tests/bench/bench_balancer.py build/release/bin/bench_balancer [SEED]
"""
import concurrent.futures
import math
import pathlib
import subprocess
import sys

ROWS = [("the ring alone: median minute", "ring", "busiest"),
        ("the ring alone: 95th percentile", "ring", "busiest_p95"),
        ("shared: median minute", "shared", "median"),
        ("shared: 95th percentile", "shared", "p95"),
        ("one owner: 95th percentile", "one_owner", "busiest_p95"),
        ("one owner, relative to the largest tenant: median minute", "one_owner", "median"),
        ("the same: 95th percentile", "one_owner", "p95"),
        ("shared: tenants moved in an hour of drift, %", "shared", "tenants_moved"),
        ("shared: load moved in an hour at constant rates, %", "shared", "load_moved"),
        ("one owner: the same", "one_owner", "load_moved"),
        ("shared: seconds to balance after the start", "shared", "start"),
        ("shared: after a jump", "shared", "jump"),
        ("shared: after a crash", "shared", "crash"),
        ("one owner: after the start", "one_owner", "start"),
        ("one owner: after a jump", "one_owner", "jump"),
        ("one owner: after a crash", "one_owner", "crash")]
LINES = [("ring", "no balancer", "#888"), ("one_owner", "single owner", "#d9822b"), ("shared", "shared", "#1f6fb2")]


def run(*words):
    """Returns the fields of each line that bench_balancer prints."""
    lines = subprocess.check_output([sys.argv[1], *words], text=True).splitlines()
    return [dict(pair.split("=") for pair in line.split()) for line in lines]


def measure(workload):
    """Returns the figures of one workload by scheme and name."""
    return {each["scheme"]: each for each in run((sys.argv[2:] or ["1"])[0], str(workload))}


def print_faults(runs):
    sizes = list(dict.fromkeys(each["members"] for each in runs))
    print("\n| ring; one owner; shared |", " | ".join(f"{size} members" for size in sizes), "| worst ratio |")
    print("|---|" + "--:|" * (len(sizes) + 1))
    for name in dict.fromkeys(each["fault"] for each in runs):
        own = [each for each in runs if each["fault"] == name]
        cells = ["; ".join(each["p95"] for each in own if each["members"] == size) for size in sizes]
        print(f"| `{name}` |", " | ".join(cells), "|", max(float(each["worst_ratio"]) for each in own if each["scheme"] != "ring"), "|")


def title(result):
    ring = result["ring"]
    return f"{ring['members']}, {int(ring['tenants']):,}, {'Azure' if ring['skew'] == '-1' else ring['skew']}"


def plot(result):
    traces = {scheme: [float(value) for value in each["trace"].split(",")[:-1]] for scheme, each in result.items()}
    top = math.ceil(2 * max(max(trace) for trace in traces.values())) / 2
    x = lambda second: 50 + 1.5 * second
    y = lambda value: round(260 - 220 * (value - 1) / (top - 1), 1)
    text = lambda left, height, words, more="": f'<text x="{left}" y="{height}" {more}>{words}</text>'
    parts = ['<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 700 300" font-family="sans-serif" font-size="12">',
             '<rect width="700" height="300" fill="white"/>',
             text(50, 20, f"Load of the busiest member / mean load (members, tenants, skew: {title(result)})", 'font-weight="bold"')]
    for value in [1.2] + [half / 2 for half in range(2, int(2 * top) + 1)]:
        parts += [f'<path d="M50 {y(value)}H590" stroke="#ddd"/>', text(22, y(value) + 4, f"{value:.1f}")]
    for second, event in [(0, "start"), (120, "tenant load spike"), (240, "member crash"), (360, "")]:
        parts += [f'<path d="M{x(second)} 40V264" stroke="#ddd"/>', text(x(second) - 4, 280, f"{second} s {event}")]
    for index, (scheme, label, colour) in enumerate(LINES):
        points = " ".join(f"{x(second)},{y(value)}" for second, value in enumerate(traces[scheme]))
        parts += [f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>',
                  text(600, 130 + 20 * index, label, f'fill="{colour}"')]
    return "\n".join(parts + ["</svg>\n"])


with concurrent.futures.ThreadPoolExecutor(2) as pool:  # The largest workload takes longest, so it starts first.
    faults = pool.submit(run, "faults")
    results = list(pool.map(measure, range(5, -1, -1)))[::-1]
print("| members, tenants, skew |", " | ".join(map(title, results)), "|")
print("|---|" + "--:|" * len(results))
for label, scheme, name in ROWS:
    print(f"| {label} |", " | ".join(result[scheme][name] for result in results), "|")
print_faults(faults.result())
(pathlib.Path(__file__).resolve().parents[2] / "examples/guide/balancer.svg").write_text(plot(results[1]))
