#!/usr/bin/env bash
# Builds the ring and its tests for another processor and runs them under qemu-user: ARMv8 for its CRC instructions,
# IBM Z for its big-endian memory, i686 for its 32 bits. The recorded values in the tests check that owners and fingerprints
# are the same on every processor.
#
#   cross_test.sh aarch64|s390x|i686 WORK_DIRECTORY
#
# Prints the reason and exits with code 77 if the compiler or qemu is missing.
set -euo pipefail

arch=$1
work=$2
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
compiler=$arch-linux-gnu-g++
emulator=$(command -v "qemu-${arch/i686/i386}" || true)
if [[ $arch == i686 && $(uname -m) == x86_64 ]]; then
  emulator=env  # This machine runs it itself.
fi

if ! command -v "$compiler" >/dev/null; then
  echo "SKIPPED: $compiler is not installed (apt-get install g++-$arch-linux-gnu)"
  exit 77
fi
if [[ -z $emulator ]]; then
  echo "SKIPPED: qemu-$arch is not installed (apt-get install qemu-user)"
  exit 77
fi

mkdir -p "$work/include"
# Catch2 is headers only in version 2; the host's other headers must stay out of sight.
ln -sfn /usr/include/catch2 "$work/include/catch2"
if [[ ! -e /usr/include/catch2/catch.hpp ]]; then
  echo "SKIPPED: only Catch2 version 2, as headers, can be built for another processor"
  exit 77
fi

cache=()
if command -v ccache >/dev/null; then
  cache=(ccache)
fi
flags=(-std=c++23 -g0 -Wall -Wextra -Wpedantic -Wconversion -Wsign-conversion -Werror -Wno-mismatched-new-delete
  -I"$root/include" -I"$root"/{lib/core,lib/components,tests,tests/core} -isystem "$work/include"
  "-DLIFERING_RING_ORACLES=\"$root/tests/core/ring/oracles\"")
if [[ $arch == i686 ]]; then
  # As cmake/functions.cmake has it. Sizes and indexes are narrowed there from numbers that are known to fit.
  flags+=(-msse2 -mfpmath=sse -Wno-conversion -Wno-sign-conversion)
fi

# Other systems' placements need xxHash, which is a header.
layer=("$root"/lib/core/ring/{.,*}/*.cpp "$root"/lib/core/base/{check,input,system/replace_file,text,public/error,public/layout}.cpp)
tests=("$root"/tests/core/ring/*_test.cpp)
if [[ -e /usr/include/xxhash.h ]]; then
  ln -sfn /usr/include/xxhash.h "$work/include/xxhash.h"
  layer+=("$root"/lib/components/compat/{.,*}/*.cpp "$root"/lib/core/base/public/endpoint.cpp)
  tests+=("$root"/tests/components/compat/*.cpp)
fi

# build NAME OPTIMISATION SOURCE...: all as one file, whose headers are then read once.
build() {
  local name=$1 level=$2
  shift 2
  printf '#include "%s"\n' "$@" >"$work/$name.cpp"
  "${cache[@]}" "$compiler" "${flags[@]}" "$level" -c "$work/$name.cpp" -o "$work/$name.o"
}
build layer -O2 "${layer[@]}"
build tests -Og "${tests[@]/*\/balance_test.cpp/cstdint}"  # Statistics are the same everywhere.
build main -O0 "$root"/tests/support/assertions/catch_main.cpp
"$compiler" -static -o "$work/ring_test" "$work"/{layer,tests,main}.o -lpthread

# That case takes half of the time, and has nothing that depends on the processor.
"$emulator" "$work/ring_test" "~5000 nodes whose points all collide*"
