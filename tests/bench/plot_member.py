#!/usr/bin/env python3
"""Runs bench_member at several sizes, prints the medians, and draws examples/guide/sizes.svg. It takes three minutes.

    tests/bench/plot_member.py build/release/bin/bench_member
"""
import math
import pathlib
import re
import statistics
import subprocess
import sys

SIZES = [100, 300, 1000, 3000, 10000]
TURNS = 3
# The word before a figure in the output of bench_member, the title of its panel, and its unit.
PANELS = [("memory", "Memory, including the ring", "MiB"), ("idle", "Idle CPU usage", "% of a core"),
          ("rollout", "CPU usage in a 10-minute rollout", "% of a core")]
PANEL_WIDTH, TOP, BOTTOM = 290, 85, 210


def measure(size):
    outputs = [subprocess.check_output([sys.argv[1], str(size), "idle", "rollout"], text=True) for _ in range(TURNS)]
    medians = {word: statistics.median(float(re.search(word + r": ([\d.]+)", each)[1]) for each in outputs)
               for word, _, _ in PANELS}
    print(size, "members:", medians, flush=True)
    return medians


def panel(left, title, unit, values):
    """The sizes are on a logarithmic axis, and the values on a linear one that begins at zero."""
    points = [(left + 35 + 220 * math.log(size / SIZES[0], SIZES[-1] / SIZES[0]), BOTTOM - (BOTTOM - TOP) * value / max(values))
              for size, value in zip(SIZES, values)]
    yield f'<text x="{left + 145}" y="46" font-weight="bold">{title}</text><text x="{left + 145}" y="60">{unit}</text>'
    yield f'<line x1="{left + 20}" y1="{BOTTOM}" x2="{left + 270}" y2="{BOTTOM}" stroke="#999"/>'
    yield f'<polyline points="{" ".join(f"{x:.0f},{y:.0f}" for x, y in points)}" fill="none" stroke="#0b6e4f" stroke-width="2"/>'
    for (x, y), size, value in zip(points, SIZES, values):
        yield f'<circle cx="{x:.0f}" cy="{y:.0f}" r="4" fill="#0b6e4f"/><text x="{x - 8:.0f}" y="{y - 9:.0f}">{value:.2g}</text>'
        yield f'<text x="{x:.0f}" y="{BOTTOM + 17}">{size:,}</text>'
    yield f'<text x="{left + 145}" y="{BOTTOM + 36}">Cluster size (log scale)</text>'


results = [measure(size) for size in SIZES]
width = PANEL_WIDTH * len(PANELS)
parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} 260" font-family="sans-serif" font-size="11" text-anchor="middle">',
         '<rect width="100%" height="100%" fill="white"/>',
         f'<text x="{width // 2}" y="22" font-size="15">Resource usage of one member with simulated peers</text>']
for position, (word, title, unit) in enumerate(PANELS):
    parts += panel(position * PANEL_WIDTH, title, unit, [each[word] for each in results])
(pathlib.Path(__file__).resolve().parents[2] / "examples/guide/sizes.svg").write_text("\n".join(parts) + "\n</svg>\n")
