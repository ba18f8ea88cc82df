# Benchmarks on Google Benchmark. Figures that are quoted anywhere come from a Release build on a quiet machine.

# lifering_benchmark(<name> <layer>...)
#
# The program <name> out of <name>.cpp, in <build>/bin. Like a test, it names each layer that it needs.
function(lifering_benchmark name)
  list(TRANSFORM ARGN PREPEND lifering_ OUTPUT_VARIABLE layers)
  foreach(layer IN LISTS layers)
    if(NOT TARGET ${layer})
      message(STATUS "Skipping benchmark ${name}: requires ${layer}")
      return()
    endif()
  endforeach()
  add_executable(${name} ${name}.cpp)
  target_include_directories(${name} PRIVATE ${LIFERING_TEST_ROOTS})
  target_link_libraries(${name} PRIVATE ${layers} benchmark::benchmark lifering_development)
  set_target_properties(${name} PROPERTIES
    CXX_EXTENSIONS OFF
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)
endfunction()

lifering_benchmark(bench_wire wire swim base)
lifering_benchmark(bench_ring testing cluster lifecycle net wire swim ring base)
lifering_benchmark(bench_erase_on_owner state_map cluster lifecycle net wire swim ring base)
lifering_benchmark(bench_handoff testing handoff handoff_machine cluster lifecycle net wire swim ring base)
lifering_benchmark(bench_cache_group cache_shards ring wire swim base)
lifering_benchmark(bench_balancer sim_balancing balancer_machine sim lifecycle wire swim ring base)
lifering_benchmark(bench_crowd sim lifecycle wire swim ring base)

if(TARGET lifering::ownership)
  lifering_benchmark(bench_holders ownership_machine ring base)
  target_sources(bench_holders PRIVATE ../components/ownership/simulator.cpp)
  lifering_program(bench_ownership SOURCES bench_ownership.cpp
    LINKS lifering::testing lifering::ownership lifering::balancer)
  lifering_program(holder SOURCES holder.cpp
    LINKS lifering::ownership $<TARGET_NAME_IF_EXISTS:lifering::postgres> $<TARGET_NAME_IF_EXISTS:lifering::kubernetes>)
  target_include_directories(holder PRIVATE ${LIFERING_TEST_ROOTS})
endif()

if(TARGET lifering::lifering)
  lifering_program(bench_agreement SOURCES bench_agreement.cpp)
  lifering_program(bench_cluster SOURCES bench_cluster.cpp LINKS lifering_usage)
endif()
if(TARGET lifering::cache)
  lifering_program(bench_eviction SOURCES bench_eviction.cpp LINKS lifering::testing lifering::cache)
  lifering_program(bench_loader SOURCES bench_loader.cpp LINKS lifering::cache)
endif()
if(TARGET lifering::cache AND TARGET lifering::ownership)
  lifering_program(bench_shards SOURCES bench_shards.cpp LINKS lifering::testing lifering::cache lifering::ownership)
endif()
if(TARGET lifering::client AND TARGET lifering::control)
  lifering_program(bench_clients SOURCES bench_clients.cpp LINKS lifering::client lifering::testing lifering::control)
  lifering_benchmark(bench_member control cluster lifecycle net wire swim ring base)
endif()
if(TARGET hello_protocol AND TARGET bench_shards AND TARGET bench_clients AND TARGET lifering::http AND TARGET lifering::compat)
  lifering_program(bench_survey
    SOURCES survey/caches.cpp survey/clusters.cpp survey/grpc_calls.cpp survey/main.cpp survey/rings.cpp survey/state.cpp
    LINKS hello_protocol lifering::cache lifering::client lifering::compat lifering::control lifering::grpc lifering::http
      lifering::ownership lifering::testing)
endif()
if(lifering_httplib_FOUND)
  lifering_program(redis_limiter SOURCES survey/redis_limiter.cpp LINKS PkgConfig::lifering_httplib)
endif()
if(TARGET bench_member AND TARGET control_test AND NOT LIFERING_SANITIZE)
  lifering_add_test(control.large_cluster
    COMMAND python3 -B ${PROJECT_SOURCE_DIR}/tests/components/control/large_cluster_test.py $<TARGET_FILE:bench_member>
    LABELS process release
    PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endif()
