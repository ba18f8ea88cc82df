// Random runs of small clusters, compared with the digests that they had when they were recorded.
//
// The other tests say what each rule is. These notice any change of behaviour, down to a counter or
// a deadline, so a refactoring must leave them as they are. After an intended change, copy the new
// digests from the failure messages.
#include <cstdint>
#include <vector>

#include "support/catch.hpp"
#include "support/sanitized.hpp"
#include "swim/recorded/random_run.hpp"

using namespace lifering::swim::test;

TEST_CASE("random runs complete each command once, and do exactly what was recorded", "[swim]") {
  constexpr std::uint64_t runs_per_digest = 200;
  const std::vector<std::uint64_t> recorded{
      0x9d2a535f0989a0f,  0xd94d44153da4d438, 0x6c241d82d562709d, 0xd9408fba19355bc7,
      0xfbf332d8f6f83071, 0x11aff23d4e3bca9,  0x9ff8a69fdb2b55b7, 0xd5c5263844afa595};
  std::uint64_t seed = 0;
  for (const std::uint64_t expected : recorded) {
    digest found;
    for (std::uint64_t i = 0; i < runs_per_digest; ++i) {
      random_run run(++seed);
      found.add(run.play());
      if (run.commands_mishandled() > 0) FAIL("seed " << seed << " loses or repeats a completion");
    }
    CHECK(found.value() == expected);
    if (lifering_test::is_sanitized) break;  // There, all digests would take two minutes.
  }
}
