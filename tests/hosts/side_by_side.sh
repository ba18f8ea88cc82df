#!/usr/bin/env bash
# Runs all cases of a Catch2 program at the same time, each in a separate process, and reports the failures.
#
#   side_by_side.sh PROGRAM
#
# Every case has the tag [hosts] and one of its own. The exit code is 77 if all cases were skipped.
set -uo pipefail

program=$1
outputs=$(mktemp -d)
running=()
finish() {
  if ((${#running[@]} > 0)); then kill "${running[@]}" 2>/dev/null; fi
  rm -rf "$outputs"
}
trap finish EXIT
trap 'exit 1' TERM INT

mapfile -t tags < <("$program" --list-tags '[hosts]' | sed -n 's/^ *[0-9]\+ *\[\(.*\)\]$/\1/p' | grep -vx hosts)
if ((${#tags[@]} == 0)); then
  echo "$program has no case"
  exit 1
fi
for tag in "${tags[@]}"; do
  "$program" "[hosts][$tag]" --durations yes >"$outputs/$tag" 2>&1 &
  running+=($!)
  sleep 0.5 # Hundreds of agents that start together starve each other, and are rightly declared failed.
done

failed=0
for i in "${!tags[@]}"; do
  if wait "${running[i]}"; then
    echo "passed: ${tags[i]}"
    grep -m1 -E 'SKIPPED: |% loss: ' "$outputs/${tags[i]}"
  else
    failed=1
    echo "FAILED: ${tags[i]}"
    cat "$outputs/${tags[i]}"
  fi
done
running=()
if ((!failed)) && [[ -z $(grep -L 'SKIPPED: ' "$outputs"/*) ]]; then exit 77; fi
exit $failed
