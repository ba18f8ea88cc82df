#!/usr/bin/env bash
# Runs the adapters' tests under AddressSanitizer with the newest Asio, Boost and gRPC, which tests/package/with_versions.sh provides.
#
#   with_versions.sh newest DIRECTORY bash newest_versions.sh BUILD_DIRECTORY
set -euo pipefail
tests=(asio_test boost_asio_test grpc_test)

cmake -S "$(dirname "${BASH_SOURCE[0]}")/../.." -B "$1" -G Ninja -D LIFERING_BUILD_TESTS=ON -D LIFERING_TESTS=adapters \
  -D LIFERING_SANITIZE=address -D CMAKE_BUILD_TYPE=Debug -D "CMAKE_CXX_FLAGS_DEBUG=-O0 -g1"
cmake --build "$1" --parallel "${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}" --target "${tests[@]}"
# Protobuf's library isn't instrumented, so it doesn't update the annotations that its headers put on repeated fields.
export ASAN_OPTIONS=detect_container_overflow=0
for test in "${tests[@]}"; do
  "$1/tests/adapters/$test"
done
