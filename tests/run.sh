#!/usr/bin/env bash
# Installs missing dependencies, builds lifering, and runs the tests with ctest.
#
#   bash tests/run.sh [ctest argument...]             short suite: safety properties and every library (a few minutes)
#   bash tests/run.sh all [ctest argument...]         full suite, including sanitizer builds
#   bash tests/run.sh release [ctest argument...]     packaging, other versions and processors, formal models, more sanitized tests
#   bash tests/run.sh sanitized [ctest argument...]   short suite under AddressSanitizer and UndefinedBehaviorSanitizer, and the
#                                                     main tests of threads under ThreadSanitizer
#   bash tests/run.sh coverage [ctest argument...]    line and branch coverage of lib/
#
# CMakePresets.json defines each build configuration. Compiler warnings are errors, except in the short suite and in
# coverage runs. tests/README.md describes the tests and how long they take.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
jobs=$(nproc)
cd "$root"

heading() { printf '\n--- %s (%d s elapsed) ---\n' "$1" "$SECONDS"; }

install_packages() {
  heading "Checking dependencies"
  bash cmake/install-deps.sh "$@"
}

# build TREE "TARGET..." [cmake argument...]
build() {
  local tree=$1 targets
  read -ra targets <<<"$2"
  heading "Building $tree"
  cmake --preset "$tree" "${@:3}"
  cmake --build --preset "$tree" --parallel "$jobs" --target "${targets[@]}"
}

# run_tests "TREE..." [ctest argument...]: one ctest runs the tests of all these trees, so that there is one result.
run_tests() {
  local trees runner=() log=$root/build/tests/ctest.log results=$root/build/tests/results.xml status=0
  read -ra trees <<<"$1"
  mkdir -p build/tests
  printf 'subdirs("%s")\n' "${trees[@]/#/$root/build/}" >build/tests/CTestTestfile.cmake

  # ThreadSanitizer may fail to map its shadow where the kernel spreads addresses wide, so they aren't randomised.
  if setarch -R true 2>/dev/null; then
    runner=(setarch -R)
  fi

  # Each processor runs one test that computes, beside four that mostly wait (WAITS in cmake/testing.cmake).
  cat >build/tests/resources.json <<END
{
  "version": {"major": 1, "minor": 0},
  "local": [{"processors": [{"id": "0", "slots": $jobs}], "waiting": [{"id": "0", "slots": $((4 * jobs))}]}]
}
END

  heading "Running tests"
  rm -f "$results"
  "${runner[@]}" ctest --test-dir build/tests --output-on-failure --no-tests=error --output-log "$log" \
    --parallel "$((5 * jobs))" --resource-spec-file "$root/build/tests/resources.json" "${@:2}" \
    --output-junit "$results" --test-output-size-passed 1000000 || status=$?
  [[ ! -f $results ]] || python3 -B tests/support/report_skips.py "$results" || status=$?
  ((status != 0)) || return 0

  # One test can have dozens of cases, and their output is far above ctest's summary.
  grep -aE 'FAILED:|^(FAIL|ERROR|AssertionError|SUMMARY):' "$log" | grep -v '^The following' | uniq | cut -c1-200 | sed -n 1,6p || true
  echo "The output of the failed tests is in $log."
  return "$status"
}

# count_coverage NAME [gcovr argument...]: writes what the tests have run so far to build/coverage/NAME.json.
count_coverage() {
  heading "Collecting coverage data"
  gcovr --root "$root" --filter lib/ --exclude-throw-branches --exclude-unreachable-branches -j "$jobs" \
    --json-summary "build/coverage/$1.json" "${@:2}" build/coverage/lib
}

case ${1:-} in
  all)
    install_packages build test all
    build dev "all all_tests"
    build asan all_tests
    build tsan all_tests
    run_tests "dev asan tsan" --label-exclude '^release$' "${@:2}"
    ;;
  release)
    install_packages build test all
    build dev "all release_tests" -D LIFERING_BUILD_BENCHMARKS=ON
    build asan release_tests -D LIFERING_COMPARE_WITH="$root/build/dev"
    build tsan release_tests
    run_tests "dev asan tsan" --label-regex '^release$' "${@:2}"
    ;;
  sanitized)
    install_packages build test all
    build asan short_tests
    build tsan short_tests
    run_tests "asan tsan" --label-exclude long "${@:2}"
    ;;
  coverage)
    install_packages build test all
    build coverage "all all_tests"
    find build/coverage -name '*.gcda' -delete # The counts of earlier runs.
    status=0
    run_tests coverage --label-exclude long "${@:2}" || status=$?
    count_coverage short
    # Builds for other processors count nothing, and the simulators' sweeps repeat the same lines for many minutes.
    run_tests coverage --label-regex long --label-exclude '^(release|sim)$' --exclude-regex '_machine[.]long$' "${@:2}" || status=$?
    mkdir -p build/coverage/report
    count_coverage all --html-details build/coverage/report/index.html
    heading "Coverage summary; the full report is in build/coverage/report/index.html"
    python3 -B tests/coverage.py build/coverage/{short,all}.json
    ((status == 0)) || echo "Some tests failed. See the ctest output above for details." >&2
    exit "$status"
    ;;
  *)
    install_packages build test
    build short short_tests
    run_tests short --label-exclude long "$@"
    ;;
esac
