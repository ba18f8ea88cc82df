// How updates from gossip and from views are applied, and how long they are retransmitted.
#include <algorithm>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// One entry of a peer's view: that peer's record at an incarnation, in a state.
packet view(const fixture& tested, std::size_t peer, std::uint64_t incarnation,
            member_state state) {
  record_fields content = fields_of(*tested.record_of(peer));
  content.incarnation = incarnation;
  view_delta delta;
  delta.entries.push_back({make_record(content), incarnation, state});
  return tested.packet_with(1, delta);
}

}  // namespace

TEST_CASE("a view that lists a failed member with a higher incarnation does not revive it",
          "[swim]") {
  fixture tested(9);
  tested.fail(9, 1);
  tested.events.clear();
  tested.receive(1, view(tested, 9, 2, member_state::failed));
  CHECK(tested.state(9) == member_state::failed);
  CHECK(tested.events.empty());
}

TEST_CASE(
    "a suspicion in a peer's member list counts as a confirmation only if it has lasted the "
    "minimum timeout",
    "[swim]") {
  fixture tested(9);
  tested.unresponsive.insert(9);
  tested.run_for(1min);
  const std::uint32_t age = GENERATE(4u, 5u);  // The shortest suspicion lasts for 5 s.
  packet listed = view(tested, 9, 1, member_state::suspect);
  std::get<view_delta>(listed.body).entries.front().age_seconds = age;
  for (int exchanges = 0; exchanges < 2;
       ++exchanges) {  // A lone witness must repeat its accusation.
    tested.receive(1, listed);
    tested.run_for(1min);
  }
  CHECK(tested.state(9) == (age == 5 ? member_state::failed : member_state::suspect));
}

TEST_CASE("a view that lists a failed member as left causes no joined event", "[swim]") {
  fixture tested(9);
  tested.fail(9, 1);
  tested.events.clear();
  tested.receive(1, view(tested, 9, 2, member_state::left));
  CHECK(tested.state(9) == member_state::left);
  CHECK(tested.events.empty());
}

TEST_CASE("a view that lists a present member as failed is verified, not trusted", "[swim]") {
  const bool is_gone = GENERATE(false, true);
  fixture tested(30);  // Its turn to be probed is far away.
  if (is_gone) tested.unresponsive.insert(9);
  tested.datagrams.clear();
  tested.receive(1, view(tested, 9, 1, member_state::failed));
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.events.empty());
  REQUIRE_FALSE(tested.datagrams.empty());
  for (const auto& sent : tested.datagrams)
    CHECK(tested.peer_at(sent.to) == 9);
  CHECK(tested.mentions(9, update_kind::failed) == 1);
  tested.run_for(1500ms);
  CHECK(tested.state(9) == (is_gone ? member_state::suspect : member_state::alive));
}

TEST_CASE(
    "an entry in a peer's member list that only has a higher incarnation is applied without an "
    "event",
    "[swim]") {
  fixture tested(9);
  tested.receive(1, view(tested, 9, 7, member_state::alive));
  tested.receive(1, view(tested, 9, 7, member_state::alive));
  CHECK(tested.count(event_kind::updated) == 0);  // nothing of its content changed
  view_entry entry;
  REQUIRE(tested.machine.find_member("m9", entry));
  CHECK(entry.incarnation == 7);
}

TEST_CASE(
    "a record that arrives after a newer suspicion causes an event only if its content changed",
    "[swim]") {
  const std::string metadata = GENERATE("", "new");
  fixture tested(9);
  tested.receive(1, tested.suspect(9, 1, 8));
  REQUIRE(tested.state(9) == member_state::suspect);
  tested.events.clear();

  record_fields content = fields_of(*tested.record_of(9));
  content.incarnation += 1;
  content.metadata = metadata;
  update refutation;
  refutation.record = make_record(content);
  refutation.incarnation = content.incarnation;
  tested.receive(2, refutation);
  CHECK(tested.state(9) == member_state::suspect);
  CHECK(tested.events.size() == (metadata.empty() ? 0 : 1));
  CHECK(tested.count(event_kind::updated) == tested.events.size());
  CHECK(tested.renewed.size() == (metadata.empty() ? 1 : 0));
  view_entry entry;
  REQUIRE(tested.machine.find_member("m9", entry));
  CHECK(entry.record->incarnation == content.incarnation);
  CHECK(entry.incarnation == 8);
}

TEST_CASE("a confirmation is gossiped even if the gossip of its suspicion has ended", "[swim]") {
  fixture tested(9);
  tested.receive(1, tested.suspect(9, 1));
  tested.drain_gossip(2);
  tested.datagrams.clear();
  tested.receive(2, tested.suspect(9, 2));
  tested.ping_machine(3, 5);
  REQUIRE(tested.mentions(9, update_kind::suspect) == 1);
  CHECK(tested.datagrams_with<ack>().front().content.updates.front().accuser == "m2");
}

TEST_CASE("a suspicion learned by gossip is never relayed with the local member as the accuser",
          "[swim]") {
  fixture tested(9);
  tested.receive(1, tested.suspect(9, 1));
  tested.unresponsive.insert(9);
  REQUIRE(tested.run_until([&] { return !tested.datagrams_with<ping_request>().empty(); }, 20s));
  REQUIRE(tested.machine.stats().suspicions_raised == 0);
  for (const auto& sent : tested.datagrams) {
    if (tested.peer_at(sent.to) == 9) continue;  // it must only know that it is suspected
    for (const update& u : sent.content.updates)
      CHECK(u.accuser != "m0");
  }
}

TEST_CASE(
    "a member that missed the gossip about a failure learns of it from its peers within seconds",
    "[swim]") {
  // One member misses both suspicion and failure of another.
  test_cluster cluster(10);
  cluster.form();
  bool drops_gossip = true;
  cluster.filter = [&](std::size_t, std::size_t to, const packet& content) {
    return !drops_gossip || to != 0 ||
           std::none_of(content.updates.begin(), content.updates.end(), [](const update& u) {
             return u.kind == update_kind::failed || u.kind == update_kind::suspect;
           });
  };
  cluster.power_off(9);
  const auto others_know = [&] {
    for (std::size_t i = 1; i < 9; ++i) {
      if (cluster.state(i, "m10") != member_state::failed) return false;
    }
    return true;
  };
  REQUIRE(cluster.run_until(others_know, 15s));
  cluster.run_for(1s);
  REQUIRE(cluster.state(0, "m10") != member_state::failed);
  drops_gossip = false;
  CHECK(cluster.run_until([&] { return cluster.state(0, "m10") == member_state::failed; }, 7s));
}

/// The second peer repeats an accusation that was refuted: immediately, then after `pause`.
void repeat_accusation(fixture& tested, std::size_t target, const update& accusation,
                       base::duration pause) {
  tested.drain_gossip(3);
  tested.datagrams.clear();
  tested.receive(2, accusation);  // This copy was sent before the refutation arrived.
  CHECK(tested.datagrams.empty());
  tested.run_for(pause);
  tested.drain_gossip(3);
  tested.datagrams.clear();
  tested.receive(2, accusation);  // the refutation never got there
  REQUIRE(tested.datagrams.size() == 1);
  CHECK(tested.peer_at(tested.datagrams.front().to) == 2);
  const auto& reply = tested.datagrams.front().content;
  CHECK(fixture::mentions(reply, fixture::name(target), update_kind::alive) == 1);
}

TEST_CASE("a peer that keeps repeating a refuted accusation is sent the refutation again",
          "[swim]") {
  fixture tested(9);
  tested.receive(1, tested.suspect(0, 1));
  REQUIRE(tested.machine.stats().refutations == 1);
  repeat_accusation(tested, 0, tested.suspect(0, 1), 2s);
  CHECK(tested.machine.self()->incarnation == 2);
}

TEST_CASE("a member without peers keeps its updates queued for its first peer, without busy waking",
          "[swim]") {
  test_cluster cluster(2);
  cluster.command(
      0, update_command{command_id{1}, std::nullopt, std::nullopt, std::string("x"), std::nullopt});
  cluster.run_for(1s);
  CHECK(cluster.machine(0).queued_updates() == 1);
  CHECK(cluster.machine(0).next_deadline() > cluster.now() + 20ms);
  cluster.join(1, 0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(2) && cluster.same_view(); }, 2s));
  cluster.run_for(3s);
  CHECK(cluster.machine(0).queued_updates() == 0);
}

TEST_CASE(
    "a member record too large for a datagram reaches all peers, and does not stay in the gossip "
    "queue",
    "[swim]") {
  config narrow;
  narrow.datagram_budget = 500;
  test_cluster cluster(4, narrow);
  cluster.form();
  cluster.command(1, update_command{command_id{1}, std::nullopt, std::nullopt,
                                    std::string(max_metadata, 'x'), std::nullopt});
  REQUIRE(cluster.run_until([&] { return cluster.same_view(); }, 10s));
  std::size_t sent = 0;
  cluster.filter = [&](std::size_t, std::size_t, const packet&) {
    ++sent;
    return true;
  };
  cluster.run_for(10s);
  CHECK(sent < 4 * 20 * 3);  // two probes a second and member, with some room
  for (std::size_t i = 0; i < 4; ++i) {
    CHECK(cluster.machine(i).queued_updates() == 0);
    view_entry entry;
    REQUIRE(cluster.machine(i).find_member("m2", entry));
    CHECK(entry.record->metadata().size() == max_metadata);
  }
}

TEST_CASE("a suspicion of the only peer is gossiped at the normal rate, not in a busy loop",
          "[swim]") {
  fixture tested(1);
  tested.unresponsive.insert(1);
  REQUIRE(tested.run_until([&] { return tested.state(1) == member_state::suspect; }, 5s));
  tested.datagrams.clear();
  tested.run_for(2s);
  REQUIRE(tested.state(1) == member_state::suspect);
  CHECK(tested.mentions(1, update_kind::suspect) > 0);
  CHECK(tested.datagrams.size() < 30);  // a gossip round each 200 ms, and probes

  // Once the suspect has been notified, the next update is as urgent as any.
  tested.unresponsive.erase(1);
  tested.receive(1, tested.alive(1, 2));
  REQUIRE(tested.state(1) == member_state::alive);
  tested.run_for(2s);
  tested.datagrams.clear();
  update_command change;
  change.id = command_id{1};
  change.metadata = "new";
  tested.handle(change);
  tested.run_for(2ms);
  CHECK(tested.mentions(0, update_kind::alive) > 0);
}

TEST_CASE("an update is gossiped immediately even if it replaces one that had no recipient",
          "[swim]") {
  // One recipient per round. With some seeds it is the suspect, which gets no gossip about itself.
  config settings = paper_settings();
  settings.timing.gossip_peers = 1;
  const auto seed = GENERATE(range(1u, 9u));
  fixture tested(2, settings, seed);
  tested.run_for(3s);
  tested.receive(2, tested.suspect(1, 2));
  tested.run_for(12ms);
  tested.datagrams.clear();
  tested.receive(2, tested.left(1));
  tested.run_for(12ms);
  CHECK(tested.mentions(1, update_kind::left) > 0);
}

TEST_CASE(
    "a member that learns that a newer process with its name has failed keeps running with a "
    "higher epoch",
    "[swim]") {
  fixture tested(9);
  tested.run_for(GENERATE(3s, 600s));
  update tombstone = tested.failed(0, 1, 3);
  tombstone.epoch = make_epoch(2, 9);
  tested.receive(1, tombstone);
  CHECK_FALSE(tested.machine.incumbent());
  CHECK(tested.machine.self()->epoch > tombstone.epoch);
}

TEST_CASE("a burst of 200 updates is gossiped within a second", "[swim]") {
  // Many simultaneous joins: if sent one packet per round, the last ones would be known only
  // seconds later.
  const auto time_to_spread = [](std::size_t update_count) {
    fixture tested(50);
    for (std::size_t i = 0; i < update_count; ++i)
      tested.receive(1, tested.alive(51 + i, 1));
    const base::time_point received_at = tested.now();
    while (tested.machine.queued_updates() > 0 && tested.now() < received_at + 1min)
      tested.run_for(1ms);
    return tested.now() - received_at;
  };
  CHECK(time_to_spread(1) < 400ms);
  CHECK(time_to_spread(200) < 1s);
}
