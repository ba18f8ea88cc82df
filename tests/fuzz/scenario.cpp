// A file for the simulator: a message with a line number, or a scenario that reads back as itself.
#include "sim/language/scenario.hpp"

#include "fuzz/fuzz_target.hpp"

namespace lifering::fuzz {

void run(bytes_view input) {
  sim::scenario first;
  try {
    first = sim::parse_scenario(as_text(input), "fuzzed");
  } catch (const sim::scenario_error& error) {
    LIFERING_CHECK(std::string_view(error.what()).starts_with("fuzzed:"));
    return;
  }
  if (first.random) return;  // Its faults are drawn later, and have no text of their own.
  LIFERING_CHECK(first.member_count > 0 && first.until > base::duration::zero());
  // The text that the simulator prints for replaying a run.
  const auto text = sim::to_text(first);
  const auto again = sim::parse_scenario(text, "printed");
  LIFERING_CHECK(again.member_count == first.member_count && again.formed == first.formed);
  LIFERING_CHECK(again.until == first.until && again.start_apart == first.start_apart);
  LIFERING_CHECK(again.seeds == first.seeds && again.absent == first.absent);
  LIFERING_CHECK(again.actions == first.actions);
  LIFERING_CHECK(again.expectations == first.expectations);
  LIFERING_CHECK(sim::to_text(again) == text);
}

}  // namespace lifering::fuzz
