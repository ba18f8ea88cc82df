# The code that the programs share.

# The parser of flags. Of the library it needs only lib/core/base, so lifering-sim links it too. Link it before the library.
add_library(lifering_command_line STATIC command_line.cpp settings_file.cpp toml_guard.cpp)
if(BUILD_SHARED_LIBS)
  target_sources(lifering_command_line PRIVATE $<TARGET_OBJECTS:lifering_base_helpers>)
endif()
target_include_directories(lifering_command_line PUBLIC .. ${PROJECT_SOURCE_DIR}/include ${PROJECT_SOURCE_DIR}/lib/core)
target_link_libraries(lifering_command_line PRIVATE CLI11::CLI11 lifering::toml11 lifering_development)
# Optimising CLI11 and toml11 takes several times as long as compiling them, and they run only once, at the start.
target_compile_options(lifering_command_line PRIVATE -O0 -U_FORTIFY_SOURCE)
set_target_properties(lifering_command_line PROPERTIES CXX_EXTENSIONS OFF)

if(NOT LIFERING_BUILD_PROGRAMS)
  return()
endif()

add_library(lifering_programs_common STATIC escape.cpp service.cpp)
if(NOT LIFERING_CONTROL)
  target_sources(lifering_programs_common PRIVATE
    ../../components/control/settings/member_flags.cpp ../../components/control/settings/unknown_variables.cpp)
  target_compile_definitions(lifering_programs_common PRIVATE LIFERING_WITHOUT_CONTROL)
endif()
target_link_libraries(lifering_programs_common
  PUBLIC
    lifering_command_line lifering::lifering $<TARGET_NAME_IF_EXISTS:lifering::compat> $<TARGET_NAME_IF_EXISTS:lifering::control>
    nlohmann_json::nlohmann_json
  PRIVATE lifering_development)
target_compile_options(lifering_programs_common PRIVATE ${LIFERING_COLD})
set_target_properties(lifering_programs_common PROPERTIES CXX_EXTENSIONS OFF)
