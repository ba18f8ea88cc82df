// After a stall (SIGSTOP, a long pause, a suspended machine) a member accuses no peer, refutes
// suspicions of itself, and rejoins automatically.
#include <algorithm>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("a member that is paused for 20 s is declared failed, and then rejoins automatically",
          "[swim][stall]") {
  const auto size = GENERATE(std::size_t{2}, std::size_t{3}, std::size_t{5}, std::size_t{20});
  test_cluster cluster(size);
  cluster.form();
  cluster.freeze(0);
  cluster.run_for(20s);
  CAPTURE(size);
  for (std::size_t i = 1; i < size; ++i)
    REQUIRE(cluster.state(i, "m1") == member_state::failed);
  cluster.thaw(0);
  CHECK(cluster.machine(0).stats().stalls == 1);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(size) && cluster.same_view(); }, 2s));
  cluster.run_for(60s);
  for (std::size_t i = 1; i < size; ++i) {
    CHECK(cluster.count(i, event_kind::failed, "m1") == 1);
    CHECK(cluster.count(i, event_kind::failed, "") == 1);
    CHECK(cluster.count(i, event_kind::joined, "m1") == 2);  // when the cluster formed, and now
    CHECK(cluster.count(i, event_kind::suspected, "") == 1);
  }
  CHECK(cluster.count(0, event_kind::suspected, "") == 0);
  CHECK(cluster.count(0, event_kind::failed, "") == 0);
}

TEST_CASE("a pause shorter than the minimum suspicion timeout causes no failure", "[swim][stall]") {
  test_cluster cluster(10);
  cluster.form();
  cluster.freeze(3);
  cluster.run_for(800ms);
  cluster.thaw(3);
  cluster.run_for(30s);
  for (std::size_t i = 0; i < 10; ++i)
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
  REQUIRE(cluster.same_view());
}

TEST_CASE("when half of a cluster is paused, no member of the other half is declared failed",
          "[swim][stall]") {
  test_cluster cluster(12);
  cluster.form();
  for (std::size_t i = 0; i < 6; ++i)
    cluster.freeze(i);
  cluster.run_for(15s);
  for (std::size_t i = 0; i < 6; ++i)
    cluster.thaw(i);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(12) && cluster.same_view(); }, 10s));
  cluster.run_for(30s);
  for (std::size_t i = 0; i < 12; ++i) {
    for (std::size_t healthy = 6; healthy < 12; ++healthy)
      CHECK(cluster.count(i, event_kind::failed, cluster.name(healthy)) == 0);
  }
}

TEST_CASE("pausing all members together, as on a sleeping laptop, causes no suspicion",
          "[swim][stall]") {
  test_cluster cluster(6);
  cluster.form();
  for (std::size_t i = 0; i < 6; ++i)
    cluster.freeze(i);
  cluster.run_for(3600s);
  for (std::size_t i = 0; i < 6; ++i)
    cluster.thaw(i);
  cluster.run_for(30s);
  REQUIRE(cluster.all_see(6));
  REQUIRE(cluster.same_view());
  for (std::size_t i = 0; i < 6; ++i) {
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
    CHECK(cluster.count(i, event_kind::suspected, "") == 0);
  }
}

TEST_CASE("a timer counts as a stall only if it is at least two probe intervals late",
          "[swim][stall]") {
  const bool stalled = GENERATE(false, true);
  fixture tested(5);
  tested.next_ping();
  const auto due = tested.machine.next_deadline();
  tested.skip_to(due + 2s - (stalled ? 0ns : 1ns));
  tested.run_for(0s);
  CHECK(tested.machine.stats().stalls == (stalled ? 1 : 0));
}

TEST_CASE("after a stall a member accuses no peer for a probe interval", "[swim][stall]") {
  fixture tested(5);
  tested.run_for(3s);
  tested.make_all_unresponsive();
  tested.next_ping();
  // Ping requests are sent, and will also appear to have had no response.
  tested.run_for(700ms);
  tested.skip_to(tested.now() + 60s);
  tested.datagrams.clear();
  tested.run_for(20ms);
  CHECK(tested.machine.local_health() == 0);
  CHECK(tested.machine.stats().stalls == 1);
  const auto woke = tested.now();
  // Not even a closed port leads to an accusation now.
  for (std::size_t peer = 1; peer <= 5; ++peer)
    tested.handle(port_closed{tested.record_of(peer)->address});
  tested.run_to(woke + 979ms);
  CHECK(tested.count(event_kind::suspected) == 0);
  CHECK(tested.run_until([&] { return tested.count(event_kind::suspected) > 0; }, 5s));
}

TEST_CASE("a stall extends a running suspicion by more than the stall's length", "[swim][stall]") {
  // Six members: 5 s to 30 s; confirmed by three: 5 s.
  fixture tested(5);
  const auto start = tested.now();
  tested.acks_indirectly.insert(5);  // A further accuser would reset the timeout.
  for (std::size_t by = 1; by <= 4; ++by)
    tested.receive(by, tested.suspect(5, by));
  tested.run_to(start + 1s);
  const auto late = tested.machine.next_deadline();
  tested.skip_to(start + 21s);
  tested.run_for(0s);
  REQUIRE(tested.machine.stats().stalls == 1);
  const auto length = start + 21s - late;
  tested.run_to(start + 5s + length + 5s - 1ms);
  CHECK(tested.state(5) == member_state::suspect);
  tested.run_to(start + 5s + length + 5s);
  CHECK(tested.state(5) == member_state::failed);
}

TEST_CASE("after a late wake-up, expired timers wait until buffered packets are read",
          "[swim][stall]") {
  // Six members: suspicions of 5 s, confirmed by three.
  fixture tested(5);
  const auto start = tested.now();
  tested.unresponsive.insert(5);
  for (std::size_t by = 1; by <= 4; ++by)
    tested.receive(by, tested.suspect(5, by));
  tested.run_to(start + 4900ms);
  REQUIRE(tested.state(5) == member_state::suspect);
  tested.skip_to(start + 5800ms);  // less than a stall
  tested.run_for(0s);
  CHECK(tested.machine.stats().stalls == 0);
  CHECK(tested.machine.stats().late_wakes == 1);
  CHECK(tested.state(5) == member_state::suspect);
  tested.receive(5, tested.alive(5, 2));  // This refutation waited in the socket's buffer.
  tested.run_for(10s);
  CHECK(tested.count(event_kind::failed) == 0);
}

TEST_CASE("if a suspicion times out while the event loop is paused, the failure is postponed",
          "[swim][stall]") {
  const bool is_paused = GENERATE(false, true);
  fixture tested(5);
  const auto start = tested.now();
  tested.unresponsive.insert(5);
  for (std::size_t by = 1; by <= 4; ++by)
    tested.receive(by, tested.suspect(5, by));
  tested.run_to(start + 4900ms);
  if (is_paused) tested.skip_to(start + 5800ms);
  tested.run_to(start + 5810ms);
  CHECK(tested.state(5) == (is_paused ? member_state::suspect : member_state::failed));
  tested.run_to(start + 8s);
  CHECK(tested.state(5) == member_state::failed);
}

TEST_CASE("an ack that was buffered during a late wake-up still completes its probe",
          "[swim][stall]") {
  fixture tested(5);
  tested.run_for(3s);
  tested.make_all_unresponsive();
  const auto probe = tested.next_ping();
  tested.run_for(900ms);  // of the second that the probe may take
  tested.skip_to(tested.now() + 900ms);
  tested.run_for(0s);  // The next member's probe begins.
  const bool is_acked = GENERATE(true, false);
  if (is_acked) {
    const std::size_t peer = tested.peer_at(probe.to);
    tested.receive(peer,
                   tested.packet_with(peer, ack{std::get<ping>(probe.content.body).sequence}));
  }
  tested.run_for(500ms);
  CHECK(tested.count(event_kind::suspected) == (is_acked ? 0 : 1));
}

TEST_CASE("while an ack is pending, the member wakes up every quarter of the probe timeout",
          "[swim][stall]") {
  fixture tested(5);
  tested.run_for(3s);
  tested.make_all_unresponsive();
  tested.next_ping();
  for (int i = 0; i < 50; ++i) {
    REQUIRE(tested.machine.next_deadline() <= tested.now() + 125ms);
    tested.run_for(7ms);
  }
}

TEST_CASE(
    "while a large cluster starts, an overloaded member does not gossip joins and delays "
    "suspecting its peers",
    "[swim][stall]") {
  fixture tested(20);
  packet larger_view = tested.packet_with(1, ping{1, "m0", tested.machine.self()->epoch});
  larger_view.from.known_members = 200;
  tested.receive(1, larger_view);
  tested.make_all_unresponsive();
  tested.skip_to(tested.machine.next_deadline() + 200ms);
  tested.receive(1, tested.alive(500, 1));
  REQUIRE(tested.count(event_kind::joined) == 1);
  CHECK(tested.machine.gauges().queued_joins == 0);
  tested.run_for(5500ms);
  CHECK(tested.machine.stats().probes_failed == 1);
  CHECK(tested.count(event_kind::suspected) == 0);
  CHECK(tested.run_until([&] { return tested.count(event_kind::suspected) > 0; }, 60s));
}
