#!/usr/bin/env bash
# Builds lifering and a program that uses it with the newest compiler and libraries that conda-forge has, and runs both:
# much else than Debian's, such as Protobuf with Abseil.
#
#   newest_dependencies.sh WORK_FOLDER
#
# The packages are installed below that folder once. Exit code 77, with a line that says why, where they can't be had.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
work=$1
env=$work/env
mkdir -p "$work"
cd "$work"

if ! command -v micromamba >/dev/null; then
  echo "SKIPPED: micromamba, which installs conda-forge's packages, is not on the PATH"
  exit 77
fi
if [[ ! -e $env/complete ]]; then
  rm -rf "$env"
  if ! MAMBA_ROOT_PREFIX=$work/mamba micromamba create --yes --quiet --prefix "$env" --channel conda-forge \
    gxx_linux-64 cmake ninja pkg-config asio c-ares catch2 libprotobuf libsodium spdlog xxhash; then
    echo "SKIPPED: micromamba can't install conda-forge's packages here"
    exit 77
  fi
  touch "$env/complete"
fi

export PATH=$env/bin:$PATH LD_RUN_PATH=$env/lib CXX=$env/bin/x86_64-conda-linux-gnu-c++
configure() {
  cmake -G Ninja -D CMAKE_BUILD_TYPE=Debug -D CMAKE_CXX_FLAGS_DEBUG=-O0 "-D CMAKE_PREFIX_PATH=$work/prefix;$env" "$@"
}

configure -S "$here/../.." -B library -D LIFERING_BUILD_EXAMPLES=OFF -D LIFERING_BUILD_PROGRAMS=OFF \
  -D LIFERING_BUILD_TESTS=ON -D LIFERING_CONTROL=OFF -D LIFERING_TESTS=wire
cmake --build library --target lifering lifering-balancer lifering-compat lifering-cache wire_allocation_test
library/tests/wire/wire_allocation_test
cmake --install library --prefix "$work/prefix" >/dev/null

# A project with gRPC finds Protobuf too, before or after lifering, by its own package or by CMake's module.
for order in "Protobuf CONFIG;lifering" "lifering;Protobuf CONFIG" "Protobuf;lifering"; do
  configure --fresh -S "$here/consumer" -B consumer "-D FIND=$order"
done
cmake --build consumer
consumer/consumer
bash "$here/pkg_config.sh" "$work/prefix" "$CXX" "$here/consumer/consumer.cpp" "$work"
