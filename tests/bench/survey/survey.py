"""Times every feature beside a peer or a yardstick, and prints the worst ratio first.

    survey.py DIRECTORY_OF_THE_PROGRAMS [PART...]

The parts are rings, clusters, state, caches, grpc, routers, limiters, cache_servers, groupcache and tools. The variable ONLY may have a
pattern for the rows. Each figure is CPU time. All processes share one core, because waking another core costs more than a request,
and varies. It needs root, for a network namespace.
"""
import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / each) for each in ("support/hosts", "bench")]
import namespaces
from cache_servers import cache_servers
from groupcache import groupcache
from limiters import limiters
from measuring import Row, is_wanted
from routers import routers
from tools import tools


def library(part):
    def rows(programs, *_):
        for line in subprocess.check_output([programs / "bench_survey", part], text=True).splitlines():
            name, ours, yardstick, theirs = line.split("\t")
            yield Row(name, float(ours), yardstick, float(theirs))
    return rows


def duration(nanoseconds):
    unit, size = next((each for each in (("s", 1e9), ("ms", 1e6), ("µs", 1e3)) if nanoseconds >= each[1]), ("ns", 1))
    return f"{nanoseconds / size:.{1 if nanoseconds < 10 * size else 0}f} {unit}"


PARTS = {**{name: library(name) for name in ("rings", "clusters", "state", "caches", "grpc")},
         **{each.__name__: each for each in (routers, limiters, cache_servers, groupcache, tools)}}

namespaces.isolate()
os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
rows = []
for name in sys.argv[2:] or PARTS:
    print(f"Timing {name}", file=sys.stderr)
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        rows += [row for row in PARTS[name](pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(directory), cleanup) if is_wanted(row.name)]
print("| Ratio | Case | CPU time | Beside | CPU time |\n| --: | --- | --: | --- | --: |")
for ratio, row in sorted(((row.nanoseconds / row.yardstick_nanoseconds, row) for row in rows), reverse=True):
    print(f"| {ratio:.2f} | {row.name} | {duration(row.nanoseconds)} | {row.yardstick} | {duration(row.yardstick_nanoseconds)} |")
