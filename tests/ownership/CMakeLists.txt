# lifering::ownership: its decisions in a simulator, its threads on a network in memory, and its lease stores.

if(NOT LIFERING_OWNERSHIP)
  return()
endif()

if(NOT LIFERING_SANITIZE MATCHES thread)
  lifering_test(ownership_machine SOURCES key_machine_test.cpp large_group_test.cpp leases_test.cpp records_test.cpp simulator.cpp
    LAYERS base ring ownership_machine LABELS unit long)
  target_compile_definitions(ownership_machine_test PRIVATE LIFERING_TRACES="${CMAKE_CURRENT_SOURCE_DIR}/traces.txt")
endif()

lifering_test(ownership SOURCES ownership_test.cpp shell_test.cpp store_test.cpp LINKS lifering::ownership WAITS)

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
if(LIFERING_SANITIZE OR NOT LIFERING_PYTHON)
  return()
endif()

lifering_program(store_client SOURCES store_client.cpp LINKS lifering::ownership ${CMAKE_DL_LIBS})
target_include_directories(store_client PRIVATE ${PROJECT_SOURCE_DIR}/tests)
foreach(case Postgres Kubernetes Etcd)
  string(TOLOWER ${case} store)
  if(TARGET lifering::${store})
    target_link_libraries(store_client PRIVATE lifering::${store})
    lifering_add_test(ownership.${store}
      COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/servers_test.py
        $<TARGET_FILE:store_client> ${PROJECT_BINARY_DIR}/${store} ${case}
      LABELS process long WAITS TIMEOUT 900 PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: " RESOURCE_LOCK ${store})
  endif()
endforeach()
