# lifering::tenants: its rules in a simulator, its threads on a network in memory, and real processes under attack.

if(NOT TARGET lifering::tenants)
  return()
endif()

if(NOT LIFERING_SANITIZE MATCHES thread)
  lifering_test(tenants_machine SOURCES format_test.cpp health_test.cpp machine_test.cpp overload_test.cpp scheduler_test.cpp
    send_buffer_test.cpp simulator.cpp LAYERS base ring swim wire tenants_machine)
endif()

lifering_test(tenants SOURCES port_test.cpp tenants_test.cpp LINKS lifering::tenants $<TARGET_NAME_IF_EXISTS:lifering::sqlite> WAITS)

lifering_test(tenants_connections SOURCES connections_test.cpp LAYERS base tenants tenants_machine
  LINKS lifering::ownership $<$<BOOL:${BUILD_SHARED_LIBS}>:lifering_net_carriers> $<$<BOOL:${BUILD_SHARED_LIBS}>:lifering_wire_channel> WAITS)

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
if(LIFERING_SANITIZE OR NOT LIFERING_PYTHON OR NOT TARGET lifering::postgres)
  return()
endif()
set(with_a_server LABELS process long WAITS TIMEOUT 900 PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")

lifering_program(state_client SOURCES state_client.cpp LINKS lifering::tenants lifering::postgres)
lifering_add_test(tenants.postgres
  COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/postgres_test.py $<TARGET_FILE:state_client> ${with_a_server})

if(TARGET lifering::sqlite)
  lifering_program(one_member SOURCES one_member.cpp LINKS lifering::sqlite lifering::postgres)
  foreach(kind PostgreSQL SQLite)
    lifering_add_test(tenants.data_page_on_${kind}
      COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/data_page_test.py $<TARGET_FILE:one_member> ${kind} ${with_a_server})
  endforeach()
endif()

if(PkgConfig_FOUND)
  pkg_check_modules(lifering_libevent QUIET IMPORTED_TARGET libevent libevent_pthreads)
endif()
if(lifering_libevent_FOUND AND LIFERING_CONTROL)
  lifering_program(on_libevent SOURCES on_libevent.cpp
    LINKS lifering::tenants lifering::postgres lifering::control PkgConfig::lifering_libevent)
  lifering_add_test(tenants.attack
    COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/attack_test.py $<TARGET_FILE:on_libevent> ${with_a_server})
endif()
