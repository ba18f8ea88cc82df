"""Draws the picture in README.md: python3 tests/guide/draw_overview.py > examples/guide/overview.svg"""
import itertools
import math

INK, GREY = "#1f2328", "#8c959f"
COLORS = {"a": "#0072b2", "b": "#c25400", "c": "#00855f", "d": "#a8508c"}
FAILED = "e"
SEGMENTS = "acbdabcdbadcbcad"  # The owner of each segment of the ring, clockwise from the top.
KEY_SEGMENT = 12
CENTER_Y, RADIUS = 100, 68


def on_circle(x, turns):
    angle = 2 * math.pi * turns
    return round(x + RADIUS * math.sin(angle), 1), round(CENTER_Y - RADIUS * math.cos(angle), 1)


def text(x, y, content, color=INK, size=15, weight="normal"):
    print(f'<text x="{x:g}" y="{y:g}" fill="{color}" font-size="{size}" font-weight="{weight}">{content}</text>')


def path(steps, color, width=1.5):
    print(f'<path d="{steps}" fill="none" stroke="{color}" stroke-width="{width}"/>')


def arrow(start, end, y, color=GREY):
    path(f"M{start:g} {y} H{end:g} m-7 -5 l7 5 l-7 5", color, 2)


def member(x, y, name):
    print(f'<circle cx="{x}" cy="{y}" r="17" fill="{COLORS.get(name, "#d0d7de")}"/>')
    text(x, y + 5, name, "white" if name in COLORS else GREY, 16, "bold")


def caption(x, title, line):
    text(x, 208, title, size=17, weight="bold")
    text(x, 230, line)


def members(x):
    points = {name: on_circle(x, i / 5) for i, name in enumerate([*COLORS, FAILED])}
    for one, other in itertools.combinations(COLORS, 2):
        path("M{} {} L{} {}".format(*points[one], *points[other]), GREY)
    for name, point in points.items():
        member(*point, name)
    text(points[FAILED][0], points[FAILED][1] - 23, "failed", GREY, 13)


def ring(x, highlighted=None):
    for i, owner in enumerate(SEGMENTS):
        (x1, y1), (x2, y2) = (on_circle(x, (i + offset) / len(SEGMENTS)) for offset in (0.04, 0.96))
        color = COLORS[owner] if highlighted in (None, i) else "#e1e5ea"
        path(f"M{x1} {y1} A{RADIUS} {RADIUS} 0 0 1 {x2} {y2}", color, 20)
        if highlighted is None:
            label_x, label_y = on_circle(x, (i + 0.5) / len(SEGMENTS))
            text(label_x, label_y + 4, owner, "white", 12)


def lookup(x):
    ring(x, KEY_SEGMENT)
    hit_x, hit_y = on_circle(x, (KEY_SEGMENT + 0.5) / len(SEGMENTS))
    text(hit_x - 52, hit_y - 11, '"user:42"')
    arrow(hit_x - 85, hit_x - 13, hit_y, INK)
    arrow(hit_x + 14, x - 21, hit_y, INK)
    member(x, hit_y, SEGMENTS[KEY_SEGMENT])
    text(x, hit_y + 35, "owner", size=13)


print('<svg xmlns="http://www.w3.org/2000/svg" width="840" height="248" viewBox="0 0 840 248"'
      ' font-family="sans-serif" text-anchor="middle">')
print('<rect width="840" height="248" rx="8" fill="white"/>')
members(130)
caption(130, "Members", "Gossip detects failures.")
arrow(240, 295, CENTER_Y)
ring(400)
caption(400, "Ring", "All members compute the same ring.")
lookup(725)
caption(695, "Key", "A local lookup returns the owner.")
print("</svg>")
