// Who keeps a backup, and when a commit succeeds.
#include "rig.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::handoff::by_hand {
namespace {

using lifering::errc;

TEST_CASE("a commit waits for the backup, and fails at its deadline") {
  rig all(2, {0});
  all.holds_frames = [](auto...) { return true; };
  const auto& first = all.write(0, 0, "late");
  all.run_for(4s);
  CHECK_FALSE(first.has_value());
  CHECK_FALSE(all[0].store.gates[0].has_keeper);
  CHECK_FALSE(all[0].machine.status().is_settled);
  const auto& second = all.write(0, 1, "in time");
  all.run_for(1100ms);
  CHECK(first.value().error() == errc::timed_out);
  all.holds_frames = [](auto...) { return false; };
  all.run_for(1s);
  CHECK(second.value());
  CHECK(all[1].machine.status().kept_objects == 2);
}

TEST_CASE("a commit fails without a member for the backup") {
  rig all(2, {0});
  all.crash(1);
  all.show_all({0});
  const auto& outcome = all.write(0, 0, "alone");
  all.tick();
  CHECK(outcome.value().error() == errc::no_backup);
  CHECK(all[0].machine.is_deserted());
  CHECK(all[0].machine.status().unprotected_segments == 1);
}

TEST_CASE("an unresponsive keeper is replaced before gossip has removed it") {
  rig all(3, {0});
  all[1].is_stopped = true;
  const auto& outcome = all.write(0, 0, "state");
  all.run_for(2s);
  CHECK(outcome.value());
  CHECK(all[2].machine.status().kept_objects == 1);
}

TEST_CASE(
    "the backup is in another zone, and a zone that seems to be the last of three confirms "
    "nothing") {
  rig all(4, {0}, {.zones = {"a", "a", "b", "c"}});
  all.write(0, 0, "state");
  all.run_for(100ms);
  CHECK(all[2].machine.status().kept_objects == 1);
  all.crash(2);
  all.crash(3);
  all.show_all({0});
  const auto& outcome = all.write(0, 0, "on the wrong side");
  all.run_for(6s);
  CHECK(outcome.value().error() == errc::timed_out);
  CHECK(all[0].machine.status().is_in_last_zone);
}

TEST_CASE("the only survivor of three zones says that there is no backup, and doesn't wait") {
  rig all(3, {0}, {.zones = {"a", "b", "c"}});
  all.crash(1);
  all.crash(2);
  all.show_all({0});
  const auto& outcome = all.write(0, 0, "alone");
  all.tick();
  CHECK(outcome.value().error() == errc::no_backup);
}

TEST_CASE("a holder that its keeper has declared failed gets nothing confirmed") {
  rig all(3, {0});
  all[0].is_gone = true;
  all.show(1, {1});
  all.show(2, {1});
  const auto& outcome = all.write(0, 0, "too late");
  all.run_for(6s);
  CHECK(outcome.value().error() == errc::timed_out);
}

TEST_CASE("a member that alone takes the holder for failed gets nothing confirmed") {
  rig all(4, {0});
  all.is_lost = [](std::size_t from, std::size_t to) {
    return (from == 2 && to < 2) || (to == 2 && from < 2);
  };
  all[0].is_gone = all[1].is_gone = true;
  all.show(2, {2});
  all.run_for(detail::max_silence + 1s);
  const auto& outcome = all.write(2, 0, "a rival");
  all.run_for(6s);
  CHECK(outcome.value().error() == errc::timed_out);
}

TEST_CASE("a replaced holder that takes its side for the larger one gets nothing confirmed") {
  rig all(7, {0});
  all[0].is_gone = true;
  for (std::size_t each = 1; each < 7; ++each)
    all.show(each, {1});
  all.run_for(500ms);
  REQUIRE(all.is_open(1, 0));
  all[0].is_gone = false;
  all[1].is_gone = all[2].is_gone = all[6].is_gone = true;
  all.show(0, {0});
  all[6].is_gone = false;
  all.show(0, {0});
  all.show(3, {0});
  const auto& outcome = all.write(0, 0, "a rival");
  all.run_for(6s);
  CHECK(outcome.value().error() == errc::timed_out);
}

TEST_CASE("a holder that has never heard of the backup can't overwrite it") {
  rig all(3, {0});
  all.write(0, 0, "committed");
  all.run_for(100ms);
  all[0].is_stopped = true;
  all[1].phase = member_phase::draining;  // Member 2 therefore forgets it, and later has no doubt.
  all.show(2, {0});
  all[0].is_gone = all[1].is_gone = true;
  all.show(2, {2});
  all.run_for(100ms);
  all.write(2, 1, "from the new holder");
  all[1].phase = member_phase::serving;
  all[1].is_gone = false;
  all.show(2, {2});
  all[0].is_gone = false;
  all.show(1, {2});
  all.run_for(500ms);
  all.crash(0);
  all.show_all({2});
  all.run_for(1s);
  CHECK(all[2].store.find(0) == "committed");
  CHECK(all[2].store.find(1) == "from the new holder");
}

TEST_CASE("a token that lacks the receiver's backup is merged with it") {
  rig all(3, {0});
  all.write(0, 0, "in the backup");
  all.run_for(100ms);
  all.crash(0);
  all[1].is_gone = true;
  all.show(2, {2});
  all.run_for(100ms);
  all.write(2, 1, "in the token");
  all[1].is_gone = false;
  all.show_all({1});
  all.run_for(5s);
  CHECK(all[1].store.find(0) == "in the backup");
  CHECK(all[1].store.find(1) == "in the token");
}

TEST_CASE("a backup replaces no holder that its keeper still sees") {
  rig all(3, {0});
  all.write(0, 0, "state");
  all[0].is_gone = true;
  all.show(2, {2});
  all[0].is_gone = false;
  all.show(1, {2});
  all.run_for(1s);
  CHECK_FALSE(all.is_open(2, 0));
  all.crash(0);
  all.show_all({2});
  all.run_for(1s);
  CHECK(all[2].store.find(0) == "state");
}

TEST_CASE("a leave waits until the objects and the backups that it has have two other copies") {
  const std::size_t leaver = GENERATE(0U, 1U);
  rig all(3, {0});
  all.write(0, 0, "state");
  all.holds_frames = [](std::size_t, std::size_t to) { return to == 2; };
  all[leaver].phase = member_phase::draining;
  all.show_all({1 - leaver});
  all.run_for(1s);
  CHECK_FALSE(all[leaver].machine.status().is_settled);
  all.holds_frames = [](auto...) { return false; };
  all.run_for(1s);
  CHECK(all[leaver].machine.status().is_settled);
  CHECK(all[2].machine.status().kept_objects == 1);
}

TEST_CASE("a commit succeeds although its segment begins to move") {
  rig all(3, {0});
  all.holds_frames = [](std::size_t from, std::size_t) { return from == 1; };
  const auto& outcome = all.write(0, 0, "state");
  all.show_all({2});
  all.run_for(200ms);
  all.holds_frames = [](auto...) { return false; };
  all.run_for(200ms);
  CHECK(outcome.value());
  CHECK(all[2].store.find(0) == "state");
}

TEST_CASE("objects travel only to a keeper that lacks them") {
  rig all(2, {0});
  all.write(0, 0, std::string(100'000, 'x'));
  all.run_for(100ms);
  all.bytes_sent = 0;
  all.show_all({1});
  all.run_for(1s);
  CHECK(all[0].machine.status().kept_objects == 1);
  CHECK(all.bytes_sent < 110'000);
}

TEST_CASE("a busy key builds up no queue for a slow keeper, which gets its last change") {
  rig all(2, {0});
  all.holds_frames = [](auto...) { return true; };
  all.bytes_sent = 0;
  for (char letter = 'a'; letter <= 'z'; ++letter, all.tick()) {
    all[0].store.lock(0);
    all[0].store.write(0, std::string(100'000, letter));
    all[0].store.unlock(0, nullptr);
  }
  all.holds_frames = [](auto...) { return false; };
  all.run_for(200ms);
  CHECK(all.bytes_sent < 300'000);
  all.crash(0);
  all.show_all({1});
  all.run_for(100ms);
  CHECK(all[1].store.find(0) == std::string(100'000, 'z'));
}

TEST_CASE("the changes for a slow keeper take limited memory") {
  rig all(2, {0}, {.bounds = {.backlog = 10'000}});
  all.holds_frames = [](auto...) { return true; };
  all.bytes_sent = 0;
  for (int change = 0; change < 100; ++change, all.tick())
    all.write(0, 0, std::string(1000, 'x'));
  CHECK(all.bytes_sent < 20'000);
  all.holds_frames = [](auto...) { return false; };
  all.run_for(200ms);
  CHECK(all.outcomes.back().value());
}

}  // namespace
}  // namespace lifering_test::handoff::by_hand
