// A flapping member stays failed for a growing, bounded time. All views agree, because the member
// enforces its own flap damping from the count in the failure update.
#include "swim/state/flap_damping.hpp"

#include <algorithm>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

update own_failure(const fixture& tested, std::uint32_t failures, std::uint64_t incarnation) {
  update item = tested.failed(0, 1, 3, incarnation);
  item.epoch = tested.machine.self()->epoch;
  item.failures = failures;
  return item;
}

/// The tested member stalls, which it notices, and is then told that it has failed that many times.
void stall_and_fail(fixture& tested, std::uint32_t failures) {
  tested.skip_to(tested.now() + 3s);
  tested.receive(1, own_failure(tested, failures, tested.machine.self()->incarnation));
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

TEST_CASE("flap damping begins at the second failure, and its time doubles up to a bound",
          "[swim][damping]") {
  CHECK(damping_time(0, 60s) == 0s);
  CHECK(damping_time(1, 60s) == 0s);
  CHECK(damping_time(2, 60s) == 60s);
  CHECK(damping_time(3, 60s) == 120s);
  CHECK(damping_time(6, 60s) == 960s);
  CHECK(damping_time(7, 60s) == 960s);
  CHECK(damping_time(~0u, 60s) == 960s);
  CHECK(failure_memory(1, 60s) == 300s);
  CHECK(failure_memory(2, 60s) == 360s);
}

TEST_CASE("failures of a quarter of the cluster or more don't count towards flap damping",
          "[swim][damping]") {
  CHECK(is_single_failure(1, 4));
  CHECK_FALSE(is_single_failure(1, 3));
  CHECK_FALSE(is_single_failure(1, 1));
  CHECK(is_single_failure(24, 76));
  CHECK_FALSE(is_single_failure(25, 75));
  CHECK_FALSE(is_single_failure(50, 50));
}

TEST_CASE("a member refutes its first failure, and stays out of the ring after the second",
          "[swim][damping]") {
  fixture tested(5);
  tested.run_for(3s);
  stall_and_fail(tested, 1);
  CHECK(tested.machine.self()->incarnation == 2);
  CHECK_FALSE(tested.machine.out_of_ring());
  stall_and_fail(tested, 2);
  CHECK(tested.machine.out_of_ring());
  CHECK(tested.machine.self()->incarnation == 2);
  CHECK(tested.count(event_kind::failed, "m0") == 1);
  CHECK(tested.state(0) == member_state::failed);
  const auto start = tested.now();
  tested.run_to(start + 60s - 1ms);
  CHECK(tested.machine.out_of_ring());
  CHECK(tested.count(event_kind::joined, "m0") == 0);
  tested.run_to(start + 61s);  // It returns when a peer has answered its next probe.
  CHECK_FALSE(tested.machine.out_of_ring());
  CHECK(tested.count(event_kind::joined, "m0") == 1);
  CHECK(tested.machine.self()->incarnation == 3);
  CHECK(tested.state(0) == member_state::alive);
}

TEST_CASE("one failure starts flap damping only once, even for a member that is refused",
          "[swim][damping]") {
  fixture tested(5);
  tested.run_for(3s);
  tested.denies_membership = true;
  REQUIRE(tested.run_until([&] { return tested.machine.out_of_ring(); }, 30s));
  stall_and_fail(tested, 1);
  stall_and_fail(tested, 2);
  const update failure = own_failure(tested, 2, tested.machine.self()->incarnation);
  REQUIRE(tested.machine.is_damped());
  REQUIRE(tested.run_until([&] { return !tested.machine.is_damped(); }, 65s));
  tested.receive(1, failure);
  CHECK_FALSE(tested.machine.is_damped());
  CHECK(tested.machine.self()->incarnation > failure.incarnation);
}

TEST_CASE("flap damping ends when one of the member's rings can't spare it", "[swim][damping]") {
  fixture tested(5);
  const auto change = [&](std::size_t peer, std::uint64_t incarnation, auto edit) {
    update item = tested.alive(peer, incarnation);
    record_fields fields = fields_of(*item.subject);
    edit(fields);
    item.subject = make_record(fields);
    tested.receive(peer, item);
  };
  const service_map database{{"db", "10.0.0.1:5432"}};
  tested.handle(update_command{.id = command_id{1}, .services = database});
  for (const std::size_t peer : {1u, 2u})
    change(peer, 2, [&](record_fields& fields) { fields.services = database; });
  tested.run_for(3s);
  stall_and_fail(tested, 1);
  stall_and_fail(tested, 2);
  tested.receive(3, tested.left(3));
  REQUIRE(tested.machine.is_damped());
  const std::string how = GENERATE("leaves", "drains", "ends its service", "is dedicated");
  if (how == "leaves") tested.receive(2, tested.left(2, 2));
  change(2, 3, [&](record_fields& fields) {
    if (how != "ends its service") fields.services = database;
    if (how == "drains") fields.phase = member_phase::draining;
    if (how == "is dedicated") fields.claims[""].dedicated = true;
  });
  CHECK_FALSE(tested.machine.out_of_ring());
}

TEST_CASE("a declared failure that was refuted already causes no flap damping", "[swim][damping]") {
  fixture tested(5);
  stall_and_fail(tested, 1);
  tested.skip_to(tested.now() + 3s);
  tested.receive(1, tested.suspect(0, 1, 2));
  REQUIRE(tested.machine.self()->incarnation == 3);
  tested.receive(1, own_failure(tested, 5, 2));
  CHECK_FALSE(tested.machine.out_of_ring());
}

TEST_CASE("a member under flap damping corrects peers that still list it as present",
          "[swim][damping]") {
  fixture tested(5);
  tested.run_for(3s);
  stall_and_fail(tested, 1);
  stall_and_fail(tested, 2);
  REQUIRE(tested.machine.out_of_ring());
  tested.datagrams.clear();
  update accusation = tested.suspect(0, 2, 2);
  accusation.epoch = tested.machine.self()->epoch;
  tested.receive(2, accusation);
  REQUIRE(tested.datagrams.size() == 1);
  CHECK(tested.peer_at(tested.datagrams.front().to) == 2);
  CHECK(fixture::mentions(tested.datagrams.front().content, "m0", update_kind::failed) == 1);
  CHECK(tested.machine.self()->incarnation == 2);
}

TEST_CASE("a change of our record during flap damping is gossiped only when the damping ends",
          "[swim][damping]") {
  fixture tested(5);
  tested.run_for(3s);
  stall_and_fail(tested, 1);
  tested.run_for(3s);  // The refutation is gossiped.
  stall_and_fail(tested, 2);
  tested.datagrams.clear();
  update_command change{};
  change.metadata = "new";
  tested.handle(change);
  tested.run_for(30s);
  CHECK(tested.machine.out_of_ring());
  CHECK(tested.mentions(0, update_kind::alive) == 0);
  tested.run_for(31s);
  CHECK(tested.machine.self()->metadata() == "new");
  CHECK(tested.mentions(0, update_kind::alive) > 0);
}

TEST_CASE("with flap_damping_time 0 a declared failure is refuted however often it came",
          "[swim][damping]") {
  config settings = paper_settings();
  settings.timing.flap_damping_time = 0s;
  fixture tested(5, settings);
  stall_and_fail(tested, 8);
  stall_and_fail(tested, 9);
  CHECK_FALSE(tested.machine.out_of_ring());
  CHECK(tested.machine.self()->incarnation == 3);
}

TEST_CASE("an announcement of flap damping is accepted only from the member itself",
          "[swim][damping]") {
  fixture tested(5);
  update away = tested.failed(3, 3, 3);
  tested.receive(1, away);
  CHECK(tested.state(3) == member_state::alive);
  CHECK(tested.machine.stats().dropped_bad_accuser == 1);
  tested.receive(3, away);
  CHECK(tested.state(3) == member_state::failed);
}

TEST_CASE("a member that failed twice stays out of all views alike, then comes back to all",
          "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  fail_once(cluster, 3);
  REQUIRE(cluster.all_see(8));
  CHECK(cluster.machine(3).stats().hold_downs == 0);
  fail_once(cluster, 3);
  CHECK(cluster.machine(3).out_of_ring());
  for (std::size_t i = 0; i < 8; ++i) {
    CHECK(cluster.state(i, "m4") == member_state::failed);
    CHECK(cluster.machine(i).present_members() == 7);
    CHECK(cluster.machine(i).view_digest() == cluster.machine(0).view_digest());
  }
  cluster.run_for(40s);
  CHECK(cluster.machine(3).out_of_ring());
  REQUIRE(cluster.run_until([&] { return cluster.all_see(8) && cluster.same_view(); }, 25s));
  for (std::size_t i = 0; i < 8; ++i) {
    if (i == 3) continue;
    CHECK(cluster.count(i, event_kind::failed, "m4") == 2);
    CHECK(cluster.count(i, event_kind::failed, "") == 2);
  }
}

TEST_CASE("another pause or outage during flap damping restarts the damping time, and doubles it",
          "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  fail_once(cluster, 3);
  fail_once(cluster, 3);
  REQUIRE(cluster.machine(3).out_of_ring());
  cluster.run_for(30s);
  // No peer sees this failure, since the member is out of the ring.
  if (GENERATE(false, true)) {
    cluster.freeze(3);
    cluster.run_for(15s);
    cluster.thaw(3);
  } else {
    fail_once(cluster, 3);
  }
  cluster.run_for(80s);
  CHECK(cluster.machine(3).out_of_ring());
  REQUIRE(cluster.run_until([&] { return cluster.all_see(8); }, 60s));
}

TEST_CASE("the shortest suspicion timeouts don't make a healthy network look like an outage",
          "[swim][damping]") {
  config settings;
  settings.timing.suspicion_multiplier = settings.timing.suspicion_max_timeout_multiplier = 1;
  test_cluster cluster(8, settings);
  cluster.form();
  fail_once(cluster, 3);
  fail_once(cluster, 3);
  REQUIRE(cluster.machine(3).out_of_ring());
  REQUIRE(cluster.run_until([&] { return cluster.all_see(8); }, 65s));
  CHECK_FALSE(cluster.run_until(
      [&] { return cluster.machine(0).connectivity() == connectivity::isolated; }, 10s));
}

TEST_CASE("a member whose network keeps failing stays out of the ring after its second failure",
          "[swim][damping]") {
  const base::duration down = GENERATE(15s, 70s);
  const base::duration up = GENERATE(10s, 45s);
  test_cluster cluster(8);
  cluster.form();
  for (int i = 0; i < 8; ++i) {
    fail_once(cluster, 3, down);
    cluster.run_for(up);
  }
  CHECK(cluster.count(0, event_kind::failed, "m4") == 2);
}

TEST_CASE("a member under flap damping stays out of the ring while it is isolated",
          "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  fail_once(cluster, 3);
  fail_once(cluster, 3);
  // The outage may also begin too late to be noticed before the damping time has elapsed.
  cluster.run_to(cluster.machine(3).damping_ends().at("m4") - GENERATE(50s, 2s));
  cluster.cut_off(3);
  CHECK_FALSE(cluster.run_until([&] { return !cluster.machine(3).out_of_ring(); }, 10min));
  cluster.heal();
  // However long the outage was, it counts as one failure.
  REQUIRE(cluster.run_until([&] { return cluster.all_see(8); }, 140s));
}

TEST_CASE("a member under flap damping takes over when all others leave at once",
          "[swim][damping]") {
  test_cluster cluster(6);
  cluster.form();
  fail_once(cluster, 5);
  fail_once(cluster, 5, GENERATE(15s, 70s));
  REQUIRE(cluster.machine(5).out_of_ring());
  for (std::size_t i = 0; i < 5; ++i)
    cluster.leave(i);
  for (std::size_t i = 0; i < 5; ++i)
    cluster.vanish(i);
  cluster.run_for(2s);
  CHECK_FALSE(cluster.machine(5).out_of_ring());
  CHECK(cluster.count(5, event_kind::left, "") == 5);
}

TEST_CASE("flap damping ends if the cluster is replaced by fewer members", "[swim][damping]") {
  test_cluster cluster(6);
  cluster.form();
  fail_once(cluster, 5);
  fail_once(cluster, 5);
  REQUIRE(cluster.machine(5).out_of_ring());
  for (std::size_t i = 0; i < 5; ++i)
    cluster.vanish(i);
  cluster.run_for(20s);
  const std::size_t seed = cluster.add("seed", cluster.at(0).address.to_string());
  cluster.join(cluster.add("new"), seed);
  // The member can't tell the silence from an outage of its own, which doubles its 60 s once.
  CHECK(cluster.run_until([&] { return cluster.all_see(3); }, 180s));
}

TEST_CASE("two survivors under flap damping take over together", "[swim][damping]") {
  test_cluster cluster(10);
  cluster.form();
  for (const std::size_t each : {8U, 9U, 8U, 9U})
    fail_once(cluster, each);
  REQUIRE((cluster.machine(8).out_of_ring() && cluster.machine(9).out_of_ring()));
  for (std::size_t i = 0; i < 8; ++i)
    cluster.vanish(i);
  // Neither doubles its damping time, which would take at least 120 s.
  CHECK(cluster.run_until([&] { return cluster.all_see(2); }, 90s));
}

TEST_CASE("restarts aren't flapping: a new epoch starts with no failures", "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  for (int i = 0; i < 4; ++i) {
    cluster.crash(3);
    cluster.run_for(8s);
    cluster.restart(3);
    cluster.join(3, 0);
    REQUIRE(cluster.run_until([&] { return cluster.all_see(8) && cluster.same_view(); }, 3s));
    CHECK_FALSE(cluster.machine(3).out_of_ring());
  }
}

TEST_CASE("a process that is stopped again and again gets flap damping as well",
          "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  for (int i = 0; i < 2; ++i) {
    cluster.freeze(3);
    cluster.run_for(15s);
    cluster.thaw(3);
    cluster.run_for(5s);
  }
  CHECK(cluster.machine(3).out_of_ring());
  for (std::size_t i = 0; i < 8; ++i)
    CHECK(cluster.state(i, "m4") == member_state::failed);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(8) && cluster.same_view(); }, 65s));
}

TEST_CASE("a repeated partition into halves causes no flap damping", "[swim][damping]") {
  test_cluster cluster(8, {}, GENERATE(1u, 2u, 6u, 7u));
  cluster.form();
  for (int round = 0; round < 3; ++round) {
    for (std::size_t a = 0; a < 4; ++a) {
      for (std::size_t b = 4; b < 8; ++b) {
        cluster.cut(a, b);
        cluster.cut(b, a);
      }
    }
    cluster.run_for(30s);
    cluster.heal();
    REQUIRE(cluster.run_until([&] { return cluster.all_see(8) && cluster.same_view(); }, 20s));
  }
  for (std::size_t i = 0; i < 8; ++i)
    CHECK(cluster.machine(i).stats().hold_downs == 0);
}

TEST_CASE("every member knows when flap damping ends, also after it was extended",
          "[swim][damping]") {
  test_cluster cluster(8);
  cluster.form();
  const auto pause = [&cluster] {
    cluster.freeze(7);
    cluster.run_for(15s);
    cluster.thaw(7);
    cluster.run_for(5s);
  };
  pause();
  CHECK(cluster.machine(0).damping_ends().empty());
  pause();
  REQUIRE(cluster.machine(7).out_of_ring());
  CHECK(cluster.machine(0).damping_ends().contains("m8"));
  pause();
  const base::time_point end = cluster.machine(7).damping_ends().at("m8");
  CHECK(end > cluster.now() + 100s);
  for (std::size_t peer = 0; peer < 7; ++peer)
    CHECK(std::chrono::abs(cluster.machine(peer).damping_ends().at("m8") - end) < 2s);
  cluster.run_to(end + 2s);
  CHECK(cluster.all_see(8));
  CHECK(cluster.machine(0).damping_ends().empty());
}
