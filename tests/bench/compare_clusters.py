"""Puts what bench_cluster and its yardstick printed side by side: a table, and a chart of detection times and false reports.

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
        "equal-timeouts": Style("memberlist, equal probes and timeouts", "#1f6fb2")}


def memberlist_version():
    package = subprocess.check_output(["dpkg-query", "-Wf", "${Version}", "golang-github-hashicorp-memberlist-dev"], text=True)
    return package.split("-")[0]


def starvation(runs):
    """Describes the experiment of starved_members.py, or returns None if it was not run."""
    rows = runs[0][2].get("starved")
    return rows and f"{rows[0]['starved']} of {rows[0]['n']} members starved"


def read(path):
    found = {}
    for line in open(path):
        row = json.loads(line)
        found.setdefault(row["what"], []).append(row)
    return found


def seconds(x):
    return f"{x:.2f} s"


def join(run):
    row = run["join"][0]
    return seconds(row["all_see_all_s"]) if row["complete"] else f"not after {row['all_see_all_s']:.0f} s"


def spread(rows):
    if not rows:
        return "not measured"
    unknown = sum(not r["complete"] for r in rows)
    times = [r["all_s"] for r in rows if r["complete"]]
    if not times:
        return f"never, {unknown} of {len(rows)}"
    text = f"{statistics.median(times):.2f} / {max(times):.2f} s"
    return text + (f", {unknown} never" if unknown else "")


def memory(run):
    row = run["idle"][0]
    ring = row.get("ring_kib")
    if ring is None:
        return f"{row['rss_kib']:.0f} KiB"
    return f"{row['rss_kib'] - ring:.0f} KiB and {ring:.0f} KiB of ring"


def table(runs, members, loss):
    under = f", {loss} % loss" if loss != "0" else ""
    rows = [(f"all see all after {members} joins to one seed", join)]
    if all("idle" in run for _, _, run in runs):
        rows += [
            ("idle, share of a core per member", lambda r: f"{r['idle'][0]['cpu_percent']:.3f} %"),
            ("idle, packets and bytes per member and second",
             lambda r: f"{r['idle'][0]['packets_per_s']:.1f}, {r['idle'][0]['bytes_per_s']:.0f}"),
            ("memory per member", memory)]
    rows += [("crash known to all survivors, median / worst", lambda r: spread(r.get("crash"))),
             ("the same, unreachable host", lambda r: spread(r.get("mute"))),
             ("failures reported about healthy members", lambda r: str(r["end"][0]["wrong_failures"]))]
    if starvation(runs):
        rows.append((f"the same, with {starvation(runs)}", lambda r: f"{r['starved'][0]['about_healthy']:,}"))
    titles = " | ".join(title for title, _, _ in runs)
    print(f"| {members} members in one process{under}, memberlist {memberlist_version()} | {titles} |\n|---|" + "--:|" * len(runs))
    for what, of in rows:
        print(f"| {what} | " + " | ".join(of(run) for _, _, run in runs) + " |")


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


def plot(path, runs, members):
    """One row for each cluster, with its detection times next to its false reports."""
    known_to_all = f"known to all of {members} members"
    panels = [(("Crashed process", known_to_all), seconds, "crash", "all_s"),
              (("Unresponsive member", known_to_all), seconds, "mute", "all_s")]
    if starvation(runs):
        panels.append((("False failure reports", f"with {starvation(runs)}"), "{:,}".format, "starved", "about_healthy"))
    left, step = 270, 210
    out = [f'<text x="12" y="26" font-size="16">lifering and memberlist {memberlist_version()} (lower is better)</text>']
    for row, (title, _, _) in enumerate(runs):
        out.append(f'<text x="{left - 12}" y="{row_position(row) + 4}" text-anchor="end">{title}</text>')
    for column, (heading, unit, what, key) in enumerate(panels):
        if not all(r.get("complete", True) for _, _, run in runs for r in run.get(what, [])):
            sys.exit("No chart was drawn, because a failure was not detected in time. Increase --limit.")
        out += panel(left + step * column, heading, unit, [(colour, [r[key] for r in run.get(what, [])]) for _, colour, run in runs])
    with open(path, "w") as file:
        file.write(f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {left + step * len(panels)} {row_position(len(runs))}" '
                   'font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="white"/>' + "".join(out) + "</svg>\n")


if __name__ == "__main__":
    size, percent_lost, picture, *paths = sys.argv[1:]
    results = [(*RUNS[os.path.basename(path)], read(path)) for path in paths]
    table(results, size, percent_lost)
    if picture:
        plot(picture, results, size)
