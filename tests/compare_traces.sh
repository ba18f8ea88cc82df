#!/usr/bin/env bash
# Shows whether the state machines of two builds do exactly the same in the tests' simulated runs.
#
#   bash tests/compare_traces.sh [--as-built] A B [COMPONENT...]
#
# A and B are build directories or git revisions. A directory is brought up to date first, unless --as-built is given. A
# revision is built in build/revisions. The components are sim, swim, balancer, cache and ownership; the default is all.
#
# A run is known by its test case and its seed, and is compared if both builds have it. A run of a renamed
# case is recognized by its seed and its checksum. Exit code 1 means that some
# differ, and 2 that the builds could not be compared.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
declare -A programs=(
  [sim]=lifering-sim
  [swim]=swim_random_test
  [balancer]=balancer_machine_test
  [cache]=cache_machine_test
  [ownership]=ownership_machine_test)
scenarios=(join/form-5:1 failure/crash:2 mixed/everything:3 leave/leave:4 failure/pause:5 restart/restart-moved:8
  mixed/random:{1..200})

fail() {
  echo "$1" >&2
  exit 2
}

# build_of DIRECTORY|REVISION: prints the directory of a build that has the components' programs.
build_of() {
  local directory=$1 commit component targets=()
  if [[ ! -f $directory/CMakeCache.txt ]]; then
    commit=$(git -C "$root" rev-parse --quiet --verify --short "$1^{commit}") ||
      fail "\"$1\" is neither a configured build directory nor a git revision"
    local sources=$root/build/revisions/$commit
    directory=$sources/build/dev
    if [[ ! -f $directory/build.ninja ]]; then
      mkdir -p "$sources"
      git -C "$root" archive "$commit" | tar -x -C "$sources"
      cmake -S "$sources" --preset dev >&2 || fail "$1 can't be configured"
    fi
  elif $as_built; then
    echo "$directory"
    return
  fi
  for component in "${components[@]}"; do targets+=("${programs[$component]}"); done
  cmake --build "$directory" --parallel "$(nproc)" --target "${targets[@]}" >&2 || fail "$1 can't be built"
  echo "$directory"
}

# trace BUILD COMPONENT FILE: writes the line "CHECKSUM SEED CASE" for each run, as tests/support/inspection/trace.hpp does.
trace() {
  local program run filter=()
  # The two builds may differ in their layout. The tests of packaging have further builds inside them.
  program=$(find "$1" -path "$1/tests/package" -prune -o -type f -name "${programs[$2]}" -print -quit)
  [[ -x $program ]] || fail "${programs[$2]} has not been built in $1"
  if [[ $2 == sim ]]; then
    # Each build reads the scenarios of its own sources, since the scenario language may differ between them.
    local sources
    sources=$(sed -n 's/^CMAKE_HOME_DIRECTORY:INTERNAL=//p' "$1/CMakeCache.txt")
    for run in "${scenarios[@]}"; do
      "$program" run "$sources/tests/sim/scenarios/${run%:*}.scenario" --seed "${run#*:}" --json |
        sed -n "s,.*\"trace\":\"\([0-9a-f]*\)\".*,\1 ${run#*:} ${run%:*},p" >>"$3" || echo "sim: ${run%:*} fails in $1"
    done
  else
    [[ $2 == balancer ]] || filter=("~[long]~[.]") # The other components' long cases repeat the short ones at a larger size.
    LIFERING_TRACES=$3 "$program" "${filter[@]}" >/dev/null || echo "$2: some tests of $program fail"
  fi
  [[ -s $3 ]] || fail "$program reports no traces"
}

# compare COMPONENT FILE FILE. One case may use a seed several times, so such runs are numbered.
compare() {
  awk -v component="$1" '
    { run = substr($0, length($1) + 2); key = run SUBSEP (++uses[FILENAME, run]) }
    NR == FNR { first[key] = $1 ""; ++results[$1, $2]; ++only_first; next }
    !(key in first) && results[$1, $2]-- <= 0 { ++only_second; next }
    { ++paired; --only_first }
    key in first && first[key] != $1 "" && ++differing <= 10 { print component ": seed " $2 " differs: " substr(run, length($2) + 2) }
    END {
      printf "%s: %d of %d runs differ", component, differing, paired
      if (only_first || only_second) printf "; %d are only in the first build, and %d only in the second", only_first, only_second
      print ""
      # Runs that are left on both sides may be those of a renamed case that behaves differently.
      exit (differing > 0 || paired == 0 || (only_first > 0 && only_second > 0))
    }' "$2" "$3"
}

as_built=false
if [[ ${1:-} == --as-built ]]; then
  as_built=true
  shift
fi
(($# >= 2)) || fail "usage: bash tests/compare_traces.sh [--as-built] BUILD|REVISION BUILD|REVISION [COMPONENT...]"
components=("${@:3}")
((${#components[@]} > 0)) || components=("${!programs[@]}")
for component in "${components[@]}"; do
  [[ -v programs[$component] ]] || fail "\"$component\" is not a component; expected one of: ${!programs[*]}"
done

first=$(build_of "$1")
second=$(build_of "$2")
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
status=0
for component in "${components[@]}"; do
  trace "$first" "$component" "$work/$component.first"
  trace "$second" "$component" "$work/$component.second"
  compare "$component" "$work/$component".{first,second} || status=1
done
exit "$status"
