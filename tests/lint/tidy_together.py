"""Runs clang-tidy on some C++ files, and reports findings in those files only.

    tidy_together.py BUILD_DIRECTORY FILE...

Parsing the standard library takes most of the time. The sources of one target are therefore checked as one translation unit,
as they are built, and a header is checked on its own only if no such unit includes it.
"""
import collections
import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import sys

BUILD = pathlib.Path(sys.argv[1])
FILES = [pathlib.Path(each).resolve() for each in sys.argv[2:]]
FILTER = "(^|/)(" + "|".join(map(re.escape, sys.argv[2:])) + ")$"
INCLUDED = re.compile(r"^\.+ (.*)\n", re.MULTILINE)  # What -H prints.


def tidy(unit):
    """Checks these files as one unit. Returns whether they are clean, and all files that the unit consists of."""
    options = ["-Wno-everything", "-H", *(f"--include={each}" for each in unit[:-1])]
    run = subprocess.run(["clang-tidy-22", "--quiet", "-p", BUILD, f"--header-filter={FILTER}", unit[-1],
                          *(f"--extra-arg={each}" for each in options)], capture_output=True, text=True)
    if run.returncode != 0:
        print(run.stdout + INCLUDED.sub("", run.stderr), flush=True)
    return run.returncode == 0, {*unit, *(pathlib.Path(each).resolve() for each in INCLUDED.findall(run.stderr))}


def units_of(sources):
    """Groups the sources that the build compiles with the same command for the same target."""
    commands = {pathlib.Path(each["directory"], each["file"]).resolve(): re.sub(r"\.dir/.*", "", each["command"])
                for each in json.loads((BUILD / "compile_commands.json").read_text())}
    units = collections.defaultdict(list)
    for each in sources:
        units[commands.get(each, each)].append(each)
    return units.values()


with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
    results = list(pool.map(tidy, units_of(each for each in FILES if each.suffix == ".cpp")))
    checked = set().union(*(files for _, files in results))
    results += pool.map(tidy, ([each] for each in FILES if each not in checked))
sys.exit(not all(is_clean for is_clean, _ in results))
