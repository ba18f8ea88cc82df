# A user's project, as examples/guide/building.md shows it.
cmake_minimum_required(VERSION 4.4)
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
foreach(name lifering balancer cache client compat control grpc http ownership testing)
  target_link_libraries(consumer PRIVATE $<TARGET_NAME_IF_EXISTS:lifering::${name}>)
endforeach()

# lifering brings no Asio, so this is the project's own.
find_path(ASIO asio.hpp)
target_include_directories(consumer SYSTEM PRIVATE ${OTHER_ASIO} ${ASIO})
target_compile_definitions(consumer PRIVATE ASIO_DISABLE_STD_ALIGNED_ALLOC)

if(DEFINED LIFERING_SOURCE)
  target_compile_options(consumer PRIVATE -w -fexceptions -frtti)
  # The parent's own code, with all of parent.cmake's flags.
  add_library(strict OBJECT ../without_exceptions.cpp)
  target_link_libraries(strict PRIVATE lifering::lifering)
  add_dependencies(consumer strict)
endif()
