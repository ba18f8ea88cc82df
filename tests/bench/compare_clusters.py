"""Puts the results of bench_cluster.sh side by side: a table, and a chart of detection times and false reports.

    compare_clusters.py MEMBERS LOSS PICTURE RESULT...

Each result file is named as one of the keys of RUNS. An empty PICTURE means none.
"""
import collections
import json
import os
import statistics
import subprocess
import sys

Style = collections.namedtuple("Style", "title colour")
RUNS = {"lifering": Style("lifering", "#0b6e4f"),
        "defaults": Style("memberlist, defaults", "#b3541e"),
        "equal-probes": Style("memberlist, equal probes", "#5b4b9e"),
        "equal-timeouts": Style("memberlist, equal probes and timeouts", "#1f6fb2"),
        "erlang": Style("Erlang", "#a2003e")}


def memberlist_version():
    package = subprocess.check_output(["dpkg-query", "-Wf", "${Version}", "golang-github-hashicorp-memberlist-dev"], text=True)
    return package.split("-")[0]


def read(path):
    found = {}
    for line in open(path):
        row = json.loads(line)
        found.setdefault(row["what"], []).append(row)
    return found


def seconds(x):
    return f"{x:.2f} s" if x >= 1 else f"{1000 * x:.3g} ms"


def join(rows):
    row = rows[0]
    return seconds(row["all_see_all_s"]) if row["complete"] else f"not after {row['all_see_all_s']:.0f} s"


def spread(rows):
    times = [row["all_s"] for row in rows]
    return f"{seconds(statistics.median(times))} / {seconds(max(times))}"


def evictions(rows):
    return f"{sum(row['evicted'] for row in rows)} of {len(rows)}"


def memory(rows):
    total, ring = rows[0]["rss_kib"], rows[0].get("ring_kib")
    return f"{total:.0f} KiB" if ring is None else f"{total - ring:.0f} KiB and {ring:.0f} KiB of ring"


def table(runs, members, loss):
    together = f"{members} members in one process" + (f", {loss} % loss" if loss != "0" else "")
    rows = [("crash", "{n} processes: crash known to all, median / worst", spread),
            ("hang", "the same for a hung process", spread),
            ("reset", "evictions after a reset of a member's connections", evictions),
            ("reject", "the same, while a firewall rejects its packets for 200 ms", evictions),
            ("starved", "false reports with {starved} of {n} members starved", lambda r: f"{r[0]['about_healthy']:,}"),
            ("join", together + ": all have joined through one seed", join),
            ("idle", "idle, share of a core per member", lambda r: f"{r[0]['cpu_percent']:.3f} %"),
            ("idle", "idle, packets and bytes per member and second", lambda r: f"{r[0]['packets_per_s']:.1f}, {r[0]['bytes_per_s']:.0f}"),
            ("idle", "memory per member", memory),
            ("end", "false reports", lambda r: str(r[0]["wrong_failures"]))]
    titles = " | ".join(title for title, _, _ in runs)
    print(f"| memberlist {memberlist_version()} | {titles} |\n|---|" + "--:|" * len(runs))
    for what, title, of in rows:
        if first := runs[0][2].get(what):
            print(f"| {title.format(**first[0])} | " + " | ".join(of(run[what]) if what in run else "–" for _, _, run in runs) + " |")


def panel(left, heading, unit, series):
    """Draws a bar for the median of each (colour, values), and a mark for each of several values."""
    end = max((value for _, values in series for value in values), default=0) or 1
    scale = 140 / end
    yield f'<text x="{left}" y="56" font-weight="bold">{heading[0]}</text><text x="{left}" y="72">{heading[1]}</text>'
    for row, (colour, values) in enumerate(series):
        if not values:
            continue
        y, median = row_position(row), statistics.median(values)
        yield f'<rect x="{left}" y="{y - 9}" width="{max(median * scale, 1):.1f}" height="18" fill="{colour}" fill-opacity="0.4"/>'
        if len(values) > 1:
            yield from (f'<circle cx="{left + value * scale:.1f}" cy="{y}" r="2" fill="{colour}"/>' for value in values)
        yield f'<text x="{left + max(values) * scale + 8:.1f}" y="{y + 4}">{unit(median)}</text>'


def row_position(row):
    return 96 + 28 * row


def plot(path, runs):
    """One row for each cluster, with its detection times next to its false reports."""
    known_to_all = f"known to all of {runs[0][2]['crash'][0]['n']} members"
    panels = [(("Crashed process", known_to_all), seconds, "crash", "all_s"),
              (("Hung process", known_to_all), seconds, "hang", "all_s")]
    if starved := runs[0][2].get("starved"):
        heading = "False failure reports", "with {starved} of {n} members starved".format(**starved[0])
        panels.append((heading, "{:,}".format, "starved", "about_healthy"))
    left, step = 270, 210
    out = [f'<text x="12" y="26" font-size="16">lifering, memberlist {memberlist_version()} and Erlang (lower is better)</text>']
    for row, (title, _, _) in enumerate(runs):
        out.append(f'<text x="{left - 12}" y="{row_position(row) + 4}" text-anchor="end">{title}</text>')
    for column, (heading, unit, what, key) in enumerate(panels):
        out += panel(left + step * column, heading, unit, [(colour, [r[key] for r in run.get(what, [])]) for _, colour, run in runs])
    with open(path, "w") as file:
        file.write(f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {left + step * len(panels)} {row_position(len(runs))}" '
                   'font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="white"/>' + "".join(out) + "</svg>\n")


if __name__ == "__main__":
    size, percent_lost, picture, *paths = sys.argv[1:]
    results = [(*RUNS[os.path.basename(path)], read(path)) for path in paths]
    table(results, size, percent_lost)
    if picture:
        plot(picture, results)
