# How a layer of the library and a program are built. testing.cmake has the same for tests.

# An #include names a layer without its group, as in "swim/protocol.hpp".
set(LIFERING_INCLUDE_ROOTS ${PROJECT_SOURCE_DIR}/lib/core ${PROJECT_SOURCE_DIR}/lib/components)

# What every layer is compiled with: all our headers on the include path, and all that isn't marked hidden.
add_library(lifering_usage INTERFACE)
target_include_directories(lifering_usage INTERFACE ${PROJECT_SOURCE_DIR}/include ${LIFERING_INCLUDE_ROOTS})
target_compile_definitions(lifering_usage INTERFACE $<$<BOOL:${BUILD_SHARED_LIBS}>:LIFERING_SHARED>)

# Neither a parent project's -ffast-math nor the wide registers of 32-bit x86 may change who owns a key.
set(LIFERING_EXACT_FLOATS -fno-fast-math -fno-associative-math -fno-reciprocal-math -ffp-contract=off)
if(CMAKE_SIZEOF_VOID_P EQUAL 4 AND CMAKE_SYSTEM_PROCESSOR MATCHES "86|AMD64")
  list(APPEND LIFERING_EXACT_FLOATS -msse2 -mfpmath=sse)
endif()

# For code whose speed no test depends on. With nlohmann-json, -Og takes a quarter less time than -O1.
if(LIFERING_BUILD_TESTS AND CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  set(LIFERING_QUICK_TO_COMPILE $<$<CONFIG:RelWithDebInfo>:-Og>)
endif()

# For code that no request and no packet waits for. -O1 takes two thirds of the time of -O3.
set(LIFERING_COLD $<$<CONFIG:Release>:-O1> ${LIFERING_QUICK_TO_COMPILE})

# A shared library that lacks a symbol fails here and not in the user's program. Sanitizers leave theirs to the program,
# and a parent project may have turned them on.
if(PROJECT_IS_TOP_LEVEL AND NOT LIFERING_SANITIZE)
  set(LIFERING_NO_UNDEFINED LINKER:--no-undefined)
endif()

# How the code of a library is compiled.
function(lifering_compile_as_layer target)
  set_target_properties(${target} PROPERTIES
    CXX_EXTENSIONS OFF
    CXX_VISIBILITY_PRESET hidden
    VISIBILITY_INLINES_HIDDEN ON
    POSITION_INDEPENDENT_CODE ON
    EXCLUDE_FROM_ALL ON)
  target_compile_options(${target} PRIVATE ${LIFERING_EXACT_FLOATS})
endfunction()

if(LIFERING_PRECOMPILE_HEADERS)
  lifering_precompiled_header(layer
    <asio/io_context.hpp> <asio/ip/tcp.hpp> <asio/ip/udp.hpp> <asio/post.hpp> <asio/steady_timer.hpp> <asio/strand.hpp>)
  lifering_compile_as_layer(lifering_layer_headers)
  target_link_libraries(lifering_layer_headers PRIVATE lifering_usage Threads::Threads)
  lifering_precompiled_header(program <iostream>)
  target_link_libraries(lifering_program_headers PRIVATE Threads::Threads)
endif()

# lifering_layer(<name> SOURCES <file>... [USES <layer>...] [LINKS <target>...])
#
# One directory of lib/ as the OBJECT library lifering_<name>. USES names the layers whose headers it includes; LINKS the
# libraries from outside. lib/CMakeLists.txt merges the layers into the libraries that users link.
function(lifering_layer name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SOURCES;USES;LINKS")
  set(target lifering_${name})
  add_library(${target} OBJECT ${arg_SOURCES})
  list(TRANSFORM arg_USES PREPEND lifering_)
  target_link_libraries(${target} PUBLIC lifering_usage ${arg_USES} PRIVATE lifering_development)
  foreach(link IN LISTS arg_LINKS)
    # A parent project's library is linked directly. Through an imported target, CMake would reject include directories that
    # only the build makes, as with ExternalProject.
    get_target_property(taken ${link} LIFERING_TAKEN)
    if(taken)
      get_target_property(link ${link} INTERFACE_LINK_LIBRARIES)
    endif()
    target_link_libraries(${target} PUBLIC ${link})
  endforeach()
  lifering_compile_as_layer(${target})
  lifering_use_precompiled_header(${target} layer)
  foreach(source IN LISTS arg_SOURCES)
    # We include Protobuf's headers with their directory, and they include each other by bare names.
    if(source MATCHES "^((.*/generated)/.*)/[^/]*[.]pb[.]h$")
      target_include_directories(${target} SYSTEM PRIVATE ${CMAKE_MATCH_1} ${CMAKE_MATCH_2})
    endif()
  endforeach()
  set_property(GLOBAL APPEND PROPERTY LIFERING_LAYERS ${target})
  set_property(GLOBAL APPEND PROPERTY LIFERING_LAYER_LINKS ${arg_LINKS})
endfunction()

# lifering_messages(<out> <directory> <name>...)
#
# Compiles each <name>.proto of this directory into generated/<directory>, and sets <out> to the files that this makes.
function(lifering_messages out directory)
  set(generated ${CMAKE_CURRENT_BINARY_DIR}/generated/${directory})
  list(TRANSFORM ARGN APPEND .proto OUTPUT_VARIABLE inputs)
  set(messages)
  foreach(name IN LISTS ARGN)
    set(outputs ${generated}/${name}.pb.cc ${generated}/${name}.pb.h)
    add_custom_command(
      OUTPUT ${outputs}
      COMMAND ${CMAKE_COMMAND} -E make_directory ${generated}
      COMMAND ${LIFERING_PROTOC} --proto_path=${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${generated}
              --experimental_allow_proto3_optional  # Before Protobuf 3.15, `optional` needs this.
              ${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto
      DEPENDS ${inputs} ${LIFERING_PROTOC}
      COMMENT "Generating C++ sources from ${name}.proto"
      VERBATIM)
    # Generated code isn't ours to tidy, so it is included from a system directory. With -w, it could not join its layer's unit.
    file(CONFIGURE OUTPUT ${generated}/${name}.pb.cpp CONTENT "#include <${directory}/${name}.pb.cc>\n")
    list(APPEND messages ${generated}/${name}.pb.cpp ${generated}/${name}.pb.h)
  endforeach()
  set(${out} ${messages} PARENT_SCOPE)
endfunction()

# lifering_private_objects(<target> <file>...)
#
# With shared libraries only: a second copy of some of the core's sources, for the libraries beside it to link.
function(lifering_private_objects target)
  if(BUILD_SHARED_LIBS)
    add_library(${target} OBJECT EXCLUDE_FROM_ALL ${ARGN})
    target_link_libraries(${target} PRIVATE lifering_usage lifering_development)
    lifering_compile_as_layer(${target})
  endif()
endfunction()

# lifering_companion(<name> [LINKS <target>...])
#
# The layer <name> as the library lifering::<name> beside the core, which is installed as a component of that name. Its
# users get the macro LIFERING_<NAME>.
function(lifering_companion name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" LINKS)
  string(TOUPPER LIFERING_${name} macro)
  add_library(lifering-${name} $<TARGET_OBJECTS:lifering_${name}>)
  add_library(lifering::${name} ALIAS lifering-${name})
  set_property(GLOBAL APPEND PROPERTY LIFERING_COMPONENTS ${name})
  target_compile_definitions(lifering-${name} INTERFACE ${macro})
  target_link_libraries(lifering-${name} PUBLIC lifering PRIVATE ${arg_LINKS} $<BUILD_INTERFACE:lifering_development>)
  set_target_properties(lifering-${name} PROPERTIES
    EXPORT_NAME ${name}
    LINKER_LANGUAGE CXX
    CXX_VISIBILITY_PRESET hidden
    INSTALL_RPATH $ORIGIN
    VERSION ${PROJECT_VERSION}
    SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR})

  if(BUILD_SHARED_LIBS)
    target_sources(lifering-${name} PRIVATE $<TARGET_OBJECTS:lifering_base_helpers>)
  endif()
  target_link_options(lifering-${name} PRIVATE ${LIFERING_NO_UNDEFINED})
  if(NOT LIFERING_INSTALL)  # A parent project builds it only if it links it.
    set_target_properties(lifering-${name} PROPERTIES EXCLUDE_FROM_ALL ON)
  endif()
endfunction()

# lifering_program(<name> SOURCES <file>... [LINKS <target>...])
#
# A program on the public interface alone, in <build>/bin. It may use the system's Asio, as a user's program would.
function(lifering_program name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SOURCES;LINKS")
  add_executable(${name} ${arg_SOURCES})
  target_link_libraries(${name} PRIVATE lifering::lifering ${arg_LINKS} lifering::asio lifering_development)
  lifering_use_precompiled_header(${name} program)
  set_target_properties(${name} PROPERTIES
    CXX_EXTENSIONS OFF
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)
endfunction()

# lifering_install_program(<name>): `cmake --install` copies that program too, if it has been built.
function(lifering_install_program name)
  if(LIFERING_INSTALL)
    file(RELATIVE_PATH libraries ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR})
    set_target_properties(${name} PROPERTIES INSTALL_RPATH $ORIGIN/${libraries})
    install(TARGETS ${name} OPTIONAL COMPONENT programs)
  endif()
endfunction()

# lifering_grpc_service(<target> <file.proto> [<argument of protoc>...])
#
# The generated code of a gRPC service as a separate library, so that our warnings don't apply to it. Requires LIFERING_HAS_GRPC.
function(lifering_grpc_service target proto)
  cmake_path(GET proto STEM name)
  set(out ${CMAKE_CURRENT_BINARY_DIR})
  add_custom_command(
    OUTPUT ${name}.pb.cc ${name}.pb.h ${name}.grpc.pb.cc ${name}.grpc.pb.h
    COMMAND ${LIFERING_PROTOC} --proto_path=${CMAKE_CURRENT_SOURCE_DIR} ${proto}
      --cpp_out=${out} --grpc_cpp_out=${out} --plugin=protoc-gen-grpc_cpp=${LIFERING_GRPC_CPP_PLUGIN} ${ARGN}
    DEPENDS ${proto})
  add_library(${target} OBJECT ${out}/${name}.pb.cc ${out}/${name}.grpc.pb.cc)
  target_compile_options(${target} PRIVATE ${LIFERING_QUICK_TO_COMPILE})
  target_include_directories(${target} SYSTEM PUBLIC ${out})
  target_link_libraries(${target} PUBLIC PkgConfig::lifering_grpcpp)
  # An installed gRPC is built without assertions and AddressSanitizer. Both would change its classes and those of Abseil.
  target_compile_definitions(${target} PUBLIC GRPC_ASAN_SUPPRESSED NDEBUG)
  target_compile_options(${target} PUBLIC -Wno-cpp)  # Debian 12's Abseil includes <ciso646>, which has a #warning.
endfunction()
