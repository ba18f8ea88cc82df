#!/usr/bin/env bash
# find_package(lifering) must fail, and name both versions, if the project uses another Protobuf than the installed archives. As a
# control, the same project must be configured successfully with the right version.
#
#   other_protobuf.sh PREFIX WORK_DIRECTORY PROTOBUF_INCLUDE_DIRECTORY
set -euo pipefail
prefix=$1 work=$2 header=google/protobuf/stubs/common.h
rm -rf "$work"
mkdir -p "$work/include/${header%/*}"
cat >"$work/CMakeLists.txt" <<'END'
cmake_minimum_required(VERSION 4.4)
project(service LANGUAGES CXX)
add_library(libprotobuf INTERFACE)
target_include_directories(libprotobuf INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>)
find_package(lifering REQUIRED COMPONENTS grpc)
get_target_property(type lifering::grpc TYPE)
END
configure() { cmake -G Ninja -S "$work" -B "$work/build" -D CMAKE_PREFIX_PATH="$prefix" 2>&1; }

cp "$3/$header" "$work/include/$header"
configure
echo "#define GOOGLE_PROTOBUF_VERSION 99001002" >"$work/include/$header"
if output=$(configure); then
  echo "find_package(lifering) accepted Protobuf 99.1"
  exit 1
fi
tr -s ' \n' ' ' <<<"$output" | grep -E 'built with Protobuf [0-9]+\.[0-9]+, but the project uses Protobuf 99\.1\.'
