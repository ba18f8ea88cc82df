// Runs a story of the simulator with several seeds, and compares it with its recorded trace.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <exception>
#include <string>

#include "simulator.hpp"
#include "support/catch.hpp"
#include "support/sanitized.hpp"

namespace lifering_test::holders {

/// At its end it checks that the members have done what traces.txt has recorded for this case. So
/// never draw two random numbers in the arguments of one call, whose order depends on the compiler.
class traced_simulator : public simulator {
 public:
  explicit traced_simulator(std::uint64_t seed) : simulator(seed), seed_(seed) {}
  ~traced_simulator() {
    if (std::uncaught_exceptions() > 0) return;
    INFO("If the change of behaviour is intended, see tests/support/recorded_traces.hpp.");
    CHECK(is_as_recorded(trace, seed_, Catch::getResultCapture().getCurrentTestName(),
                         LIFERING_TRACES));
  }

 private:
  const std::uint64_t seed_;
};

/// LIFERING_SEED replays one run, and LIFERING_RUNS asks for more.
inline void with_seeds(std::uint64_t runs, void (*story)(simulator&)) {
  std::uint64_t first = 1;
  if (is_sanitized) runs = 1 + runs / 20;
  if (const char* given = std::getenv("LIFERING_RUNS")) runs = std::stoull(given);
  if (const char* given = std::getenv("LIFERING_SEED")) first = std::stoull(given), runs = 1;
  for (std::uint64_t seed = first; seed < first + runs; ++seed) {
    INFO("LIFERING_SEED=" << seed);
    traced_simulator world(seed);
    REQUIRE_NOTHROW(story(world));
  }
}

}  // namespace lifering_test::holders
