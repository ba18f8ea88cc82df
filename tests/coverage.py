"""Prints, for each directory of lib/, the share of its lines and branches that the tests have run.

    coverage.py SHORT.json ALL.json

The arguments are gcovr's summaries after the short tests and after all tests; `tests/run.sh coverage` makes them. The
exit code is 1 if a directory has less than its minimum.
"""

import collections
import json
import pathlib
import re
import sys

SHORT_MINIMUM = 75  # Percent of the lines.
ALL_MINIMUM = 95
# The short run builds nothing that needs libpq or libcurl, and of the programs only the agent.
NOT_IN_THE_SHORT_RUN = {"lib/components/ownership/stores", "lib/programs"}


def counts_by_directory(summary):
    directories = collections.defaultdict(collections.Counter)
    for file in json.loads(pathlib.Path(summary).read_text())["files"]:
        directory = re.match(r"lib/(core/|components/)?\w+(/stores)?", file["filename"])[0]
        directories[directory].update({name: file[name] for name in ("line_total", "line_covered", "branch_total", "branch_covered")})
    return directories


def percent(counts, kind):
    return 100 * counts[f"{kind}_covered"] / max(1, counts[f"{kind}_total"])


def main():
    short, everything = map(counts_by_directory, sys.argv[1:])
    print(f"{'':39}{'short tests':>20}{'with the long tests':>22}")
    print(f"{'directory':32}{'lines':>7}{'lines':>10}{'branches':>10}{'lines':>12}{'branches':>10}")
    too_low = []
    for directory, counts in sorted(everything.items()):
        print(f"{directory:32}{counts['line_total']:7}{percent(short[directory], 'line'):9.1f}%{percent(short[directory], 'branch'):9.1f}%"
              f"{percent(counts, 'line'):11.1f}%{percent(counts, 'branch'):9.1f}%")
        if percent(short[directory], "line") < SHORT_MINIMUM and directory not in NOT_IN_THE_SHORT_RUN:
            too_low.append(f"The short tests run less than {SHORT_MINIMUM}% of the lines of {directory}.")
        if percent(counts, "line") < ALL_MINIMUM:
            too_low.append(f"All tests together run less than {ALL_MINIMUM}% of the lines of {directory}.")
    if too_low:
        sys.exit("\n".join(too_low))


if __name__ == "__main__":
    main()
