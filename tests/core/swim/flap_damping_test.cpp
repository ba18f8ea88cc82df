// A member that is declared failed twice returns drained, and acquires keys again after a quiet
// minute. The scenarios damped-* and flip-flop test the same together with the lifecycle.
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// The tested member stalls, which it notices, and then learns that it was declared failed.
void stall_and_fail(fixture& tested) {
  tested.skip_to(tested.now() + 3s);
  update failure = tested.failed(0, 1, 3, tested.machine.self()->incarnation);
  failure.epoch = tested.machine.self()->epoch;
  tested.receive(1, failure);
}

/// A peer gossips a change of its record.
void change_record(fixture& tested, std::size_t peer, std::uint64_t incarnation, auto edit) {
  update item = tested.alive(peer, incarnation);
  record_fields fields = fields_of(*item.record);
  edit(fields);
  item.record = make_record(fields);
  tested.receive(peer, item);
}

/// The member receives nothing until it is declared failed, and then becomes healthy again.
void fail_once(test_cluster& cluster, std::size_t member_index, base::duration time = 15s) {
  for (std::size_t i = 0; i < cluster.size(); ++i)
    if (i != member_index) cluster.cut(i, member_index);
  cluster.run_for(time);
  cluster.heal();
  cluster.run_for(5s);
}

}  // namespace

TEST_CASE("after its second failure, a member returns drained and is flap damped for one minute",
          "[swim][damping]") {
  fixture tested(5);
  tested.run_for(3s);
  stall_and_fail(tested);
  CHECK(tested.machine.self()->phase == member_phase::serving);
  CHECK_FALSE(tested.machine.is_damped());
  stall_and_fail(tested);
  CHECK(tested.machine.self()->incarnation == 3);
  CHECK(tested.machine.self()->phase == member_phase::draining);
  CHECK(tested.state(0) == member_state::alive);
  tested.run_for(60s - 1ms);
  CHECK(tested.machine.is_damped());
  tested.run_for(1100ms);  // A peer must first acknowledge its next probe.
  CHECK_FALSE(tested.machine.is_damped());
}

TEST_CASE("two failures start flap damping only if they are less than five minutes apart",
          "[swim][damping]") {
  const base::duration apart = GENERATE(299s, 301s);
  fixture tested(5);
  stall_and_fail(tested);
  tested.run_for(apart - 3s);
  stall_and_fail(tested);
  CHECK(tested.machine.is_damped() == (apart < 5min));
}

TEST_CASE("each further failure restarts the minute of flap damping, but a stall does not",
          "[swim][damping]") {
  fixture tested(5);
  for (int failures = 1; failures <= 6; ++failures) {
    stall_and_fail(tested);
    const base::time_point failed_at = tested.now();
    tested.skip_to(tested.now() + 3s);
    tested.run_for(20s);
    if (failures > 1) CHECK(tested.machine.damping_end() == failed_at + 60s);
  }
  CHECK(tested.machine.stats().flap_dampings == 1);
}

TEST_CASE(
    "a member is flap damped only if more than three quarters of the members would still own keys",
    "[swim][damping]") {
  const auto [peers, drained, observers, is_damped] =
      GENERATE(table<std::size_t, std::size_t, std::size_t, bool>({{3, 0, 0, false},
                                                                   {4, 0, 0, true},
                                                                   {7, 1, 0, false},
                                                                   {8, 1, 0, true},
                                                                   {9, 0, 5, true},
                                                                   {9, 0, 6, false}}));
  fixture tested(peers);
  for (std::size_t peer = 1; peer <= drained; ++peer)
    change_record(tested, peer, 2, [](auto& fields) { fields.phase = member_phase::draining; });
  for (std::size_t peer = 1; peer <= observers; ++peer)
    change_record(tested, peer, 2, [](auto& fields) { fields.weight = 0; });
  stall_and_fail(tested);
  stall_and_fail(tested);
  CHECK(tested.machine.is_damped() == is_damped);
}

TEST_CASE("flap damping ends when one of the member's rings has too few other members",
          "[swim][damping]") {
  fixture tested(9);
  const service_map database{{"db", "10.0.0.1:5432"}};
  tested.handle(update_command{.id = command_id{1}, .services = database});
  for (const std::size_t peer : {1u, 2u, 3u, 4u})
    change_record(tested, peer, 2, [&](record_fields& fields) { fields.services = database; });
  stall_and_fail(tested);
  stall_and_fail(tested);
  tested.receive(5, tested.left(5));
  REQUIRE(tested.machine.is_damped());
  const std::string how = GENERATE("leaves", "drains", "ends its service", "is dedicated");
  if (how == "leaves") tested.receive(2, tested.left(2, 2));
  change_record(tested, 2, 3, [&](record_fields& fields) {
    if (how != "ends its service") fields.services = database;
    if (how == "drains") fields.phase = member_phase::draining;
    if (how == "is dedicated") fields.claims.dedicated = true;
  });
  CHECK(tested.machine.is_damped());  // No peer has shown since then that we are reachable.
  CHECK(tested.run_until([&] { return !tested.machine.is_damped(); }, 10s));
}

TEST_CASE("with flap_damping_time 0, a member is never flap damped", "[swim][damping]") {
  config settings = paper_settings();
  settings.timing.flap_damping_time = 0s;
  fixture tested(5, settings);
  for (int failures = 0; failures < 3; ++failures)
    stall_and_fail(tested);
  CHECK(tested.machine.stats().flap_dampings == 0);
}

TEST_CASE("a resume command ends flap damping, and clears the failure history", "[swim][damping]") {
  fixture tested(5);
  stall_and_fail(tested);
  stall_and_fail(tested);
  tested.handle(uncordon_command{command_id{1}});
  CHECK_FALSE(tested.machine.is_damped());
  stall_and_fail(tested);
  CHECK_FALSE(tested.machine.is_damped());
}

TEST_CASE("two flapping members of a large cluster are both damped", "[swim][damping]") {
  test_cluster cluster(16);
  cluster.form();
  for (const std::size_t each : {8U, 9U, 8U, 9U})
    fail_once(cluster, each);
  CHECK(cluster.machine(8).is_damped());
  CHECK(cluster.machine(9).is_damped());
  CHECK(cluster.all_see(16));
}

TEST_CASE("a member that keeps crashing is not damped", "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  for (int i = 0; i < 4; ++i) {
    cluster.crash(3);
    cluster.run_for(8s);
    cluster.restart(3);
    cluster.join(3, 0);
    REQUIRE(cluster.run_until([&] { return cluster.all_see(8) && cluster.same_view(); }, 3s));
    CHECK_FALSE(cluster.machine(3).is_damped());
  }
}
