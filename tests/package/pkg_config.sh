#!/usr/bin/env bash
# Builds and runs a program with nothing but what pkg-config says of an installed lifering, and what comes after the
# scratch folder.
#
#   pkg_config.sh <prefix> <compiler> <source> <scratch folder> [<argument of the compiler>...]
set -euo pipefail
prefix=$1 compiler=$2 source=$3 scratch=$4
shift 4

description=$(find "$prefix" -name lifering.pc)
export PKG_CONFIG_PATH=${description%/*}
program=$(mktemp "$scratch/consumer.XXXXXX")
trap 'rm -f "$program"' EXIT

package=lifering
if grep -q lifering::compat "$source" && pkg-config --exists lifering-compat; then
  package=lifering-compat
fi
if grep -q LIFERING_BALANCER "$source" && pkg-config --exists lifering-balancer; then
  package+=" lifering-balancer"
fi
if grep -q LIFERING_CACHE "$source" && pkg-config --exists lifering-cache; then
  package+=" lifering-cache"
fi
if grep -q LIFERING_CONTROL "$source" && pkg-config --exists lifering-control; then
  package+=" lifering-control"
fi
read -ra flags <<<"$(pkg-config --cflags --libs $package)"
"$compiler" -std=c++20 "$@" "$source" "${flags[@]}" -o "$program"
LD_LIBRARY_PATH=$(pkg-config --variable=libdir lifering) "$program"
