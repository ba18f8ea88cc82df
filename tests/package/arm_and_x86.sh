#!/usr/bin/env bash
# Cross-builds lifering-agent for ARM with Debian's libraries, and runs it under qemu in one cluster with native members.
#
#   arm_and_x86.sh WORK_DIRECTORY NATIVE_COMMAND...
#
# The command starts a native lifering-agent. It runs in the current directory, to which the test writes the file `key`.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
mkdir -p "$1"
work=$(realpath "$1")
target=$work/target

# The target's libraries are unpacked, not installed. Clang takes the C and C++ libraries from g++-aarch64-linux-gnu,
# so the agent can use only what that version of libstdc++ has.
if [[ ! -d $target ]]; then
  mkdir -p "$work"/apt/{lists/partial,cache}
  get=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Acquire::Languages=none -o APT::Sandbox::User=root
    -o Dir::State::Lists="$work/apt/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$work/apt/cache" -o Debug::NoLocking=1)
  "${get[@]}" update
  "${get[@]}" install --yes --download-only --no-install-recommends \
    libasio-dev libc-ares-dev libcli11-dev libprotobuf-dev libsodium-dev libspdlog-dev libtoml11-dev nlohmann-json3-dev
  for package in "$work"/apt/cache/archives/{libasio,libc-ares,libcli11,libfmt,libprotobuf,libsodium,libspdlog,libtoml11,nlohmann}*.deb; do
    dpkg-deb --extract "$package" "$target"
  done
fi

cat >"$work/arm.cmake" <<END
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
set(CMAKE_CXX_COMPILER clang++-22)
set(CMAKE_CXX_COMPILER_TARGET aarch64-linux-gnu)
set(CMAKE_FIND_ROOT_PATH $target)
foreach(kind PACKAGE INCLUDE LIBRARY)
  set(CMAKE_FIND_ROOT_PATH_MODE_\${kind} ONLY)
endforeach()
set(ENV{PKG_CONFIG_LIBDIR} $target/usr/lib/aarch64-linux-gnu/pkgconfig)
set(ENV{PKG_CONFIG_SYSROOT_DIR} $target)
END
cmake -S "$root" -B "$work/build" -G Ninja --toolchain "$work/arm.cmake" -D LIFERING_PROTOC="$(command -v protoc)" \
  -D CMAKE_BUILD_TYPE=Debug -D CMAKE_CXX_FLAGS_DEBUG=-Og -D LIFERING_PRECOMPILE_HEADERS=ON -D LIFERING_BUILD_EXAMPLES=OFF
cmake --build "$work/build" --parallel "$(nproc)" --target lifering-agent

python3 -B "$root/tests/package/arm_and_x86_test.py" "$work" "${@:2}"
