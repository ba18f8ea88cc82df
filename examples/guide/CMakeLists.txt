# The programs that the pages of the guide show. tests/guide runs each of them, and compares its output with the page.

# guide_program(<name> [LINKS <target>...]): code/<name>.cpp becomes the program <name> and the test guide.<name>.
function(guide_program name)
  lifering_program(${name} SOURCES code/${name}.cpp ${ARGN})
  set_property(GLOBAL APPEND PROPERTY LIFERING_GUIDE_PROGRAMS ${name})
endfunction()

# cache.md
if(LIFERING_SHARDS)
  guide_program(user_cache LINKS lifering::shards)
  guide_program(counter_store LINKS lifering::shards)
endif()

# tenants.md
guide_program(route_tenants LINKS lifering::balancer)

# pins.md
guide_program(pins)

# ownership.md
if(LIFERING_OWNERSHIP)
  guide_program(hold_tenants LINKS lifering::ownership)
endif()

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

# The README shows parts of this program, but not its output.
lifering_program(route_request SOURCES code/route_request.cpp)
