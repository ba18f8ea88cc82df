// What the cache's simulated runs share.
#pragma once

#include <initializer_list>
#include <string_view>

#include "base/rng.hpp"
#include "support/inspection/trace.hpp"

namespace lifering_test {

/// Adds the size and the first bytes, so that large values take no time.
inline void add_bytes(trace_checksum& trace, std::string_view bytes) {
  trace.add(bytes.size(), bytes.substr(0, 512));
}

template <class Value>
Value one_of(lifering::base::rng& random, std::initializer_list<Value> values) {
  return values.begin()[random.below(values.size())];
}

}  // namespace lifering_test
