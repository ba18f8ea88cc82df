# Settings for developing lifering, which its users don't inherit: warnings, sanitizers and the compiler cache. All of
# it sits on one interface target that no installed target links.

add_library(lifering_development INTERFACE)

if(LIFERING_SANITIZE)
  target_compile_options(lifering_development INTERFACE
    -fsanitize=${LIFERING_SANITIZE} -fno-sanitize-recover=all -fno-omit-frame-pointer)
  target_link_options(lifering_development INTERFACE -fsanitize=${LIFERING_SANITIZE})
  # ThreadSanitizer doesn't understand fences, and g++ warns of each. Asio has some beside its mutexes.
  if(CMAKE_CXX_COMPILER_ID STREQUAL GNU AND LIFERING_SANITIZE MATCHES thread)
    target_compile_options(lifering_development INTERFACE -Wno-tsan)
  endif()
endif()

# By default, g++ spends a tenth of its time on collecting garbage. Our largest unit needs 1.5 GB without that.
target_compile_options(lifering_development INTERFACE $<$<CXX_COMPILER_ID:GNU>:--param=ggc-min-heapsize=1048576>)

# A parent project's flags reach our sources too. Its warnings are about its own code, and with -Werror would stop its
# build. And we need exceptions and RTTI, even if its own code does without.
if(NOT PROJECT_IS_TOP_LEVEL)
  target_compile_options(lifering_development INTERFACE -w -fexceptions -frtti -UASIO_NO_EXCEPTIONS)
  return()
endif()

target_compile_options(lifering_development INTERFACE
  -Wall -Wextra -Wpedantic -Wconversion -Wsign-conversion -Wold-style-cast -Wnon-virtual-dtor
  -Woverloaded-virtual -Wcast-align -Wformat=2 -Wimplicit-fallthrough -Wundef
  $<$<CXX_COMPILER_ID:GNU>:-Wduplicated-cond -Wlogical-op>
  $<$<CXX_COMPILER_ID:Clang>:-Wthread-safety>
  $<$<BOOL:${LIFERING_WERROR}>:-Werror>)

# Where several files are compiled as one, a name may well be that of another file's constant.
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  target_compile_options(lifering_development INTERFACE -Wshadow=local)
endif()

# The macros of Catch2 and Google Benchmark use __COUNTER__.
target_compile_options(lifering_development INTERFACE $<$<CXX_COMPILER_ID:Clang>:-Wno-c2y-extensions>)

if(NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "Debug, Release, RelWithDebInfo or MinSizeRel" FORCE)
endif()

# Paths below the source tree are cached as relative ones, so that a clone in another directory finds what is there.
# A unity build names its sources by absolute paths, which __FILE__ would put into every object.
target_compile_options(lifering_development INTERFACE -fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=)
find_program(LIFERING_CCACHE ccache)
mark_as_advanced(LIFERING_CCACHE)
if(LIFERING_CCACHE AND NOT DEFINED CMAKE_CXX_COMPILER_LAUNCHER)
  set(settings CCACHE_BASEDIR=${PROJECT_SOURCE_DIR} CCACHE_NOHASHDIR=1)
  if(LIFERING_PRECOMPILE_HEADERS)  # A precompiled header names absolute paths, so it is valid only in its own clone.
    set(settings CCACHE_SLOPPINESS=pch_defines,time_macros)
    target_compile_options(lifering_development INTERFACE "$<$<CXX_COMPILER_ID:Clang>:SHELL:-Xclang -fno-pch-timestamp>")
  endif()
  # CCACHE_DEPEND saves a run of the preprocessor on each miss.
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_COMMAND} -E env ${settings} CCACHE_DEPEND=1 ${LIFERING_CCACHE})
endif()

set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
