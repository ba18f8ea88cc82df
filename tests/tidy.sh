#!/usr/bin/env bash
# Runs clang-tidy on the libraries and the command-line tools, with the checks in .clang-tidy.
#
#   bash tests/tidy.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cmake --preset clang -B build/tidy -D LIFERING_BUILD_TESTS=OFF -D LIFERING_BUILD_EXAMPLES=OFF -D LIFERING_PRECOMPILE_HEADERS=OFF >/dev/null
mapfile -t generated < <(ninja -C build/tidy -t targets all | sed -n 's/^\(lib[^:]*\): CUSTOM_COMMAND$/\1/p' | grep -v '[.]util$')
ninja -C build/tidy "${generated[@]}"

tidy=(clang-tidy-22 --quiet --config-file "$PWD/.clang-tidy")
echo 'int control(int x) { return x == x; }' >build/tidy/control.cpp
if "${tidy[@]}" build/tidy/control.cpp -- &>/dev/null; then
  echo "clang-tidy accepts a planted bug." >&2
  exit 1
fi

sed -n 's/^ *"file": "\(.*\)",\{0,1\}$/\1/p' build/tidy/compile_commands.json | grep -v '[.]pb[.]cc$' | sort -u |
  xargs -d '\n' -n 1 -P "$(nproc)" "${tidy[@]}" -p build/tidy
