#!/usr/bin/env bash
# Installs what is missing, builds, and runs tests through one ctest, whose closing lines end the run.
#
#   bash tests/run.sh [ctest argument...]        one tree, and every layer's tests but the long ones: minutes
#   bash tests/run.sh all [ctest argument...]    everything there is, in four trees
#
# CMakePresets.json says with what each tree is built; with `all`, a warning stops the build. tests/README.md is the
# map, and says what each part costs.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
jobs=$(nproc)
cd "$root"

heading() { printf '\n--- %s, after %d s ---\n' "$1" "$SECONDS"; }

# build TREE "TARGET..." [cmake argument...]
build() {
  local tree=$1 targets
  read -ra targets <<<"$2"
  heading "Building $tree"
  cmake --preset "$tree" "${@:3}"
  cmake --build --preset "$tree" --parallel "$jobs" --target "${targets[@]}"
}

heading "Packages"
if [[ ${1:-} == all ]]; then
  shift
  bash cmake/install-deps.sh build test all
  build dev "all all_tests" -D LIFERING_WERROR=ON -D LIFERING_BUILD_BENCHMARKS=ON
  build asan all_tests
  build tsan all_tests
  build demo "lifering-agent counter" # So that the demo's test doesn't build beside the other tests.
  trees=(dev asan tsan)
  chosen=()
else
  bash cmake/install-deps.sh build test
  build dev short_tests -D LIFERING_WERROR=OFF # A newer compiler's warning must not stop a user.
  trees=(dev)
  chosen=(--label-exclude long)
fi

# One ctest over all trees, so that there is one result.
mkdir -p build/tests
printf 'subdirs("%s")\n' "${trees[@]/#/$root/build/}" >build/tests/CTestTestfile.cmake

# ThreadSanitizer of g++ 12 can't map its shadow where the kernel spreads addresses wide, so they aren't randomised.
runner=()
if setarch -R true 2>/dev/null; then
  runner=(setarch -R)
fi

# Each processor runs one test that computes, beside four that mostly wait (WAITS in cmake/testing.cmake).
cat >build/tests/resources.json <<EOF
{
  "version": {"major": 1, "minor": 0},
  "local": [{"processors": [{"id": "0", "slots": $jobs}], "waiting": [{"id": "0", "slots": $((4 * jobs))}]}]
}
EOF

heading "Testing"
"${runner[@]}" ctest --test-dir build/tests --output-on-failure --no-tests=error \
  --parallel "$((5 * jobs))" --resource-spec-file "$root/build/tests/resources.json" "${chosen[@]}" "$@"
