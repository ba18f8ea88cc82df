#!/usr/bin/env bash
# Builds and runs a program using only the flags that pkg-config reports for all installed components of lifering, and
# the arguments after the scratch directory.
#
#   pkg_config.sh <prefix> <compiler> <source> <scratch directory> [<argument of the compiler>...]
set -euo pipefail
prefix=$1 compiler=$2 source=$3 scratch=$4
shift 4

description=$(find "$prefix" -name lifering.pc)
export PKG_CONFIG_PATH=${description%/*}
program=$(mktemp "$scratch/consumer.XXXXXX")
trap 'rm -f "$program"' EXIT

libraries=$(pkg-config --variable=libdir lifering)
packages=()
for file in "$PKG_CONFIG_PATH"/lifering*.pc; do
  package=$(basename "$file" .pc)
  if [[ -e $libraries/lib$package.a || -e $libraries/lib$package.so || $package == lifering-grpc ]]; then packages+=("$package"); fi
done
read -ra flags <<<"$(pkg-config --cflags --libs "${packages[@]}")"
"$compiler" -std=c++20 "$@" "$source" "${flags[@]}" -o "$program"
LD_LIBRARY_PATH=$libraries "$program"
