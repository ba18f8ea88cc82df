// Partitions of any length heal by themselves; tombstones of failed and left members.
#include <lifering/error.hpp>

#include "support/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// Cuts the cluster into `parts` of equal size.
void divide(test_cluster& cluster, std::size_t parts) {
  for (std::size_t a = 0; a < cluster.size(); ++a) {
    for (std::size_t b = 0; b < cluster.size(); ++b) {
      if (a % parts != b % parts) cluster.cut(a, b);
    }
  }
}

std::size_t failures_within(test_cluster& cluster, std::size_t parts) {
  std::size_t sum = 0;
  for (std::size_t a = 0; a < cluster.size(); ++a) {
    for (std::size_t b = a % parts; b < cluster.size(); b += parts)
      sum += cluster.count(a, event_kind::failed, cluster.name(b));
  }
  return sum;
}

void forget_events(test_cluster& cluster) {
  for (std::size_t i = 0; i < cluster.size(); ++i)
    cluster.at(i).events.clear();
}

}  // namespace

TEST_CASE("the sides of a ten-minute partition agree ten seconds after it ends",
          "[swim][partition]") {
  const auto [members, cuts] = GENERATE(
      table<std::size_t, std::size_t>({{2, 2}, {4, 2}, {6, 2}, {20, 2}, {21, 3}, {40, 4}}));
  const std::size_t size = members;  // a lambda may not capture what a binding names
  const std::size_t parts = cuts;
  test_cluster cluster(size);
  cluster.form();
  forget_events(cluster);
  divide(cluster, parts);
  cluster.run_for(600s);
  CAPTURE(size, parts);
  CHECK(failures_within(cluster, parts) == 0);
  for (std::size_t i = 0; i < size; ++i) {
    const std::size_t ours = size / parts + (i % parts < size % parts ? 1 : 0);
    CHECK(cluster.machine(i).present_members() == ours);
    CHECK(cluster.count(i, event_kind::failed, "") == size - ours);
    CHECK(cluster.count(i, event_kind::isolated, "") == 0);
  }
  forget_events(cluster);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(size) && cluster.same_view(); }, 10s));
  cluster.run_for(60s);
  CHECK(cluster.all_see(size));
  CHECK(cluster.same_view());
  for (std::size_t i = 0; i < size; ++i) {
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
    const std::size_t ours = size / parts + (i % parts < size % parts ? 1 : 0);
    CHECK(cluster.count(i, event_kind::joined, "") == size - ours);
  }
}

TEST_CASE("a member that dies during a partition isn't revived by the merge", "[swim][partition]") {
  test_cluster cluster(10);
  cluster.form();
  divide(cluster, 2);
  cluster.run_for(60s);
  cluster.vanish(9);
  cluster.run_for(60s);
  forget_events(cluster);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(9) && cluster.same_view(); }, 10s));
  cluster.run_for(60s);
  CHECK(cluster.everywhere("m10", member_state::failed));
  for (std::size_t i = 0; i < 9; ++i)
    CHECK(cluster.count(i, event_kind::joined, "m10") == 0);
}

TEST_CASE("a member that leaves or moves during a partition has done so everywhere after it",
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
  view_row row;
  REQUIRE(cluster.machine(0).find_member("m8", row));
  CHECK(row.subject->address == cluster.at(7).address);
}

TEST_CASE("members that start before their seed find it when it comes", "[swim][partition]") {
  test_cluster cluster(3);
  cluster.crash(0);
  cluster.join(1, 0);
  cluster.join(2, 0);
  cluster.run_for(60s);
  CHECK(cluster.at(1).done.front().error);
  CHECK(cluster.machine(1).present_members() == 1);
  cluster.restart(0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(3) && cluster.same_view(); }, 60s));
}

TEST_CASE("a failed member that the application forgets is left everywhere and not looked for",
          "[swim][forget]") {
  test_cluster cluster(6);
  cluster.form();
  cluster.vanish(5);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m6", member_state::failed); }, 15s));
  cluster.at(2).done.clear();
  cluster.command(2, forget_command{command_id{700}, "m6"});
  REQUIRE(cluster.at(2).done.size() == 1);
  CHECK_FALSE(cluster.at(2).done.front().error);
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

TEST_CASE("only failed members can be forgotten", "[swim][forget]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.leave(2);
  cluster.run_for(1s);
  cluster.at(0).done.clear();
  for (const char* name : {"", "nobody", "m1", "m2", "m3"})
    cluster.command(0, forget_command{command_id{700}, name});
  REQUIRE(cluster.at(0).done.size() == 5);
  for (const auto& done : cluster.at(0).done)
    CHECK(done.error == errc::unknown_member);
  CHECK(cluster.state(0, "m2") == member_state::alive);
}

TEST_CASE("a forgotten member that still runs comes back without a new epoch", "[swim][forget]") {
  test_cluster cluster(5);
  cluster.form();
  cluster.cut_off(4);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m5") == member_state::failed; }, 15s));
  cluster.run_for(5s);
  cluster.command(0, forget_command{command_id{700}, "m5"});
  cluster.run_for(5s);
  const auto before = cluster.machine(4).self()->epoch;
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(5) && cluster.same_view(); }, 30s));
  CHECK(cluster.machine(4).self()->epoch == before);
  CHECK(cluster.count(4, event_kind::declared_failed, "m5") == 1);
}

TEST_CASE("the force-leave of a suspect reaches every member", "[swim][forget]") {
  test_cluster cluster(10);
  cluster.form();
  cluster.vanish(3);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m4") == member_state::suspect; }, 5s));
  cluster.command(0, forget_command{command_id{700}, "m4"});
  CHECK(cluster.run_until([&] { return cluster.everywhere("m4", member_state::left); }, 5s));
}

TEST_CASE("a force-leave on the wrong side of a partition removes no healthy peer",
          "[swim][forget]") {
  test_cluster cluster(4);
  cluster.form();
  cluster.cut_off(3);
  cluster.run_for(30s);
  for (const char* name : {"m1", "m2", "m3"})
    cluster.command(3, forget_command{command_id{700}, name});
  REQUIRE(cluster.machine(3).present_members() == 1);
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(4) && cluster.same_view(); }, 30s));
  for (std::size_t i = 0; i < 3; ++i) {
    CHECK(cluster.count(i, event_kind::left, "") == 0);
    CHECK(cluster.count(i, event_kind::failed, "") == 1);
  }
}

TEST_CASE("tombstones end after their time, not before", "[swim][forget]") {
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

TEST_CASE("tombstones beyond their limit go, the oldest first", "[swim][forget]") {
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
  view_row row;
  CHECK_FALSE(cluster.machine(0).find_member("m10", row));
  CHECK_FALSE(cluster.machine(0).find_member("m9", row));
  CHECK(cluster.machine(0).find_member("m8", row));
}

TEST_CASE("a tombstone that turns from failed to left still ends", "[swim][forget]") {
  config settings;
  settings.timing.tombstone_time = 20s;
  test_cluster cluster(4, settings);
  cluster.form();
  cluster.vanish(3);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m4", member_state::failed); }, 15s));
  cluster.run_for(5s);
  const auto forgotten = cluster.now();
  cluster.command(0, forget_command{command_id{700}, "m4"});
  cluster.run_to(forgotten + 19s);
  for (std::size_t i = 0; i < 3; ++i)
    CHECK(cluster.machine(i).tombstones() == 1);
  cluster.run_to(forgotten + 25s);
  for (std::size_t i = 0; i < 3; ++i)
    CHECK(cluster.machine(i).tombstones() == 0);
}

TEST_CASE("when a partition heals, every member learns that the other side had failed it",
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
