// Each invariant's checker must report an invalid history, and accept a valid one.
#include "sim/checks/checkers.hpp"

#include <optional>
#include <string_view>

#include "sim/checks/disagreement.hpp"
#include "sim/simulation.hpp"
#include "sim/world/record_pool.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;
using swim::precedence;

namespace {

constexpr auto alive = member_state::alive;
constexpr auto suspect = member_state::suspect;
constexpr auto failed = member_state::failed;
constexpr auto left = member_state::left;

std::string_view record_rule(precedence before, precedence now) {
  return check_entry_order(before, now);
}

}  // namespace

TEST_CASE("the checker reports an entry whose incarnation decreases", "[sim][checkers]") {
  CHECK(record_rule({1, 5, alive}, {1, 4, alive}) == "the recorded incarnation decreased");
  CHECK(record_rule({1, 5, failed}, {1, 4, failed}) == "the recorded incarnation decreased");
  CHECK(record_rule({1, 5, alive}, {1, 5, alive}).empty());
  CHECK(record_rule({1, 5, alive}, {1, 6, alive}).empty());
  // A new epoch counts incarnations from 1.
  CHECK(record_rule({1, 5, alive}, {2, 1, alive}).empty());
}

TEST_CASE("the checker reports an entry whose epoch decreases", "[sim][checkers]") {
  CHECK(record_rule({2, 1, alive}, {1, 9, alive}) == "the recorded epoch decreased");
  CHECK(record_rule({2, 1, left}, {1, 9, alive}) == "the recorded epoch decreased");
}

TEST_CASE(
    "the checker reports a member that becomes alive again without a newer incarnation or epoch",
    "[sim][checkers]") {
  CHECK_FALSE(record_rule({1, 5, failed}, {1, 5, alive}).empty());
  CHECK_FALSE(record_rule({1, 5, failed}, {1, 5, suspect}).empty());
  CHECK(record_rule({1, 5, failed}, {1, 6, alive}).empty());
  CHECK(record_rule({1, 5, failed}, {2, 1, alive}).empty());
  CHECK_FALSE(record_rule({1, 5, suspect}, {1, 5, alive}).empty());
  CHECK(record_rule({1, 5, suspect}, {1, 6, alive}).empty());
}

TEST_CASE("the checker reports a member that has left and changes its state in the same epoch",
          "[sim][checkers]") {
  CHECK_FALSE(record_rule({1, 5, left}, {1, 6, alive}).empty());
  CHECK_FALSE(record_rule({1, 5, left}, {1, 6, failed}).empty());
  CHECK(record_rule({1, 5, left}, {2, 1, alive}).empty());
  CHECK(record_rule({1, 5, failed}, {1, 5, left}).empty());
}

TEST_CASE("the checker reports the removal of a present member's entry, but not of a tombstone",
          "[sim][checkers]") {
  CHECK_FALSE(check_entry_order(precedence{1, 5, alive}, std::nullopt).empty());
  CHECK_FALSE(check_entry_order(precedence{1, 5, suspect}, std::nullopt).empty());
  CHECK(check_entry_order(precedence{1, 5, failed}, std::nullopt).empty());
  CHECK(check_entry_order(precedence{1, 5, left}, std::nullopt).empty());
  CHECK(check_entry_order(std::nullopt, precedence{1, 5, failed}).empty());
}

TEST_CASE("the checker reports a running member that lists itself as failed or left, or not at all",
          "[sim][checkers]") {
  CHECK_FALSE(check_own_entry(precedence{1, 1, failed}, false).empty());
  CHECK_FALSE(check_own_entry(precedence{1, 1, left}, false).empty());
  CHECK_FALSE(check_own_entry(std::nullopt, false).empty());
  CHECK(check_own_entry(precedence{1, 1, alive}, false).empty());
  CHECK(check_own_entry(precedence{1, 1, failed}, false, true).empty());
  CHECK_FALSE(check_own_entry(precedence{1, 1, alive}, false, true).empty());
  CHECK(check_own_entry(precedence{1, 1, left}, true).empty());
}

TEST_CASE("the checker reports tables and queues that exceed their limits", "[sim][checkers]") {
  swim::config limits;
  limits.limits.members = 10;
  limits.limits.tombstones = 16;
  limits.max_local_health = 8;
  CHECK(check_limits({10, 16, 27, 10, 8}, limits).empty());
  CHECK_FALSE(check_limits({11, 0, 0, 0, 0}, limits).empty());
  CHECK_FALSE(check_limits({10, 17, 0, 0, 0}, limits).empty());
  CHECK_FALSE(check_limits({10, 16, 28, 0, 0}, limits).empty());
  CHECK_FALSE(check_limits({10, 16, 0, 11, 0}, limits).empty());
  CHECK_FALSE(check_limits({10, 16, 0, 0, 9}, limits).empty());
}

TEST_CASE(
    "the checker reports a mismatch between the member table and the member list or ring rebuilt "
    "from events",
    "[sim][checkers]") {
  CHECK(check_view_sums({1, 2, 3}, {1, 2, 3}).empty());
  CHECK_FALSE(check_view_sums({1, 2, 3}, {1, 9, 3}).empty());
  CHECK_FALSE(check_view_sums({1, 2, 3}, {9, 2, 3}).empty());
  CHECK_FALSE(check_view_sums({1, 2, 3}, {1, 2, 4}).empty());
}

TEST_CASE("the checker reports an event that can't follow the member's previous state",
          "[sim][checkers]") {
  using k = event_kind;
  CHECK(misplaced_event(k::joined, std::nullopt, alive).empty());
  CHECK(misplaced_event(k::joined, failed, alive).empty());
  CHECK(misplaced_event(k::joined, left, alive).empty());
  CHECK_FALSE(misplaced_event(k::joined, alive, alive).empty());
  CHECK_FALSE(misplaced_event(k::joined, suspect, alive).empty());
  CHECK_FALSE(misplaced_event(k::joined, std::nullopt, failed).empty());
  CHECK(misplaced_event(k::updated, suspect, alive).empty());
  CHECK_FALSE(misplaced_event(k::updated, failed, alive).empty());
  CHECK_FALSE(misplaced_event(k::updated, std::nullopt, alive).empty());
  CHECK(misplaced_event(k::suspected, alive, suspect).empty());
  CHECK_FALSE(misplaced_event(k::suspected, suspect, suspect).empty());
  CHECK_FALSE(misplaced_event(k::suspected, failed, suspect).empty());
  CHECK(misplaced_event(k::recovered, suspect, alive).empty());
  CHECK_FALSE(misplaced_event(k::recovered, alive, alive).empty());
  CHECK(misplaced_event(k::failed, alive, failed).empty());
  CHECK_FALSE(misplaced_event(k::failed, failed, failed).empty());
  CHECK_FALSE(misplaced_event(k::failed, std::nullopt, failed).empty());
  CHECK(misplaced_event(k::left, suspect, left).empty());
  CHECK_FALSE(misplaced_event(k::left, left, left).empty());
}

TEST_CASE("the event-order checker accepts an 'isolated' event about a member that is alive",
          "[sim][checkers]") {
  CHECK(misplaced_event(event_kind::isolated, alive, alive).empty());
}

TEST_CASE("the checker reports a failed event about a member that has left", "[sim][checkers]") {
  CHECK(misplaced_event(event_kind::failed, left, failed) == "failed, though it had left");
}

TEST_CASE("the record pool reports two different records with the same incarnation",
          "[sim][checkers]") {
  int conflicts = 0;
  record_pool pool([&](const swim::record&, const swim::record&) { ++conflicts; });
  swim::record_fields one;
  one.name = "node-1";
  one.epoch = 1;
  one.incarnation = 1;
  one.metadata = "a";
  pool.intern(swim::make_record(one));
  pool.intern(swim::make_record(one));
  CHECK(conflicts == 0);
  CHECK(pool.size() == 1);
  one.metadata = "b";
  pool.intern(swim::make_record(one));
  CHECK(conflicts == 1);
  one.incarnation = 2;
  pool.intern(swim::make_record(one));
  CHECK(conflicts == 1);
}

TEST_CASE(
    "the simulator's hashes of a member record depend on the weight and phase, but not on the "
    "incarnation",
    "[sim]") {
  record_pool pool([](const swim::record&, const swim::record&) {});
  swim::record_fields one;
  one.name = "node-1";
  one.epoch = 1;
  const auto first = pool.intern(swim::make_record(one));
  one.incarnation = 7;
  const auto later = pool.intern(swim::make_record(one));
  CHECK(first.content == later.content);
  one.weight = *weight::from_thousandths(500);
  one.incarnation = 8;
  const auto heavier = pool.intern(swim::make_record(one));
  CHECK(heavier.content != later.content);
  CHECK(heavier.share != later.share);
  one.phase = member_phase::draining;
  one.weight = {};
  one.incarnation = 9;
  CHECK(pool.intern(swim::make_record(one)).share != first.share);
}
