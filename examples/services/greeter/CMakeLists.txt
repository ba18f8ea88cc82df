cmake_minimum_required(VERSION 4.4)
project(greeter LANGUAGES CXX)

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)  # Without a build type, CMake does not optimize.
endif()

add_subdirectory(lifering)

find_package(PkgConfig REQUIRED)
pkg_check_modules(httplib REQUIRED IMPORTED_TARGET cpp-httplib)

add_executable(greeter greeter.cpp)
target_include_directories(greeter PRIVATE lifering/examples/services)  # For local_server.hpp.
target_link_libraries(greeter PRIVATE lifering::http lifering::control PkgConfig::httplib)
