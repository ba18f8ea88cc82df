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
      0x8a5f1415ad8f454b, 0x91084d911b51cb21, 0x21fea582e72bcd73, 0x8e31fc5136f63e06,
      0x953c706c01ff67fc, 0x853cf26706131fc2, 0x551ff8998939cdc7, 0x4ed87b511e83d663};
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
