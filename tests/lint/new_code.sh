#!/usr/bin/env bash
# Lints the code that was added after the first release.
#
#   bash tests/lint/new_code.sh [BUILD_DIRECTORY]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
build=${1:-build/lint}

# clang-tidy doesn't follow the compiler's symbolic link, and would miss the file beside it that selects the standard library.
compiler=$(dirname "$(realpath "$(command -v clang++-22)")")/clang++
# The database must list each source file, and the generated headers must exist.
cmake --preset clang -B "$build" -D CMAKE_UNITY_BUILD=OFF -D LIFERING_PRECOMPILE_HEADERS=OFF \
  -D CMAKE_CXX_COMPILER="$compiler" -D LIFERING_BUILD_BENCHMARKS=ON >/dev/null
# Ninja would first compile every library on which a header's target depends, so only protoc's commands are run.
ninja -C "$build" -t targets all | sed -n 's/^\([^/][^:]*[.]pb[.]h\): CUSTOM_COMMAND$/\1/p' |
  xargs ninja -C "$build" -t commands -s | bash -e
exec bash tests/lint/lint.sh 62fec6ee "$build"
