#!/usr/bin/env bash
# Fails if the library logs a warning or an error that the runbook doesn't explain.
#
#   runbook.sh RUNBOOK DIRECTORY
#
# Each statement in DIRECTORY that names one of the two levels must contain a text that the first column of the runbook's
# last table quotes. A statement whose text is made elsewhere has it in a comment above: // Runbook: TEXT
set -euo pipefail

check() {
  awk '
    NR == FNR {
      if (/^## /) in_table = /Warnings/
      if (in_table && /^\| +`/ && split($0, cells, "|"))
        for (i = split(cells[2], parts, "`") - 1; i > 0; i -= 2) quoted[parts[i]]
      next
    }
    { statement = statement $0 }
    /log_level::(warning|error)/ && !/^ *case / { place = FILENAME ":" FNR }
    /;( *\/\/.*)?$/ {
      for (text in quoted) if (index(statement, text)) { used[text]; place = "" }
      if (place) { print place ": this warning is not in the runbook"; failed = 1 }
      statement = place = ""
    }
    END {
      for (text in quoted) if (!(text in used)) { print "the library no longer logs: " text; failed = 1 }
      exit failed
    }' "$@"
}

mapfile -t sources < <(find "$2" -name '*.[ch]pp' -not -path "$2/programs/*")
check "$1" "${sources[@]}"
if check "$1" "${sources[@]}" - <<<'log_(log_level::warning, "Something new.");' >/dev/null; then
  echo "the check has missed a new warning"
  exit 1
fi
