# The programs that the pages of the guide show. tests/guide runs each of them, and compares its output with the page.

# guide_program(<name> [LINKS <target>...]): code/<name>.cpp becomes the program <name> and the test guide.<name>.
function(guide_program name)
  lifering_program(${name} SOURCES code/${name}.cpp ${ARGN})
  set_property(GLOBAL APPEND PROPERTY LIFERING_GUIDE_PROGRAMS ${name})
endfunction()

# clients.md
if(LIFERING_CONTROL)
  guide_program(outside_client LINKS lifering::control)
endif()

# testing.md
guide_program(service_test)

# embedding.md
guide_program(on_your_asio)

# security.md
guide_program(encrypted)

# other-uses.md
guide_program(rack_replicas)
guide_program(one_hop_dht)
if(LIFERING_COMPAT)
  guide_program(cdn_origin LINKS lifering::compat)
endif()
find_package(SQLite3 QUIET)
if(SQLite3_FOUND)
  lifering_program(reshard SOURCES ../reshard.cpp LINKS SQLite::SQLite3)
  set_property(GLOBAL APPEND PROPERTY LIFERING_GUIDE_PROGRAMS reshard)
else()
  message(STATUS "reshard left out: it needs SQLite")
endif()

# tutorial.md, which has a test of its own. greeter/CMakeLists.txt is the reader's file.
if(LIFERING_CONTROL AND lifering_httplib_FOUND)
  lifering_program(greeter SOURCES greeter/greeter.cpp LINKS lifering::control PkgConfig::lifering_httplib)
endif()

# guide_service(<name> <target>...): services/<name>.cpp becomes the program <name>, if all of these targets exist.
# services/CMakeLists.txt is the reader's file.
function(guide_service name)
  set(links lifering::control PkgConfig::lifering_httplib ${ARGN})
  foreach(link IN LISTS links)
    if(NOT TARGET ${link})
      message(STATUS "${name} left out: it needs ${link}")
      return()
    endif()
  endforeach()
  lifering_program(${name} SOURCES services/${name}.cpp LINKS ${links})
  target_include_directories(${name} PRIVATE .. ../tenant_service)
endfunction()

find_package(PostgreSQL QUIET)
guide_service(user_cache lifering::shards)
guide_service(counter_store lifering::shards)
guide_service(route_tenants lifering::balancer)
guide_service(pins)
guide_service(hold_tenants lifering::postgres PostgreSQL::PostgreSQL)
guide_service(shop lifering::shards lifering::balancer lifering::postgres PostgreSQL::PostgreSQL)

# The README shows parts of this program, but not its output.
lifering_program(route_request SOURCES code/route_request.cpp)
