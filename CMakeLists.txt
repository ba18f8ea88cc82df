# lifering: cluster membership by gossip, and the ring that it feeds.
cmake_minimum_required(VERSION 3.25)

# The version is written once, where programs see it.
file(STRINGS include/lifering/config.hpp version_lines REGEX "#define LIFERING_VERSION_[A-Z]+ [0-9]+")
list(TRANSFORM version_lines REPLACE ".* " "")
list(JOIN version_lines "." version)

project(lifering
  VERSION ${version}
  DESCRIPTION "Embedded cluster membership with a lock-free consistent-hash ring"
  LANGUAGES CXX)

option(LIFERING_BUILD_TESTS "Build the tests (needs Catch2)" OFF)
option(LIFERING_BUILD_PROGRAMS "Build lifering, lifering-agent and lifering-cache, if CLI11 and nlohmann-json are found"
  ${PROJECT_IS_TOP_LEVEL})
option(LIFERING_BUILD_EXAMPLES "Build the short example programs" ${PROJECT_IS_TOP_LEVEL})
option(LIFERING_BUILD_SIMULATOR "Build lifering-sim; the tests build it too" OFF)
option(LIFERING_BUILD_BENCHMARKS "Build the benchmarks (needs Google Benchmark)" OFF)
option(LIFERING_COMPAT "Build the placements of other systems, <lifering/compat.hpp> (needs xxhash.h)" ON)
option(LIFERING_CONTROL "Build the HTTP interface, if libmicrohttpd and nlohmann-json are found" ON)
option(LIFERING_SHARDS "Build sharded services and the cache, <lifering/shards.hpp>" ON)
option(LIFERING_INSTALL "Generate the install rules" ${PROJECT_IS_TOP_LEVEL})
option(LIFERING_WERROR "Turn warnings into errors; for lifering's own developers" OFF)
set(LIFERING_SANITIZE "" CACHE STRING "Sanitizers for all of lifering, as -fsanitize takes them")

# The files of a target are compiled as one, which takes a quarter of the time. A parent project's targets aren't affected.
if(NOT DEFINED CMAKE_UNITY_BUILD)
  set(CMAKE_UNITY_BUILD ON)
endif()
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)

# A parent project's find modules must not replace ours.
set(CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/cmake)
include(GNUInstallDirs)
include(cmake/development.cmake)
include(cmake/functions.cmake)

find_package(Threads REQUIRED)
find_package(LiferingAsio 1.22 REQUIRED)
find_package(LiferingProtobuf REQUIRED)
find_package(LiferingSodium REQUIRED)
find_package(spdlog REQUIRED)
if(LIFERING_COMPAT)
  find_package(LiferingXxhash REQUIRED)
endif()
if(LIFERING_CONTROL)
  find_package(LiferingMicrohttpd QUIET)
  find_package(nlohmann_json 3.10 QUIET)
  if(NOT LiferingMicrohttpd_FOUND OR NOT nlohmann_json_FOUND)
    message(STATUS "lifering::control left out: it needs libmicrohttpd and nlohmann-json")
    set(LIFERING_CONTROL OFF)
  endif()
endif()
if(LIFERING_BUILD_PROGRAMS)
  find_package(CLI11 2.1 QUIET)
  find_package(nlohmann_json 3.10 QUIET)
  if(NOT CLI11_FOUND OR NOT nlohmann_json_FOUND)
    message(STATUS "lifering, lifering-agent and lifering-cache left out: they need CLI11 and nlohmann-json")
    set(LIFERING_BUILD_PROGRAMS OFF)
  endif()
endif()
if(LIFERING_BUILD_PROGRAMS OR LIFERING_BUILD_EXAMPLES)
  # cpp-httplib's classes change with the macros that it was built with, which only pkg-config knows.
  find_package(PkgConfig QUIET)
  if(PkgConfig_FOUND)
    pkg_check_modules(lifering_httplib QUIET IMPORTED_TARGET GLOBAL cpp-httplib)
  endif()
endif()

add_subdirectory(lib)
if(LIFERING_BUILD_PROGRAMS)
  add_subdirectory(examples/programs)
endif()
if(LIFERING_BUILD_EXAMPLES)
  add_subdirectory(examples)
endif()
if(LIFERING_BUILD_TESTS OR LIFERING_BUILD_SIMULATOR OR LIFERING_BUILD_BENCHMARKS)
  enable_testing()
  add_subdirectory(tests)
endif()
if(LIFERING_INSTALL)
  include(cmake/install.cmake)
endif()
