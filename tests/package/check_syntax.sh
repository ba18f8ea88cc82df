#!/usr/bin/env bash
# Checks the syntax of all that the short test run builds, with the compiler and the libraries of with_versions.sh.
#
#   check_syntax.sh BUILD_DIRECTORY [TARGET...]
#
# The targets that are named are really built first, without optimisation.
set -euo pipefail

build=$1
shift
mkdir -p "$build"

# CMake runs the compiler and the linker through this script. It leaves empty files, so that Ninja knows what is checked.
cat >"$build/launcher" <<'END'
#!/usr/bin/env bash
[[ -n $ONLY_SYNTAX ]] || exec "$@"
[[ " $* " != *" -c "* ]] || "$@" -fsyntax-only || exit
while [[ $1 != -o ]]; do shift; done
: >"$2"
END
chmod +x "$build/launcher"

cmake -S "$(dirname "${BASH_SOURCE[0]}")/../.." -B "$build" --preset dev -D LIFERING_WERROR=OFF -D LIFERING_BUILD_BENCHMARKS=OFF \
  -D CMAKE_CXX_FLAGS= -D CMAKE_CXX_FLAGS_RELWITHDEBINFO=-O0 \
  -D "CMAKE_CXX_COMPILER_LAUNCHER=$build/launcher" -D "CMAKE_CXX_LINKER_LAUNCHER=$build/launcher"
export CMAKE_BUILD_PARALLEL_LEVEL=${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}
(($# == 0)) || ONLY_SYNTAX= cmake --build "$build" --target "$@"
ONLY_SYNTAX=yes cmake --build "$build" --target short_tests -- -k 0
