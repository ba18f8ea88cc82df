# lifering::shards: its machine in a simulator, and nodes on loopback.

if(NOT LIFERING_SHARDS)
  return()
endif()

if(NOT LIFERING_SANITIZE MATCHES thread)
  lifering_test(shards_machine
    SOURCES framing_test.cpp memory_store_test.cpp simulation_test.cpp simulator.cpp ../cache/record_test.cpp
      ../cache/flights_test.cpp # It shares the simulator, which is compiled only once.
    LAYERS base ring swim wire shards_machine cache_machine)
endif()

lifering_test(shards SOURCES node_test.cpp transport_test.cpp
  LINKS lifering::shards LABELS long WAITS)
