# Keeps Asio private to lifering, so that a program may use another version of it. Both versions define the same names,
# of which the linker would keep one for all.

set(asio_layers lifering_net lifering_cluster)
set(joined "")

# Asio's own functions are compiled once, in lib/net/asio.cpp, and hidden like all that isn't marked as public. Tests that
# link the layer itself share them.
target_compile_definitions(lifering_net PUBLIC ASIO_SEPARATE_COMPILATION ASIO_DISABLE_VISIBILITY)

# In a shared library that is enough. In an archive, hidden names still clash: there the layers that see Asio are
# linked into one object, in which its names are local. It takes GNU ld, objcopy, and objects that hold machine code,
# without the kind of symbol that g++ has for static data of templates and that can't be made local.
string(TOUPPER "${CMAKE_BUILD_TYPE}" build_type)
separate_arguments(flags NATIVE_COMMAND "${CMAKE_CXX_FLAGS}")
set(join_objects ${CMAKE_CXX_COMPILER} ${flags} -r -nostdlib -Wl,--force-group-allocation)
execute_process(COMMAND ${join_objects} -Wl,--help -x c++ /dev/null OUTPUT_VARIABLE linker_help ERROR_QUIET)
set(all_flags "${CMAKE_CXX_FLAGS} ${CMAKE_CXX_FLAGS_${build_type}}")
if(NOT BUILD_SHARED_LIBS AND NOT LIFERING_SANITIZE AND CMAKE_OBJCOPY AND linker_help MATCHES "force-group.*elf"
    AND NOT CMAKE_INTERPROCEDURAL_OPTIMIZATION AND NOT all_flags MATCHES "-flto")
  set(joined ${CMAKE_CURRENT_BINARY_DIR}/lifering_cluster.o)
  list(TRANSFORM asio_layers REPLACE "(.+)" "$<TARGET_OBJECTS:\\1>" OUTPUT_VARIABLE objects)
  foreach(layer IN LISTS asio_layers)
    target_compile_options(${layer} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fno-gnu-unique>)
  endforeach()
  add_custom_command(OUTPUT ${joined}
    COMMAND ${join_objects} ${objects} -o ${joined}
    COMMAND ${CMAKE_OBJCOPY} --wildcard --localize-symbol=*4asio* --localize-symbol=asio_* ${joined}
    DEPENDS ${objects}
    COMMENT "Making Asio private"
    COMMAND_EXPAND_LISTS VERBATIM)
endif()

# Definitions for the version checks in <lifering/asio.hpp> and <lifering/detail/config.hpp>.
set(asio_definitions "")
if(NOT BUILD_SHARED_LIBS AND NOT joined)
  list(APPEND asio_definitions LIFERING_ASIO_IS_SHARED)
endif()
list(TRANSFORM asio_definitions PREPEND -D OUTPUT_VARIABLE LIFERING_PC_ASIO)
list(JOIN LIFERING_PC_ASIO " " LIFERING_PC_ASIO)
set(LIFERING_PC_ASIO ${LIFERING_PC_ASIO} PARENT_SCOPE)
