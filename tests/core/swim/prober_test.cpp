// What a probe does beyond the papers: ping retries, a stream in parallel with the indirect probes,
// closed ports as evidence, immediate confirmation by peers, and acks that must come from the right
// process.
#include <algorithm>
#include <lifering/error.hpp>
#include <set>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("a failed probe of a replaced process does not make its replacement a suspect",
          "[swim]") {
  const bool is_port_closed = GENERATE(false, true);
  fixture tested(9);
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  const std::size_t target = tested.peer_at(direct.to);
  record_fields newer = fields_of(*tested.record_of(target));
  newer.epoch = make_epoch(2, target);
  update item;
  item.record = make_record(newer);
  item.incarnation = 1;
  tested.receive(target == 1 ? 2 : 1, item);
  tested.unresponsive = {target};
  if (is_port_closed) tested.handle(port_closed{direct.to});
  tested.run_to(direct.at + 1900ms);  // The probe ends after a second, and no later one has yet.
  CHECK(tested.count(event_kind::suspected) == 0);
  CHECK(tested.count(event_kind::updated, tested.name(target)) == 1);
}

TEST_CASE("each member starts its probes at a random multiple of one fifth of the probe interval",
          "[swim]") {
  const auto tick = [](base::time_point at) {
    CHECK(at.time_since_epoch() % 200ms == base::duration::zero());
    return at.time_since_epoch() % 1s;
  };
  std::set<base::duration> ticks;
  for (std::uint64_t seed = 1; seed <= 50; ++seed) {
    fixture tested(3, paper_settings(), seed);
    tested.run_for(seed * 7ms);
    const auto first = tested.next_ping().at;
    ticks.insert(tick(first));
    const auto second = tested.next_ping().at;
    CHECK(second - first == 1s);
    // A member that was delayed uses the next tick that is an interval away.
    tested.skip_to(second + 1s + 321ms);
    const auto late = tested.next_ping().at;
    CHECK(late == second + 1s + 321ms);
    tested.run_for(999ms);  // It may retry the ping after such a pause.
    const auto next = tested.next_ping().at;
    tick(next);
    CHECK(next - late >= 1s);
    CHECK(next - late < 1s + 200ms);
  }
  CHECK(ticks.size() == 5);
}

TEST_CASE("suspects are not chosen as indirect probers", "[swim]") {
  fixture tested(9);
  for (std::size_t target = 1; target <= 6; ++target)
    tested.receive(9, tested.suspect(target, 9));
  tested.unresponsive.insert(8);
  tested.datagrams.clear();
  REQUIRE(tested.run_until([&] { return !tested.datagrams_with<ping_request>().empty(); }, 20s));
  std::set<std::size_t> indirect_probers;
  for (const auto& request : tested.datagrams_with<ping_request>())
    indirect_probers.insert(tested.peer_at(request.to));
  CHECK(indirect_probers == std::set<std::size_t>{7, 9});
}

TEST_CASE(
    "an ack that arrives after its probe has ended extends the next probe timeout for that peer",
    "[swim]") {
  fixture tested(1, with_short_timeout(paper_settings()));
  tested.make_all_unresponsive();
  const fixture::sent first = tested.next_ping();
  tested.run_to(first.at + 1950ms);
  tested.receive(1, tested.packet_with(1, ack{std::get<ping>(first.content.body).sequence}));
  CHECK(tested.machine.peers().front().round_trip == 1950ms);
  tested.streams.clear();
  tested.run_for(2s);
  CHECK(tested.streams.empty());
  CHECK(tested.machine.stats().probes_failed == 2);  // The second probe began before the ack.
}

TEST_CASE("a direct ping is retried until its probe ends", "[swim]") {
  fixture tested(1);
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  tested.run_to(direct.at + 999ms);
  const std::size_t tries = tested.datagrams_with<ping>().size();
  CHECK(tries > 1);
  CHECK(tries <= 10);
}

TEST_CASE(
    "a missed ack also triggers a ping over TCP, and an ack to that ping prevents a suspicion",
    "[swim]") {
  const bool is_acked = GENERATE(true, false);
  fixture tested(9);
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  tested.run_to(direct.at + 499ms);
  CHECK(tested.streams.empty());
  tested.run_to(direct.at + 500ms);
  REQUIRE(tested.streams.size() == 1);
  CHECK(tested.streams.front().to == direct.to);
  const std::size_t target = tested.peer_at(direct.to);
  const auto sequence = std::get<ping>(tested.frames.front().content.body).sequence;
  if (is_acked)
    tested.handle(
        stream_received{tested.streams.front().stream, tested.packet_with(target, ack{sequence})});
  tested.run_to(direct.at + 1501ms);
  CHECK(tested.state(target) == (is_acked ? member_state::alive : member_state::suspect));
  CHECK(tested.machine.stats().stream_probes_saved == (is_acked ? 1 : 0));
}

TEST_CASE(
    "a peer is suspected immediately if its UDP and TCP ports are closed and all indirect probes "
    "fail",
    "[swim]") {
  fixture tested(9);
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  const std::size_t target = tested.peer_at(direct.to);
  const auto sequence = std::get<ping>(direct.content.body).sequence;
  tested.handle(port_closed{direct.to});
  // One path is blocked; others may be open.
  const auto indirect_probers = tested.datagrams_with<ping_request>();
  REQUIRE(indirect_probers.size() == 8);  // All available probers, for all three rounds.
  REQUIRE(tested.streams.size() == 1);
  for (const auto& each : indirect_probers)
    tested.receive(tested.peer_at(each.to),
                   tested.packet_with(tested.peer_at(each.to), nack{sequence}));
  CHECK(tested.state(target) == member_state::alive);
  tested.handle(stream_ended{tested.streams.front().stream, errc::unreachable});
  CHECK(tested.state(target) == member_state::suspect);
  CHECK(tested.machine.local_health() == 0);  // A closed port says nothing about our own health.
  tested.datagrams.clear();
  tested.ping_machine(target == 1 ? 2 : 1, 1);
  REQUIRE(tested.mentions(target, update_kind::suspect) == 1);
  CHECK(tested.datagrams_with<ack>().front().content.updates.front().port_closed);
}

TEST_CASE("a refused TCP connection alone does not end a probe early", "[swim]") {
  fixture tested(9);
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  const std::size_t target = tested.peer_at(direct.to);
  tested.run_to(direct.at + 501ms);
  tested.handle(stream_ended{tested.streams.front().stream, errc::unreachable});
  tested.run_to(direct.at + 1499ms);
  CHECK(tested.state(target) == member_state::alive);
  tested.run_to(direct.at + 1500ms);
  CHECK(tested.state(target) == member_state::suspect);
}

TEST_CASE("an indirect prober sends a nack immediately if the target's port is closed", "[swim]") {
  fixture tested(9);
  tested.receive(1,
                 tested.packet_with(1, ping_request{7, tested.name(5), tested.record_of(5)->epoch,
                                                    tested.record_of(5)->address, 1000}));
  tested.handle(port_closed{tested.record_of(5)->address});
  const auto nacks = tested.datagrams_with<nack>();
  REQUIRE(nacks.size() == 1);
  CHECK(tested.peer_at(nacks.front().to) == 1);
  CHECK(std::get<nack>(nacks.front().content.body).sequence == 7);
}

TEST_CASE(
    "a failed member that sends an alive update rejoins only after it acks a ping at its address",
    "[swim]") {
  fixture tested(9);
  tested.fail(5, 1);
  REQUIRE(tested.state(5) == member_state::failed);
  tested.unresponsive.insert(5);
  tested.receive(5, tested.alive(5, 2));
  tested.run_for(1s);
  CHECK(tested.state(5) == member_state::failed);
  tested.unresponsive.clear();
  tested.receive(5, tested.alive(5, 2));
  tested.run_for(1s);
  CHECK(tested.state(5) == member_state::alive);
  CHECK(tested.count(event_kind::joined, tested.name(5)) == 1);
}

TEST_CASE("a closed port that is reported outside a probe starts a probe, not a suspicion",
          "[swim]") {
  fixture tested(9);
  tested.run_for(2s);
  tested.datagrams.clear();
  tested.make_all_unresponsive();
  tested.handle(port_closed{tested.record_of(7)->address});
  CHECK(tested.state(7) == member_state::alive);
  REQUIRE(tested.datagrams_with<ping>().size() == 1);
  CHECK(tested.peer_at(tested.datagrams.front().to) == 7);
  tested.handle(port_closed{*endpoint::parse("10.9.9.9:9")});  // No member has this address.
  CHECK(tested.datagrams_with<ping>().size() == 1);
}

TEST_CASE("if three accusers report a closed port, the suspicion timeout drops to a quarter",
          "[swim]") {
  // Ten members with the papers' timing: a quarter of 5 s.
  fixture tested(9);
  tested.unresponsive.insert(9);
  const auto start = tested.now();
  for (std::size_t by = 1; by <= 3; ++by) {
    update item = tested.suspect(9, by);
    item.port_closed = true;
    tested.receive(by, item);
  }
  tested.run_to(start + 1249ms);
  CHECK(tested.state(9) == member_state::suspect);
  tested.run_to(start + 1250ms);
  CHECK(tested.state(9) == member_state::failed);
}

TEST_CASE("in a small cluster, every member probes a new suspect immediately", "[swim]") {
  fixture tested(8);
  tested.receive(1, tested.suspect(8, 1));
  const auto pings = tested.datagrams_with<ping>();
  REQUIRE(pings.size() == 1);
  CHECK(tested.peer_at(pings.front().to) == 8);
}

TEST_CASE("in a large cluster, about eight members probe a new suspect immediately", "[swim]") {
  std::size_t probers = 0;
  for (std::uint64_t seed = 1; seed <= 400; ++seed) {
    fixture tested(79, paper_settings(), seed);
    tested.receive(1, tested.suspect(8, 1));
    probers += tested.datagrams_with<ping>().size();
  }
  CHECK(probers > 40 - 30);  // 400 * 8 / 79 = 40.5, and its deviation 6
  CHECK(probers < 40 + 30);
}

TEST_CASE("a failure is gossiped within milliseconds, not at the next gossip round", "[swim]") {
  fixture tested(9);
  tested.run_for(1500ms);
  tested.fail(9, 1);
  tested.run_for(5ms);
  std::erase_if(tested.datagrams, [&](const auto& each) { return tested.peer_at(each.to) == 9; });
  CHECK(tested.mentions(9, update_kind::failed) == 3);  // gossip_peers
}
