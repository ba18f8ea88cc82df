#!/usr/bin/env bash
# Builds a released commit, or a part of it, in DIRECTORY/build/dev.
#
#   build_tree.sh COMMIT release DIRECTORY    the commit itself, and member.cpp with its library
#   build_tree.sh COMMIT examples DIRECTORY   the commit's examples with the working tree's library; runs those that end by themselves
set -euo pipefail

commit=$1 part=$2 tree=$3
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=/dev/null
source tests/support/require_commit.sh
require_commit "$commit"

rm -rf "$tree" && mkdir -p "$tree"
git archive "$commit" | tar --extract --directory "$tree"
if [[ $part == release ]]; then
  cp tests/upgrade/member.cpp "$tree/examples/services"
  echo "lifering_program(upgrade_member SOURCES services/member.cpp
    LINKS lifering::cache lifering::control lifering::http lifering::ownership PkgConfig::lifering_httplib)" >>"$tree/examples/CMakeLists.txt"
else
  (cd "$tree" && rm -r CMakeLists.txt cmake include lib)
  cp -r CMakeLists.txt cmake include lib "$tree"
fi

cd "$tree"
cmake --preset dev -D LIFERING_BUILD_TESTS=OFF -D LIFERING_WERROR=OFF # The release may be older than the compiler.
cmake --build --preset dev --parallel "$(nproc)"

[[ $part == examples ]] || exit 0
for program in route_request $(sed -n 's/^ *guide_program(\([a-z_]*\).*/\1/p' examples/basics/CMakeLists.txt); do
  echo "Running $program"
  timeout 300 "build/dev/bin/$program" >/dev/null
done
