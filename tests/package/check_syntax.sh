#!/usr/bin/env bash
# Checks the syntax of the sources, without generating code.
#
#   check_syntax.sh BUILD_DIRECTORY [TARGET...]     all that the short suite builds; with_versions.sh selects the compiler and libraries
#   check_syntax.sh --each-file BUILD_DIRECTORY     every source file on its own, as the preset `debug` and clangd compile it
#
# The targets that are named are really built first, without optimisation.
set -euo pipefail

options=(--preset dev -D LIFERING_WERROR=OFF -D LIFERING_BUILD_BENCHMARKS=OFF -D LIFERING_PRECOMPILE_HEADERS=OFF
  -D CMAKE_CXX_FLAGS= -D CMAKE_CXX_FLAGS_RELWITHDEBINFO=-O0)
checked=short_tests
if [[ $1 == --each-file ]]; then
  options=(--preset debug -D LIFERING_WERROR=ON -D LIFERING_BUILD_BENCHMARKS=ON)
  checked=all
  shift
fi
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

cmake -S "$(dirname "${BASH_SOURCE[0]}")/../.." -B "$build" "${options[@]}" \
  -D "CMAKE_CXX_COMPILER_LAUNCHER=$build/launcher" -D "CMAKE_CXX_LINKER_LAUNCHER=$build/launcher"
export CMAKE_BUILD_PARALLEL_LEVEL=${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}
(($# == 0)) || ONLY_SYNTAX= cmake --build "$build" --target "$@"
ONLY_SYNTAX=yes cmake --build "$build" --target "$checked" -- -k 0
