# A user's project, as examples/guide/building.md shows it.
cmake_minimum_required(VERSION 3.22)
project(consumer LANGUAGES CXX)

if(DEFINED LIFERING_SOURCE)
  include(parent.cmake)
  include(FetchContent)
  FetchContent_Declare(lifering SOURCE_DIR ${LIFERING_SOURCE})
  FetchContent_MakeAvailable(lifering)
else()
  set(FIND "lifering ${LIFERING_VERSION}" CACHE STRING "What find_package() is called with, one after the other")
  foreach(package IN LISTS FIND)
    separate_arguments(package)
    find_package(${package} REQUIRED)
  endforeach()
endif()

add_executable(consumer consumer.cpp)
target_link_libraries(consumer PRIVATE lifering::lifering $<TARGET_NAME_IF_EXISTS:lifering::compat>)
if(NOT DEFINED LIFERING_SOURCE)
  target_link_libraries(consumer PRIVATE $<TARGET_NAME_IF_EXISTS:lifering::balancer>
    $<TARGET_NAME_IF_EXISTS:lifering::control> $<TARGET_NAME_IF_EXISTS:lifering::cache>)
endif()
