#!/usr/bin/env bash
# Builds and runs a program with nothing but what pkg-config says of all installed parts of lifering, and what comes after
# the scratch folder.
#
#   pkg_config.sh <prefix> <compiler> <source> <scratch folder> [<argument of the compiler>...]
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
