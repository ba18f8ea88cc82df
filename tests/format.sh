#!/usr/bin/env bash
# Formats the C++ lines that have changed since release 0.2.0 with clang-format, as configured in .clang-format. The older
# lines keep the layout of an older clang-format.
#
#   bash tests/format.sh [--check]
#
# With --check, the script changes nothing, and fails if such a line is not formatted. Other versions of clang-format break
# some lines differently, so the exit code is 77 if the required version is not installed.
set -euo pipefail

formatter=clang-format-22
since=afc3d747
cd "$(dirname "${BASH_SOURCE[0]}")/.."

command -v "$formatter" >/dev/null || { echo "SKIPPED: $formatter is not installed."; exit 77; }
# shellcheck source=/dev/null
source tests/support/require_commit.sh
require_commit "$since"

# Prints one line for each file, with its changed ranges as options of clang-format.
list_changes() {
  git diff --unified=0 --find-renames --no-prefix --no-color --no-ext-diff "$since" -- '*.[ch]pp' | awk '
    function flush() { if (ranges) print file ranges; ranges = "" }
    /^[+][+][+] / { flush(); file = $2 }
    /^@@ / { if (split(substr($3, 2), at, ",") == 1) at[2] = 1; if (at[2] > 0) ranges = ranges " --lines=" at[1] ":" at[1] + at[2] - 1 }
    END { flush() }'
  git ls-files --others --exclude-standard -- '*.[ch]pp'
}
format_changes() { list_changes | xargs --no-run-if-empty -L 1 "$formatter" "$@"; }

if [[ ${1:-} != --check ]]; then
  format_changes -i
elif "$formatter" --dry-run --Werror --assume-filename=lib/control.cpp <<<'int  misformatted;' 2>/dev/null; then
  echo "The check accepts a misformatted line."
  exit 1
elif ! format_changes --dry-run --Werror; then
  echo "To format these lines, run: bash tests/format.sh"
  exit 1
fi
