#!/usr/bin/env bash
# Each source of the library must compile by itself. A unity build doesn't notice a missing #include.
#
#   compile_alone.sh SOURCE_TREE COMPILER [ARGUMENT...]
set -euo pipefail
cd "$1"
shift

find lib -name '*.cpp' -print0 | xargs -0 -n 1 -P "$(nproc)" "$@" -std=c++20 -fsyntax-only -Iinclude -Ilib -c
