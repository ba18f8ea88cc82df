// Random runs of small clusters, in which the machine's own assertions must hold too.
#include <cstdint>

#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/inspection/trace.hpp"
#include "swim/random/random_run.hpp"

using namespace lifering::swim::test;

TEST_CASE("under random faults and commands, every command completes exactly once", "[swim]") {
  for (std::uint64_t seed = 1; seed <= (lifering_test::is_sanitized ? 200 : 1600); ++seed) {
    random_run run(seed);
    lifering_test::report_trace(run.play(), seed);
    if (run.commands_mishandled() > 0) FAIL("seed " << seed << " loses or repeats a completion");
  }
}

TEST_CASE("a random run is deterministic for a given seed", "[swim]") {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    CAPTURE(seed);
    const std::uint64_t first = random_run(seed).play();
    CHECK(random_run(seed).play() == first);
  }
}
