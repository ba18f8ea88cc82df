# The simulator: the real protocol, life cycle and codec in a world whose clock and network are simulated.

foreach(layer base ring swim wire life)
  if(NOT TARGET lifering_${layer})
    return()
  endif()
endforeach()

if(NOT TARGET CLI11::CLI11 OR NOT TARGET nlohmann_json::nlohmann_json)
  message(STATUS "Skipping the simulator: requires CLI11 2.1 or later and nlohmann-json 3.10 or later")
  return()
endif()
if(NOT TARGET lifering_command_line)
  add_subdirectory(${PROJECT_SOURCE_DIR}/lib/programs/common command_line)
endif()

add_library(lifering_sim OBJECT
  checks/checkers.cpp
  checks/guarantees.cpp
  checks/reachability.cpp
  checks/run_history.cpp
  world/cluster.cpp
  crowd.cpp
  checks/disagreement.cpp
  checks/expectations.cpp
  world/faults.cpp
  world/hosts.cpp
  language/line_reader.cpp
  world/member_wire.cpp
  world/network.cpp
  world/simulated_member.cpp
  language/member_set.cpp
  language/profile.cpp
  language/quantity.cpp
  language/random_scenario.cpp
  world/record_pool.cpp
  report.cpp
  language/scenario_parser.cpp
  language/scenario_text.cpp
  simulation.cpp
  world/streams.cpp
  sweep.cpp
  checks/tally.cpp
  checks/trace.cpp
  world/traffic.cpp
  checks/views.cpp
  world/world.cpp)
target_include_directories(lifering_sim PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_link_libraries(lifering_sim
  PUBLIC lifering_base lifering_ring lifering_swim lifering_wire lifering_life
  PRIVATE nlohmann_json::nlohmann_json lifering_development)
set_target_properties(lifering_sim PROPERTIES CXX_EXTENSIONS OFF)

# Links the object libraries directly, since it uses symbols that aren't exported.
add_executable(lifering-sim main.cpp)
target_link_libraries(lifering-sim PRIVATE
  lifering_sim lifering_base lifering_ring lifering_swim lifering_wire lifering_life lifering_command_line lifering_development)
set_target_properties(lifering-sim PROPERTIES
  CXX_EXTENSIONS OFF
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)

# A cluster that runs the balancer, for its tests and its benchmark.
add_library(lifering_sim_balancing OBJECT balancing/balanced_cluster.cpp balancing/hardships.cpp)
target_link_libraries(lifering_sim_balancing PUBLIC lifering_sim PRIVATE lifering_development)
set_target_properties(lifering_sim_balancing PROPERTIES CXX_EXTENSIONS OFF)

if(NOT LIFERING_BUILD_TESTS)
  return()
endif()

# The simulator's own parts.
lifering_test(sim
  SOURCES self_tests/checkers_test.cpp self_tests/guarantees_test.cpp self_tests/query_test.cpp self_tests/scale_test.cpp
    self_tests/scenario_test.cpp self_tests/simulation_test.cpp self_tests/streams_test.cpp self_tests/world_test.cpp
  LAYERS base ring swim wire life sim
  LABELS unit long)
target_compile_definitions(sim_test PRIVATE SIM_FOLDER="${CMAKE_CURRENT_SOURCE_DIR}")

# It checks measurements. The sanitizers see the same code in the random runs of ../balancer.
if(NOT LIFERING_SANITIZE)
  lifering_test_program(sim_balancing_test SOURCES balancing/balancing_test.cpp
    LAYERS base ring swim wire life sim sim_balancing balancer_machine)
  lifering_add_test(sim_balancing COMMAND sim_balancing_test LABELS long TIMEOUT 1200)
endif()

# What clusters do: each scenario is one test. Those of a thousand members and more, and those of an hour, are left to
# manual runs.
set(scenarios
  alone
  blocked
  broadcast
  broadcast-early
  cpu-quota
  cpu-quota-long-period
  crash
  crash-10-of-1000
  deaf
  everything
  few-cut-long
  few-survivors
  flapping-partition
  flip-flop
  forget-restart
  form-5
  idle-1000
  isolated
  jerky-all
  jerky-survivor
  join-100
  join-50
  join-large-view
  join-lossy-20
  join-lossy-40
  join-overloaded
  join-stalled
  join-refused-streams
  join-slow-seed
  join-slow-seed-lossy
  join-stalled-seed
  late-seed
  leave
  leave-lossy
  leave-unheard
  link-delayed
  link-narrow
  lone-survivor
  loss-20
  lossy-receiver
  lossy-senders
  metadata-lossy
  moved-twice
  newcomer-reached-by-one
  no-datagrams
  no-datagrams-restart
  observers-only
  one-change-1000
  one-way
  outage
  outage-long
  partition-half
  partition-short
  partition-three
  pause
  pause-most
  reached-by-one
  readdress
  readdress-50
  readiness
  refused-by-some
  refused-streams
  replaced-container
  restart-after-failure
  restart-all
  restart-during-leave
  restart-fast
  restart-founder
  restart-in-both-parts
  restart-moved
  restart-rolling
  restart-seeds-meet-first
  roles
  seed-moves-during-isolation
  seeds-die
  seeds-move
  seeds-move-again
  three
  three-cut
  troubled
  two
  two-cut
  two-cut-long
  two-regions
  vanish
  vanish-after-mass-start
  vanish-far
  vanish-lossy
  vanish-quick
  weight
  zone-restarts)
if(LIFERING_SANITIZE)
  # These check measurements; other scenarios cover the same code.
  list(REMOVE_ITEM scenarios blocked crash-10-of-1000 flip-flop idle-1000 join-overloaded join-stalled loss-20 lossy-receiver
    lossy-senders one-change-1000 partition-half partition-three vanish-after-mass-start)
endif()

# The scenarios are sorted into folders by topic, and their names are unique.
file(GLOB_RECURSE scenario_files scenarios/*.scenario)
foreach(file IN LISTS scenario_files)
  cmake_path(GET file STEM scenario)
  set(file_of_${scenario} ${file})
endforeach()

set(long_scenarios blocked crash-10-of-1000 everything flip-flop idle-1000 join-overloaded join-stalled leave-lossy loss-20 lossy-receiver lossy-senders
  one-change-1000 partition-half partition-three troubled vanish-after-mass-start)
foreach(scenario IN LISTS scenarios)
  set(labels "")
  if(scenario IN_LIST long_scenarios)
    set(labels long)
  endif()
  lifering_add_test(sim.${scenario} COMMAND lifering-sim run ${file_of_${scenario}} LABELS ${labels})
endforeach()

if(NOT LIFERING_SANITIZE)
  # Regressions that at most one seed in ten showed.
  lifering_add_test(sim.jerky-waking
    COMMAND lifering-sim sweep ${CMAKE_CURRENT_SOURCE_DIR}/scenarios/failure/jerky-waking.scenario --seeds 1..40 --jobs 1
    LABELS long)
  foreach(scenario leave-after-two-admissions leave-during-merge leave-through-a-leaver leave-while-finding-seed
      leaver-suspects-its-peer witness-too-early)
    lifering_add_test(sim.${scenario}
      COMMAND lifering-sim sweep ${file_of_${scenario}} --seeds 1..500 --jobs 1
      LABELS long)
  endforeach()

  # A regression that every seed showed before the local profile allowed for it.
  lifering_add_test(sim.jerky-local
    COMMAND lifering-sim sweep ${CMAKE_CURRENT_SOURCE_DIR}/scenarios/failure/jerky-local.scenario --seeds 1..20 --jobs 1
    LABELS long)

  # Members that remember higher epochs than those of the running processes.
  foreach(scenario few-survivors leave-unheard lone-survivor seeds-move-again zone-restarts)
    lifering_add_test(sim.${scenario}.sweep
      COMMAND lifering-sim sweep ${file_of_${scenario}} --seeds 2..21 --jobs 1
      LABELS long)
  endforeach()
endif()

# Each of these has violated a guarantee, some only with one seed in many. Sanitizers make a step an order of magnitude
# slower, so fewer seeds have to do there.
file(GLOB guarantee_files scenarios/guarantees/*.scenario scenarios/conflict/*.scenario)
foreach(file IN LISTS guarantee_files)
  cmake_path(GET file STEM scenario)
  if(LIFERING_SANITIZE)
    lifering_add_test(sim.${scenario} COMMAND lifering-sim sweep ${file} --seeds 1..1 --jobs 1)
  else()
    lifering_add_test(sim.${scenario} COMMAND lifering-sim sweep ${file} --seeds 1..3 --jobs 1)
    lifering_add_test(sim.${scenario}.long COMMAND lifering-sim sweep ${file} --seeds 4..50 --jobs 1 LABELS long)
  endif()
endforeach()

# Random scenarios.
set(random_sweep lifering-sim sweep ${CMAKE_CURRENT_SOURCE_DIR}/scenarios/mixed/random.scenario --jobs 1)
if(LIFERING_SANITIZE)
  lifering_add_test(sim.sweep COMMAND ${random_sweep} --seeds 1..30)
else()
  lifering_add_test(sim.sweep COMMAND ${random_sweep} --seeds 1..200)
  lifering_add_test(sim.sweep.long COMMAND ${random_sweep} --seeds 201..3000 LABELS long)
endif()

# The program: what fails says how to repeat it, what is wrong says where.
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/unmet.scenario "nodes 2\nuntil 5s\nexpect at most 0 packets per second\n")
lifering_add_test(sim.unmet
  COMMAND lifering-sim run unmet.scenario --seed 3 LABELS long
  PROPERTIES WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}
             PASS_REGULAR_EXPRESSION "replay: lifering-sim run unmet.scenario --seed 3")
lifering_add_test(sim.unmet-exit
  COMMAND lifering-sim run unmet.scenario --seed 3 LABELS long
  PROPERTIES WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR} WILL_FAIL TRUE)
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/wrong.scenario "nodes 2\nuntil 5s\nat 1s crush 2\n")
lifering_add_test(sim.wrong
  COMMAND lifering-sim run wrong.scenario LABELS long
  PROPERTIES WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}
             PASS_REGULAR_EXPRESSION "^wrong.scenario:3: .crush. is nothing that can happen")
lifering_add_test(sim.unreadable
  COMMAND lifering-sim run . LABELS long
  PROPERTIES PASS_REGULAR_EXPRESSION "^\\.: can't be read")
