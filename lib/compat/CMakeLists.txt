# lifering::compat, the placements of other systems: a library of its own on top of lifering::lifering.

lifering_floor(compat
  SOURCES
    compat.cpp
    envoy_ring.cpp
    haproxy.cpp
    haproxy_hash.cpp
    kafka.cpp
    ketama.cpp
    maglev.cpp
    md5.cpp
    memcached_hash.cpp
    murmur.cpp
    nginx.cpp
    option_text.cpp
    redis_slots.cpp
    servers.cpp
    wide_circle.cpp
    xxhash.cpp
  USES base ring
  LINKS lifering::xxhash)

add_library(lifering-compat $<TARGET_OBJECTS:lifering_compat>)
add_library(lifering::compat ALIAS lifering-compat)
target_sources(lifering-compat PUBLIC FILE_SET HEADERS
  BASE_DIRS ${PROJECT_SOURCE_DIR}/include FILES ${PROJECT_SOURCE_DIR}/include/lifering/compat.hpp)
target_compile_definitions(lifering-compat INTERFACE LIFERING_COMPAT)
target_link_libraries(lifering-compat PUBLIC lifering PRIVATE $<BUILD_INTERFACE:lifering_development>)
set_target_properties(lifering-compat PROPERTIES
  EXPORT_NAME compat
  LINKER_LANGUAGE CXX
  CXX_VISIBILITY_PRESET hidden
  INSTALL_RPATH $ORIGIN
  VERSION ${PROJECT_VERSION}
  SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR})

# A shared lifering hides its helpers, so this library has its own copy of the two that it calls.
if(BUILD_SHARED_LIBS)
  target_sources(lifering-compat PRIVATE ../base/check.cpp ../base/text.cpp)
  target_include_directories(lifering-compat PRIVATE ${PROJECT_SOURCE_DIR}/lib)
endif()
if(NOT LIFERING_SANITIZE)
  target_link_options(lifering-compat PRIVATE LINKER:--no-undefined)
endif()
