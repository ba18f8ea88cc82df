// Which of two updates about one member wins: the whole order, pair by pair.
#include "swim/values/precedence.hpp"

#include <algorithm>
#include <vector>

#include "base/rng.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::swim;

namespace {

constexpr auto alive = member_state::alive;
constexpr auto suspect = member_state::suspect;
constexpr auto failed = member_state::failed;
constexpr auto left = member_state::left;

/// All updates about two epochs with two incarnations each, from the weakest to the strongest. The
/// updates on one line have equal precedence: leaving is final whatever incarnation it names.
const std::vector<std::vector<precedence>> ascending{
    {{7, 1, alive}},
    {{7, 1, suspect}},
    {{7, 1, failed}},
    {{7, 2, alive}},
    {{7, 2, suspect}},
    {{7, 2, failed}},
    {{7, 1, left}, {7, 2, left}, {7, 900, left}},
    {{8, 1, alive}},
    {{8, 1, suspect}},
    {{8, 1, failed}},
    {{8, 2, alive}},
    {{8, 2, suspect}},
    {{8, 2, failed}},
    {{8, 1, left}, {8, 2, left}},
};

}  // namespace

TEST_CASE("of any two updates, the one with higher precedence wins", "[swim]") {
  for (std::size_t a = 0; a < ascending.size(); ++a) {
    for (std::size_t b = 0; b < ascending.size(); ++b) {
      for (const precedence& left_hand : ascending[a]) {
        for (const precedence& right_hand : ascending[b]) {
          CAPTURE(a, b);
          CHECK((left_hand <=> right_hand) == (a <=> b));
        }
      }
    }
  }
}

TEST_CASE("an alive update overrides alive and suspect updates of lower incarnations (SWIM 4.2)",
          "[swim]") {
  CHECK(precedence{1, 5, alive} > precedence{1, 4, alive});
  CHECK(precedence{1, 5, alive} > precedence{1, 4, suspect});
  CHECK_FALSE(precedence{1, 5, alive} > precedence{1, 5, alive});
  CHECK_FALSE(precedence{1, 5, alive} > precedence{1, 5, suspect});
}

TEST_CASE(
    "a suspicion overrides older suspicions, and alive updates of the same or a lower incarnation",
    "[swim]") {
  CHECK(precedence{1, 5, suspect} > precedence{1, 4, suspect});
  CHECK(precedence{1, 5, suspect} > precedence{1, 5, alive});
  CHECK(precedence{1, 5, suspect} > precedence{1, 4, alive});
  CHECK_FALSE(precedence{1, 5, suspect} > precedence{1, 6, alive});
}

TEST_CASE(
    "unlike in SWIM, a higher incarnation overrides a failure, and a new epoch overrides a leave",
    "[swim]") {
  CHECK(precedence{1, 5, failed} > precedence{1, 5, suspect});
  CHECK(precedence{1, 6, alive} > precedence{1, 5, failed});
  CHECK_FALSE(precedence{1, 5, alive} > precedence{1, 5, failed});
  CHECK_FALSE(precedence{1, ~std::uint64_t{0}, alive} > precedence{1, 1, left});
  CHECK(precedence{2, 1, alive} > precedence{1, 900, left});
}

TEST_CASE("the same update wins, regardless of the order of arrival", "[swim]") {
  std::vector<precedence> updates;
  for (const auto& equals : ascending)
    updates.push_back(equals.front());
  base::rng random(1);
  for (int round = 0; round < 200; ++round) {
    random.shuffle(std::span(updates));
    precedence held;
    for (const precedence& item : updates) {
      if (item > held) held = item;
    }
    CHECK(held == precedence{8, 1, left});
  }
}
