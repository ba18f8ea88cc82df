# Copy this file for a C++17 project that uses an installed lifering.
cmake_minimum_required(VERSION 4.4)
project(from_cpp17 LANGUAGES CXX)
set(CMAKE_CXX_STANDARD 17)

find_package(lifering REQUIRED)

add_library(membership STATIC membership.cpp)
target_link_libraries(membership PRIVATE lifering::lifering lifering::control)  # PRIVATE: only this target becomes C++20.

add_executable(service service.cpp)
target_link_libraries(service PRIVATE membership)
