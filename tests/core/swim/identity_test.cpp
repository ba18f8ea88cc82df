// Members that never return: their addresses go to other processes, and members with other names
// take their places.
#include <lifering/error.hpp>
#include <set>
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

using name_set = std::set<std::string>;

/// The names that any running member counts as not replaced.
name_set unreplaced_anywhere(test_cluster& cluster) {
  name_set names;
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    if (!cluster.at(i).running) continue;
    for (const view_entry& each : cluster.machine(i).unreplaced())
      names.emplace(each.record->name());
  }
  return names;
}

std::size_t add_and_join(test_cluster& cluster, const std::string& name, std::size_t seed = 0) {
  const std::size_t added = cluster.add(name);
  cluster.join(added, seed);
  return added;
}

}  // namespace

TEST_CASE("two clusters do not merge when one reuses the address of the other's dead member",
          "[swim][identity][long]") {
  // The address is reused before the member is suspected, while gossip still goes to it, or later.
  const base::duration delay = GENERATE(0ms, 1500ms, 10'000ms, 100'000ms);
  const bool has_same_name = GENERATE(false, true);
  // A process with the name and address of a present member counts as its restart.
  if (has_same_name && delay < 10s) return;
  CAPTURE(delay, has_same_name);
  test_cluster cluster(5, {}, GENERATE(range<std::uint64_t>(1, 3)));
  cluster.form();
  const std::size_t twin_seed = cluster.add("m1");
  add_and_join(cluster, "m2", twin_seed);
  cluster.run_for(1s);
  cluster.power_off(4);
  cluster.run_for(delay);
  const std::size_t successor =
      cluster.add(has_same_name ? "m5" : "m3", cluster.at(4).address.to_string());
  if (delay >= 10s) cluster.run_for(900ms);  // It is slow to join, and is alone for that long.
  cluster.join(successor, twin_seed);
  cluster.run_for(10ms);
  for (const char* name : {"new-1", "new-2", "new-3"}) {  // Their joins are gossiped meanwhile.
    add_and_join(cluster, name);
    cluster.run_for(1s);
  }
  cluster.run_for(60s);
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    if (!cluster.at(i).running) continue;
    CHECK(cluster.machine(i).present_members() == (i >= twin_seed && i <= successor ? 3 : 7));
    CHECK_FALSE(cluster.machine(i).incumbent());
  }
}

TEST_CASE(
    "members stop reconnecting to a dead member's address once another process responds there",
    "[swim][identity]") {
  const std::error_code difference =
      GENERATE(std::error_code(), make_error_code(errc::wrong_cluster),
               make_error_code(errc::wrong_transport));
  const std::size_t size = GENERATE(2u, 7u);
  test_cluster cluster(size);
  cluster.form();
  cluster.power_off(size - 1);
  cluster.run_for(40s);
  const std::size_t successor = cluster.add("heir", cluster.at(size - 1).address.to_string());
  std::size_t tries = 0;  // The hook is called for each datagram and each connection.
  cluster.mismatch = [&](std::size_t, std::size_t to) {
    tries += to == successor;
    return to == successor ? difference : std::error_code();
  };
  cluster.run_for(12s);  // The longest pause between reconnects at this size.
  // Each member connects once. An attempt that was still timing out ends with one datagram.
  // A lone member also sends one to find out whether its peer's port is closed.
  CHECK(tries >= size - 1);
  CHECK(tries <= 2 * (size - 1) + (size == 2 ? 1 : 0));
  tries = 0;
  cluster.run_for(60s);
  CHECK(tries == 0);
  CHECK(cluster.state(0, cluster.name(size - 1)) == member_state::failed);
}

TEST_CASE("a failed member that restarts without seeds is found at its address",
          "[swim][identity]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.crash(2);
  cluster.run_for(60s);
  cluster.restart(2);
  CHECK(cluster.run_until([&] { return cluster.all_see(3) && cluster.same_view(); }, 10s));
}

TEST_CASE(
    "each new member, unless it is an observer or has only restarted, counts as replacing one "
    "failed member",
    "[swim][identity]") {
  test_cluster cluster(5, {}, GENERATE(range<std::uint64_t>(1, 4)));
  cluster.form();
  cluster.power_off(3);
  cluster.crash(4);
  cluster.run_for(
      GENERATE(10ms, 20'000ms));  // The first replacement may join before the failure is known.
  const std::size_t first = add_and_join(cluster, "first");
  cluster.run_for(10s);
  CHECK(unreplaced_anywhere(cluster).size() >= 1);
  CHECK(cluster.machine(0).unreplaced().size() == 1);

  cluster.crash(2);  // Neither a restart nor a member without a weight is a replacement.
  cluster.restart(2);
  cluster.join(2, 0);
  cluster.initial_weight = 0;
  add_and_join(cluster, "observer");
  cluster.run_for(5s);
  CHECK(cluster.machine(0).unreplaced().size() == 1);

  cluster.initial_weight = 1;
  add_and_join(cluster, "second");
  cluster.run_for(1s);
  CHECK(unreplaced_anywhere(cluster).empty());

  cluster.crash(first);
  cluster.run_for(5s);
  CHECK(unreplaced_anywhere(cluster) == name_set{"first"});
}

TEST_CASE("a member that joined before a failure does not count as a replacement",
          "[swim][identity]") {
  test_cluster cluster(GENERATE(2u, 4u, 12u), {}, GENERATE(range<std::uint64_t>(1, 4)));
  cluster.form();
  add_and_join(cluster, "latest");
  cluster.run_for(50ms);
  cluster.crash(1);
  cluster.run_for(5s);
  CHECK(unreplaced_anywhere(cluster) == name_set{"m2"});
}

TEST_CASE(
    "a new member counts as replacing a member that has just failed, not one that left long ago",
    "[swim][identity]") {
  test_cluster cluster(4);
  cluster.form();
  cluster.leave(3);
  cluster.run_for(100s);
  cluster.crash(3);
  cluster.crash(2);
  cluster.run_for(5s);
  add_and_join(cluster, "new");
  cluster.run_for(1s);
  REQUIRE(unreplaced_anywhere(cluster) == name_set{"m4"});
  CHECK(cluster.machine(0).unreplaced().front().age_seconds == 105);
}

TEST_CASE("a failed member is listed as unreplaced even if it owned no keys", "[swim][identity]") {
  test_cluster cluster(3);
  cluster.form();
  update_command change{};
  if (GENERATE(false, true)) {
    change.weight = 0;
  } else {
    change.phase = GENERATE(member_phase::joining, member_phase::draining);
  }
  cluster.command(2, change);
  cluster.run_for(1s);
  cluster.crash(2);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m3", member_state::failed); }, 5s));
  CHECK(unreplaced_anywhere(cluster) == name_set{"m3"});
}
