// Which seeds a simulator's test runs.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <ranges>
#include <string>

namespace lifering_test {

/// LIFERING_SEED replays one run, and LIFERING_RUNS sets the number of runs. With
/// LIFERING_FEW_SEEDS, which the full suite sets for long tests, only the first quarter runs.
inline auto seed_range(std::uint64_t first, std::uint64_t runs) {
  if (std::getenv("LIFERING_FEW_SEEDS") != nullptr) runs = (runs + 3) / 4;
  if (const char* given = std::getenv("LIFERING_RUNS")) runs = std::stoull(given);
  if (const char* given = std::getenv("LIFERING_SEED")) {
    first = std::stoull(given);
    runs = 1;
  }
  return std::views::iota(first, first + runs);
}

}  // namespace lifering_test
