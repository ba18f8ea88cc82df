#!/usr/bin/env bash
# Each source of the library must compile by itself. A unity build doesn't notice a missing #include.
#
#   compile_alone.sh SOURCE_TREE WORK_FOLDER CLANG [ARGUMENT...]
#
# Nearly all time would go into headers that the sources of a floor have in common, so those are precompiled.
set -euo pipefail
cd "$1"
work=$2
shift 2
compile=("$@" -std=c++20 -Iinclude -Ilib)

# check HEADER FOLDER...
check() {
  echo "#include <$1>" >"$work/common.hpp"
  "${compile[@]}" -fpch-instantiate-templates -x c++-header "$work/common.hpp" -o "$work/common.pch"
  find "${@:2}" -maxdepth 1 -name '*.cpp' -print0 |
    xargs -0 -n 1 "${compile[@]}" -include-pch "$work/common.pch" -fsyntax-only
}
check lifering/error.hpp lib/{base,wire}
check lifering/ring.hpp lib/{ring,compat,shards}
check swim/message.hpp lib/swim
check net/io.hpp lib/net
check lifering/cluster.hpp lib/{cluster,control,shards/shell}
