# The programs that the pages of the guide show. tests/guide runs each of them, and compares its output with the page.

# guide_program(<name> [LINKS <target>...]): code/<name>.cpp becomes the program <name> and the test guide.<name>.
function(guide_program name)
  lifering_program(${name} SOURCES code/${name}.cpp ${ARGN})
  set_property(GLOBAL APPEND PROPERTY LIFERING_GUIDE_PROGRAMS ${name})
endfunction()

# cache.md

# tenants.md
guide_program(route_tenants LINKS lifering::balancer)

# pins.md

# ownership.md

# clients.md

# testing.md
guide_program(service_test)
