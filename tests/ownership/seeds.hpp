// Running one story of the simulator with several seeds.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <string>

#include "simulator.hpp"
#include "support/catch.hpp"
#include "support/sanitized.hpp"

namespace lifering_test::holders {

/// LIFERING_SEED replays one run, and LIFERING_RUNS asks for more.
inline void with_seeds(std::uint64_t runs, void (*story)(simulator&)) {
  std::uint64_t first = 1;
  if (is_sanitized) runs = 1 + runs / 20;
  if (const char* given = std::getenv("LIFERING_RUNS")) runs = std::stoull(given);
  if (const char* given = std::getenv("LIFERING_SEED")) first = std::stoull(given), runs = 1;
  for (std::uint64_t seed = first; seed < first + runs; ++seed) {
    INFO("LIFERING_SEED=" << seed);
    simulator world(seed);
    REQUIRE_NOTHROW(story(world));
  }
}

}  // namespace lifering_test::holders
