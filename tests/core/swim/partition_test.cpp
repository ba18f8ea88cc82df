// Partitions of any length heal automatically; tombstones of failed and left members.
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// Partitions the cluster into `sides` of equal size.
void divide(test_cluster& cluster, std::size_t sides) {
  for (std::size_t a = 0; a < cluster.size(); ++a) {
    for (std::size_t b = 0; b < cluster.size(); ++b) {
      if (a % sides != b % sides) cluster.cut(a, b);
    }
  }
}

std::size_t failures_within(test_cluster& cluster, std::size_t sides) {
  std::size_t sum = 0;
  for (std::size_t a = 0; a < cluster.size(); ++a) {
    for (std::size_t b = a % sides; b < cluster.size(); b += sides)
      sum += cluster.count(a, event_kind::failed, cluster.name(b));
  }
  return sum;
}

void clear_events(test_cluster& cluster) {
  for (std::size_t i = 0; i < cluster.size(); ++i)
    cluster.at(i).events.clear();
}

}  // namespace

TEST_CASE("the sides of a ten-minute partition converge within ten seconds after it heals",
          "[swim][partition]") {
  const auto [members, side_count] = GENERATE(
      table<std::size_t, std::size_t>({{2, 2}, {4, 2}, {6, 2}, {20, 2}, {21, 3}, {40, 4}}));
  const std::size_t size = members;  // A lambda may not capture a structured binding.
  const std::size_t sides = side_count;
  test_cluster cluster(size);
  cluster.form();
  clear_events(cluster);
  divide(cluster, sides);
  cluster.run_for(600s);
  CAPTURE(size, sides);
  CHECK(failures_within(cluster, sides) == 0);
  for (std::size_t i = 0; i < size; ++i) {
    const std::size_t ours = size / sides + (i % sides < size % sides ? 1 : 0);
    CHECK(cluster.machine(i).present_members() == ours);
    CHECK(cluster.count(i, event_kind::failed, "") == size - ours);
    CHECK(cluster.count(i, event_kind::isolated, "") == 0);
  }
  clear_events(cluster);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(size) && cluster.same_view(); }, 10s));
  cluster.run_for(60s);
  CHECK(cluster.all_see(size));
  CHECK(cluster.same_view());
  for (std::size_t i = 0; i < size; ++i) {
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
    const std::size_t ours = size / sides + (i % sides < size % sides ? 1 : 0);
    CHECK(cluster.count(i, event_kind::joined, "") == size - ours);
  }
}

TEST_CASE("a member that dies during a partition isn't revived by the merge", "[swim][partition]") {
  test_cluster cluster(10);
  cluster.form();
  divide(cluster, 2);
  cluster.run_for(60s);
  cluster.power_off(9);
  cluster.run_for(60s);
  clear_events(cluster);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(9) && cluster.same_view(); }, 10s));
  cluster.run_for(60s);
  CHECK(cluster.everywhere("m10", member_state::failed));
  for (std::size_t i = 0; i < 9; ++i)
    CHECK(cluster.count(i, event_kind::joined, "m10") == 0);
}

TEST_CASE("leaves and address changes during a partition reach every member after it heals",
          "[swim][partition]") {
  test_cluster cluster(10);
  cluster.form();
  divide(cluster, 2);
  cluster.run_for(60s);
  cluster.leave(9);
  cluster.run_for(6s);
  cluster.crash(9);
  cluster.crash(7);
  cluster.run_for(1s);
  cluster.restart(7, "10.0.77.7:7946");
  cluster.join(7, 1);
  cluster.run_for(60s);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(9) && cluster.same_view(); }, 10s));
  // Views agree on the present members. A member that missed a leave learns of it when it next
  // tries to reconnect to that peer.
  CHECK(cluster.run_until([&] { return cluster.everywhere("m10", member_state::left); }, 60s));
  view_entry entry;
  REQUIRE(cluster.machine(0).find_member("m8", entry));
  CHECK(entry.record->address == cluster.at(7).address);
}

TEST_CASE("members that start before their seed join once the seed is up", "[swim][partition]") {
  test_cluster cluster(3);
  cluster.crash(0);
  cluster.join(1, 0);
  cluster.join(2, 0);
  cluster.run_for(60s);
  CHECK(cluster.at(1).completions.front().error);
  CHECK(cluster.machine(1).present_members() == 1);
  cluster.restart(0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(3) && cluster.same_view(); }, 60s));
}

TEST_CASE(
    "after a force-leave, a failed member has left on every member and is no longer contacted",
    "[swim][tombstones]") {
  test_cluster cluster(6);
  cluster.form();
  cluster.power_off(5);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m6", member_state::failed); }, 15s));
  cluster.at(2).completions.clear();
  cluster.command(2, force_leave_command{command_id{700}, "m6"});
  REQUIRE(cluster.at(2).completions.size() == 1);
  CHECK_FALSE(cluster.at(2).completions.front().error);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m6", member_state::left); }, 2s));
  cluster.run_for(2s);  // The pending indirect probes end.
  std::size_t sent = 0;
  cluster.filter = [&](std::size_t, std::size_t to, const packet&) {
    sent += to == 5;
    return true;
  };
  cluster.run_for(600s);
  CHECK(sent == 0);
  for (std::size_t i = 0; i < 5; ++i) {
    CHECK(cluster.count(i, event_kind::failed, "m6") == 1);
    CHECK(cluster.count(i, event_kind::left, "m6") == 0);  // it was gone already
  }
}

TEST_CASE("a force-leave fails for a member that is unknown, alive or has already left",
          "[swim][tombstones]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.leave(2);
  cluster.run_for(1s);
  cluster.at(0).completions.clear();
  for (const char* name : {"", "nobody", "m1", "m2", "m3"})
    cluster.command(0, force_leave_command{command_id{700}, name});
  REQUIRE(cluster.at(0).completions.size() == 5);
  for (const auto& done : cluster.at(0).completions)
    CHECK(done.error == errc::unknown_member);
  CHECK(cluster.state(0, "m2") == member_state::alive);
}

TEST_CASE("a member that is still running rejoins with the same epoch after a force-leave",
          "[swim][tombstones]") {
  test_cluster cluster(5);
  cluster.form();
  cluster.isolate(4);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m5") == member_state::failed; }, 15s));
  cluster.run_for(5s);
  cluster.command(0, force_leave_command{command_id{700}, "m5"});
  cluster.run_for(5s);
  const auto before = cluster.machine(4).self()->epoch;
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(5) && cluster.same_view(); }, 30s));
  CHECK(cluster.machine(4).self()->epoch == before);
  CHECK(cluster.count(4, event_kind::declared_failed, "m5") == 1);
}

TEST_CASE("a force-leave is rejected until the member has failed, and then spreads quickly",
          "[swim][tombstones]") {
  test_cluster cluster(10, {}, GENERATE(range<std::uint64_t>(1, 6)));
  cluster.form();
  cluster.power_off(3);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m4") == member_state::suspect; }, 5s));
  cluster.command(0, force_leave_command{command_id{700}, "m4"});
  CHECK(cluster.at(0).completions.back().error == errc::unknown_member);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m4") == member_state::failed; }, 30s));
  cluster.command(0, force_leave_command{command_id{701}, "m4"});
  CHECK(cluster.run_until([&] { return cluster.everywhere("m4", member_state::left); }, 5s));
}

TEST_CASE(
    "a survivor accepts a force-leave for each peer from the moment that it suspects them all",
    "[swim][tombstones]") {
  const std::size_t size = GENERATE(3U, 4U);
  const auto delay = 1s * GENERATE(range(0, 20));
  test_cluster cluster(size);
  cluster.form();
  std::vector<std::string> peers;
  for (std::size_t i = 1; i < size; ++i) {
    cluster.power_off(i);
    peers.push_back("m" + std::to_string(i + 1));
  }
  const auto is_suspect = [&](const std::string& name) {
    return cluster.state(0, name) == member_state::suspect;
  };
  REQUIRE(cluster.run_until([&] { return std::ranges::all_of(peers, is_suspect); }, 30s));
  cluster.run_for(delay);
  for (const std::string& name : peers) {
    cluster.command(0, force_leave_command{command_id{700}, name});
    CHECK(cluster.state(0, name) == member_state::left);
  }
}

TEST_CASE("a force-leave reaches a member that was partitioned at the time", "[swim][tombstones]") {
  test_cluster cluster(10);
  cluster.form();
  cluster.power_off(3);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m4", member_state::failed); }, 30s));
  cluster.isolate(5);
  cluster.command(0, force_leave_command{command_id{700}, "m4"});
  cluster.run_for(1500ms);
  cluster.heal();
  CHECK(cluster.run_until([&] { return cluster.everywhere("m4", member_state::left); }, 3min));
}

TEST_CASE(
    "if an isolated member force-leaves its healthy peers, they do not remove each other after it "
    "reconnects",
    "[swim][tombstones]") {
  test_cluster cluster(4);
  cluster.form();
  cluster.isolate(3);
  cluster.run_for(30s);
  for (const char* name : {"m1", "m2", "m3"})
    cluster.command(3, force_leave_command{command_id{700}, name});
  REQUIRE(cluster.machine(3).present_members() == 1);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(4) && cluster.same_view(); }, 30s));
  for (std::size_t i = 0; i < 3; ++i) {
    CHECK(cluster.count(i, event_kind::left, "") == 0);
    CHECK(cluster.count(i, event_kind::failed, "") == 1);
  }
}

TEST_CASE("tombstones expire after tombstone_time, and not earlier", "[swim][tombstones]") {
  config settings;
  settings.timing.tombstone_time = 20s;
  test_cluster cluster(4, settings);
  cluster.form();
  cluster.leave(3);
  const auto left = cluster.now();
  cluster.run_for(1s);
  cluster.crash(3);
  cluster.run_to(left + 19900ms);
  for (std::size_t i = 0; i < 3; ++i)
    CHECK(cluster.machine(i).tombstones() == 1);
  cluster.run_to(left + 22s);
  for (std::size_t i = 0; i < 3; ++i)
    CHECK(cluster.machine(i).tombstones() == 0);
}

TEST_CASE("tombstones beyond the limit are evicted, the oldest first", "[swim][tombstones]") {
  config settings;
  settings.limits.tombstones = 3;
  test_cluster cluster(10, settings);
  cluster.form();
  for (std::size_t i = 9; i > 4; --i) {
    cluster.leave(i);
    cluster.run_for(1s);
    cluster.crash(i);
    cluster.run_for(1s);
  }
  CHECK(cluster.machine(0).tombstones() == 3);
  CHECK(cluster.machine(0).stats().tombstones_evicted == 2);
  view_entry entry;
  CHECK_FALSE(cluster.machine(0).find_member("m10", entry));
  CHECK_FALSE(cluster.machine(0).find_member("m9", entry));
  CHECK(cluster.machine(0).find_member("m8", entry));
}

TEST_CASE("a tombstone that changes from failed to left still expires", "[swim][tombstones]") {
  config settings;
  settings.timing.tombstone_time = 20s;
  test_cluster cluster(4, settings);
  cluster.form();
  cluster.power_off(3);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m4", member_state::failed); }, 15s));
  cluster.run_for(5s);
  const auto forced_at = cluster.now();
  cluster.command(0, force_leave_command{command_id{700}, "m4"});
  cluster.run_to(forced_at + 19s);
  for (std::size_t i = 0; i < 3; ++i)
    CHECK(cluster.machine(i).tombstones() == 1);
  cluster.run_to(forced_at + 25s);
  for (std::size_t i = 0; i < 3; ++i)
    CHECK(cluster.machine(i).tombstones() == 0);
}

TEST_CASE("when a partition heals, every member learns that the other side had declared it failed",
          "[swim]") {
  test_cluster cluster(10, {}, GENERATE(range<std::uint64_t>(1, 6)));
  cluster.form();
  for (std::size_t from = 0; from < cluster.size(); ++from) {
    for (std::size_t to = 0; to < cluster.size(); ++to)
      if (from % 2 != to % 2) cluster.cut(from, to);
  }
  REQUIRE(cluster.run_until([&] { return cluster.all_see(5); }, 60s));
  cluster.run_for(10s);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(10); }, 60s));
  cluster.run_for(10ms);
  for (std::size_t i = 0; i < cluster.size(); ++i)
    CHECK(cluster.count(i, event_kind::declared_failed, cluster.name(i)) == 1);
}
