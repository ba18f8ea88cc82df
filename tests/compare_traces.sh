#!/usr/bin/env bash
# Shows whether the state machines of two builds do exactly the same in the tests' simulated runs.
#
#   bash tests/compare_traces.sh [--as-built] A B [PART...]
#
# A and B are build folders or git revisions. A folder is brought up to date first, unless --as-built is given. A
# revision is built in build/revisions. The parts are sim, swim, balancer, cache, ownership and tenants; the default is all.
#
# A run is known by its test case and its seed, and is compared if both builds have it. Exit code 1 means that some
# differ, and 2 that the builds could not be compared.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
declare -A programs=(
  [sim]=bin/lifering-sim
  [swim]=tests/swim/swim_random_test
  [balancer]=tests/balancer/balancer_machine_test
  [cache]=tests/cache/cache_machine_test
  [ownership]=tests/ownership/ownership_machine_test
  [tenants]=tests/tenants/tenants_machine_test)
scenarios=(join/form-5:1 failure/crash:2 mixed/everything:3 leave/leave:4 failure/pause:5 mixed/random:6 mixed/random:7
  restart/restart-moved:8)

give_up() {
  echo "$1" >&2
  exit 2
}

# build_of FOLDER|REVISION: prints the folder of a build that has the parts' programs.
build_of() {
  local folder=$1 commit part targets=()
  if [[ ! -f $folder/CMakeCache.txt ]]; then
    commit=$(git -C "$root" rev-parse --quiet --verify --short "$1^{commit}") ||
      give_up "\"$1\" is neither a configured build folder nor a git revision"
    local sources=$root/build/revisions/$commit
    folder=$sources/build/dev
    if [[ ! -f $folder/build.ninja ]]; then
      mkdir -p "$sources"
      git -C "$root" archive "$commit" | tar -x -C "$sources"
      cmake -S "$sources" --preset dev >&2 || give_up "$1 can't be configured"
    fi
  elif $as_built; then
    echo "$folder"
    return
  fi
  for part in "${parts[@]}"; do targets+=("${programs[$part]##*/}"); done
  cmake --build "$folder" --parallel "$(nproc)" --target "${targets[@]}" >&2 || give_up "$1 can't be built"
  echo "$folder"
}

# trace BUILD PART FILE: writes the line "CHECKSUM SEED CASE" for each run, as tests/support/trace.hpp does.
trace() {
  local program=$1/${programs[$2]} run filter=()
  [[ -x $program ]] || give_up "$program has not been built"
  if [[ $2 == sim ]]; then
    for run in "${scenarios[@]}"; do
      "$program" run "$root/tests/sim/scenarios/${run%:*}.scenario" --seed "${run#*:}" --json |
        sed -n "s,.*\"trace\":\"\([0-9a-f]*\)\".*,\1 ${run#*:} ${run%:*},p" >>"$3" || echo "sim: ${run%:*} fails in $1"
    done
    # Drawing a random scenario is much cheaper than running it, so many more seeds are compared without running them.
    for run in {1..300}; do
      echo "$("$program" run "$root/tests/sim/scenarios/mixed/random.scenario" --seed "$run" --print | cksum | tr ' ' -)" \
        "$run the text of mixed/random" >>"$3"
    done
  else
    [[ $2 == balancer ]] || filter=("~[long]~[.]") # The other parts' long cases repeat the short ones at a larger size.
    LIFERING_TRACES=$3 "$program" "${filter[@]}" >/dev/null || echo "$2: some tests of $program fail"
  fi
  [[ -s $3 ]] || give_up "$program reports no traces"
}

# compare PART FILE FILE. One case may use a seed several times, so such runs are numbered.
compare() {
  awk -v part="$1" '
    { run = substr($0, length($1) + 2); key = run SUBSEP (++uses[FILENAME, run]) }
    NR == FNR { first[key] = $1 ""; ++unpaired; next }
    !(key in first) { ++unpaired; next }
    { ++paired; --unpaired }
    first[key] != $1 "" && ++differing <= 10 { print part ": seed " $2 " differs: " substr(run, length($2) + 2) }
    END {
      printf "%s: %d of %d runs differ%s\n", part, differing, paired, unpaired ? "; only one build has " unpaired " more" : ""
      exit (differing > 0 || paired == 0)
    }' "$2" "$3"
}

as_built=false
if [[ ${1:-} == --as-built ]]; then
  as_built=true
  shift
fi
(($# >= 2)) || give_up "usage: bash tests/compare_traces.sh [--as-built] BUILD|REVISION BUILD|REVISION [PART...]"
parts=("${@:3}")
((${#parts[@]} > 0)) || parts=("${!programs[@]}")
for part in "${parts[@]}"; do
  [[ -v programs[$part] ]] || give_up "\"$part\" is no part; there are: ${!programs[*]}"
done

first=$(build_of "$1")
second=$(build_of "$2")
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
status=0
for part in "${parts[@]}"; do
  trace "$first" "$part" "$work/$part.first"
  trace "$second" "$part" "$work/$part.second"
  compare "$part" "$work/$part".{first,second} || status=1
done
exit "$status"
