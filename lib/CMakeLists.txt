# The layers of the core, from the ground up, form lifering::lifering. Each component is a library beside it.

foreach(layer base ring swim wire net cluster state_map handoff)
  add_subdirectory(core/${layer})
endforeach()

add_library(lifering)
add_library(lifering::lifering ALIAS lifering)
get_property(layers GLOBAL PROPERTY LIFERING_LAYERS)
foreach(layer IN LISTS layers)
  target_sources(lifering PRIVATE $<TARGET_OBJECTS:${layer}>)
  # -O2 compiles slightly faster than -O3, which the ring keeps for its lookups. A cold layer's own option comes later.
  if(NOT layer STREQUAL lifering_ring)
    target_compile_options(${layer} BEFORE PRIVATE $<$<CONFIG:Release>:-O2>)
  endif()
endforeach()

# A parent project's warnings don't apply to our headers, as they don't to those of an installed copy.
set(system "")
if(NOT PROJECT_IS_TOP_LEVEL)
  set(system SYSTEM)
endif()
target_include_directories(lifering ${system} INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>)
target_include_directories(lifering INTERFACE $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)

target_compile_features(lifering PUBLIC cxx_std_20)
target_compile_definitions(lifering PUBLIC $<$<BOOL:${BUILD_SHARED_LIBS}>:LIFERING_SHARED>)

# The threads show in the public headers; whatever else a layer links stays inside.
get_property(links GLOBAL PROPERTY LIFERING_LAYER_LINKS)
list(REMOVE_DUPLICATES links)
list(REMOVE_ITEM links Threads::Threads)
target_link_libraries(lifering
  PUBLIC Threads::Threads
  PRIVATE ${links} $<BUILD_INTERFACE:lifering_development>)
target_link_options(lifering PRIVATE ${LIFERING_NO_UNDEFINED})

# Until 1.0 each minor version has a different ABI.
set_target_properties(lifering PROPERTIES
  LINKER_LANGUAGE CXX
  VERSION ${PROJECT_VERSION}
  SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR})

# <lifering/grpc.hpp> is compiled with the user's own gRPC, which the user links.
add_library(lifering-grpc INTERFACE)
add_library(lifering::grpc ALIAS lifering-grpc)
target_link_libraries(lifering-grpc INTERFACE lifering)
set_target_properties(lifering-grpc PROPERTIES EXPORT_NAME grpc)

add_subdirectory(components/balancer)
add_subdirectory(components/testing)
if(LIFERING_CLIENT)
  add_subdirectory(components/client)
endif()
if(LIFERING_CONTROL)
  add_subdirectory(components/control)
endif()
if(LIFERING_HTTP)
  add_subdirectory(components/http)
endif()
if(LIFERING_COMPAT)
  add_subdirectory(components/compat)
endif()
if(LIFERING_OWNERSHIP)
  add_subdirectory(components/ownership)
endif()
if(LIFERING_CACHE)
  add_subdirectory(components/cache)
endif()
