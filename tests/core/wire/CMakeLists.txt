# Tests of lib/core/wire.

lifering_test(wire
  SOURCES
    challenger_test.cpp codec_test.cpp frame_reader_test.cpp golden_test.cpp handshake_test.cpp keyring_test.cpp limits_test.cpp
    random_packet.cpp replay_guard_test.cpp encryption_test.cpp secure_channel_test.cpp vouchers_test.cpp
  LAYERS base swim wire)
if(TARGET wire_test)
  target_compile_definitions(wire_test PRIVATE LIFERING_GOLDEN_DIR="${CMAKE_CURRENT_SOURCE_DIR}/golden")
endif()

# Counts every operator new, so it is a separate program.
lifering_test(wire_allocation
  SOURCES allocation_test.cpp
  LAYERS base swim wire
  LABELS unit long)
