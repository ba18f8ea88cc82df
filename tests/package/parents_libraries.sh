#!/usr/bin/env bash
# On a system without any of our libraries, one message lists all that are missing. Libraries that a parent project
# defines are used. This only configures.
#
#   parents_libraries.sh SOURCE_TREE WORK_DIRECTORY
set -euo pipefail
source=$1 work=$2
rm -rf "$work"
mkdir -p "$work"

cat >"$work/CMakeLists.txt" <<'END'
cmake_minimum_required(VERSION 4.4)
project(parent LANGUAGES CXX)
set(CMAKE_FIND_ROOT_PATH ${PROJECT_BINARY_DIR}/nothing)
foreach(kind PACKAGE INCLUDE LIBRARY PROGRAM)
  set(CMAKE_FIND_ROOT_PATH_MODE_${kind} ONLY)
endforeach()
foreach(target IN LISTS OWN)
  string(REGEX REPLACE ".*::" "own_" name ${target})
  if(target MATCHES protoc)
    add_executable(${name} ${SOURCE}/tests/package/leaky_library.cpp)
  else()
    add_library(${name} INTERFACE)
    target_include_directories(${name} INTERFACE /of/${name})
  endif()
  if(target MATCHES "::protoc")
    add_executable(${target} ALIAS ${name})
  elseif(target MATCHES "::")
    add_library(${target} ALIAS ${name})
  endif()
endforeach()
add_subdirectory(${SOURCE} lifering)
END

configure() { cmake -G Ninja -S "$work" -B "$work/build" -D "SOURCE=$source" -D "OWN=$1" 2>&1 | tee "$work/log"; }
holds() { grep -qF -- "$2" "$work/$1" || { echo "$1 lacks: $2" && exit 1; }; }

configure "spdlog::spdlog" && exit 1
holds log "apt-get install libasio-dev libc-ares-dev libprotobuf-dev libsodium-dev protobuf-compiler"

configure "asio::asio;c-ares::cares;protobuf::libprotobuf;protobuf::protoc;unofficial-sodium::sodium;spdlog::spdlog"
holds log "Skipping lifering::compat"
for name in asio cares libprotobuf sodium spdlog; do holds build/build.ninja "/of/own_$name"; done

configure "asio;c-ares;libprotobuf-lite;protoc;sodium;spdlog;xxhash"
for name in asio c-ares libprotobuf-lite sodium spdlog xxhash; do holds build/build.ninja "/of/$name"; done
