"""Draws what bench_member measures at several sizes, in about two minutes: plot_member.py BENCH_MEMBER FILE.svg"""
import re
import subprocess
import sys

SIZES = [100, 1000, 2000, 5000, 10000]
# The title of each panel, and its lines: the word in the program's output, and the label.
PANELS = [("heap, MiB", [("heap", "")]),
          ("share of a core, %", [("rollout", "in a rollout"), ("idle", "at rest")]),
          ("seconds", [("/status", "status"), ("leave", "leave")])]

outputs = [subprocess.check_output([sys.argv[1], str(size), "idle", "status", "rollout", "leave"], text=True) for size in SIZES]
print(*outputs, sep="\n")
shapes = []
for number, (title, lines) in enumerate(PANELS):
    left, width, bottom, height = 40 + 290 * number, 220, 200, 150
    values = {word: [float(re.search(rf"^{word}: (?:.* in )?([\d.]+)", each, re.M)[1]) for each in outputs] for word, _ in lines}
    top = int(max(map(max, values.values()))) + 1
    shapes.append(f'<text x="{left}" y="28" font-weight="bold">{title}</text>')
    for tick in range(0, top + 1, 1 + top // 6):
        y = bottom - height * tick / top
        shapes.append(f'<path d="M{left},{y:.0f}h{width}" stroke="#ddd"/>'
                      f'<text x="{left - 6}" y="{y + 4:.0f}" text-anchor="end">{tick}</text>')
    for size, label in (0, "0"), (5000, "5,000"), (10000, "10,000 members"):
        shapes.append(f'<text x="{left + width * size / SIZES[-1]:.0f}" y="{bottom + 18}" text-anchor="middle">{label}</text>')
    for (word, label), colour in zip(lines, ["#0b6e4f", "#b3541e"]):
        points = [(left + width * size / SIZES[-1], bottom - height * value / top) for size, value in zip(SIZES, values[word])]
        shapes.append(f'<polyline points="{" ".join(f"{x:.0f},{y:.0f}" for x, y in points)}" fill="none" stroke="{colour}"/>')
        shapes += [f'<circle cx="{x:.0f}" cy="{y:.0f}" r="3" fill="{colour}"/>' for x, y in points]
        x, y = points[-1]
        below = word == "leave"
        shapes.append(f'<text x="{x:.0f}" y="{y + (40 if below else -8):.0f}" text-anchor="end" fill="{colour}">{label}</text>')
with open(sys.argv[2], "w") as file:
    file.write('<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 232" font-family="sans-serif" font-size="12">'
               f'<rect width="100%" height="100%" fill="white"/>{"".join(shapes)}</svg>\n')
