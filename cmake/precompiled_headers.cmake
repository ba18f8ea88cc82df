# LIFERING_PRECOMPILE_HEADERS: one precompiled header each for the layers, the programs and the tests. Parsing the standard
# library and Asio would otherwise take 3 to 6 s in every translation unit.

# lifering_precompiled_header(<kind> <header>...)
#
# Adds the target lifering_<kind>_headers. The caller gives it the options and the macros of the targets that will use it.
function(lifering_precompiled_header kind)
  set(source ${CMAKE_CURRENT_BINARY_DIR}/${kind}_headers.cpp)
  file(CONFIGURE OUTPUT ${source} CONTENT "")
  add_library(lifering_${kind}_headers OBJECT EXCLUDE_FROM_ALL ${source})
  target_link_libraries(lifering_${kind}_headers PRIVATE lifering_development)
  set_target_properties(lifering_${kind}_headers PROPERTIES CXX_EXTENSIONS OFF)
  target_precompile_headers(lifering_${kind}_headers PRIVATE
    <algorithm> <array> <atomic> <charconv> <chrono> <cmath> <condition_variable> <deque> <filesystem> <fstream> <functional>
    <future> <map> <memory> <mutex> <optional> <set> <span> <sstream> <string> <thread> <unordered_map> <variant> <vector> ${ARGN})
endfunction()

# lifering_use_precompiled_header(<target> <kind>)
#
# A target with other language options or another -O must set DISABLE_PRECOMPILE_HEADERS, or Clang rejects the header.
function(lifering_use_precompiled_header target kind)
  if(LIFERING_PRECOMPILE_HEADERS)
    target_precompile_headers(${target} REUSE_FROM lifering_${kind}_headers)
  endif()
endfunction()
