// Compares all that the cache's state machines do in a simulated run with recorded_traces.txt.
// After an intended change of behaviour, delete that file and record it again:
//
//     LIFERING_RECORD=1 cache_machine_test "~[long]"
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string_view>

#include "base/rng.hpp"
#include "support/recorded_traces.hpp"

namespace lifering_test {

/// Fails the current test case if the checksum differs from the one that is recorded for the seed.
void check_recorded(const trace_checksum& trace, std::uint64_t seed);

/// Adds the size and the first bytes, so that large values take no time.
inline void add_bytes(trace_checksum& trace, std::string_view bytes) {
  trace.add(bytes.size(), bytes.substr(0, 512));
}

template <class Value>
Value one_of(lifering::base::rng& random, std::initializer_list<Value> values) {
  return values.begin()[random.below(values.size())];
}

}  // namespace lifering_test
