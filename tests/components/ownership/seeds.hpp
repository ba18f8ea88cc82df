// Runs a scenario of the simulator with several seeds.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <string>

#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/seed_range.hpp"

namespace lifering_test::holders {

/// Reports its trace on destruction. All builds must produce the same trace, so never draw two
/// random numbers in the arguments of one call: their evaluation order depends on the compiler.
class traced_simulator : public simulator {
 public:
  explicit traced_simulator(std::uint64_t seed) : simulator(seed), seed_(seed) {}
  ~traced_simulator() { report_trace(trace.value(), seed_); }

 private:
  const std::uint64_t seed_;
};

inline void with_seeds(std::uint64_t runs, void (*scenario)(simulator&)) {
  if (is_sanitized) runs = 1 + runs / 20;
  for (const std::uint64_t seed : seed_range(1, runs)) {
    INFO("LIFERING_SEED=" << seed);
    traced_simulator world(seed);
    REQUIRE_NOTHROW(scenario(world));
  }
}

}  // namespace lifering_test::holders
