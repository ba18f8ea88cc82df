// Updates about third parties are trusted from members, but not from unknown senders.
#include <algorithm>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE(
    "a new member is pinged before admission if an unknown sender gossips it, but not if a known "
    "member does",
    "[swim]") {
  quiet_fixture tested;
  const record_fields other = newcomer("other", "10.0.0.78:7946");
  const update item = update_of(other);
  packet content = packet_of(tested, newcomer());
  content.updates = {item};
  tested.datagrams.clear();
  const bool is_encrypted = GENERATE(false, true);
  tested.handle(packet_received{newcomer().address, content, is_encrypted});
  CHECK(tested.events.empty());
  CHECK(pings_for(tested, other).size() == 1);
  tested.receive(2, item);
  CHECK(tested.count(event_kind::joined, "other") == 1);
}

TEST_CASE("a restarted member is treated as an unknown sender until it is admitted", "[swim]") {
  quiet_fixture tested;
  record_fields next = newcomer();
  next.name = tested.record_of(2)->name();
  next.epoch = make_epoch(2, 1);
  const record_fields other = newcomer("other", "10.0.0.78:7946");
  packet content = packet_of(tested, next);
  content.updates.push_back(update_of(other));
  tested.handle(packet_received{next.address, content});
  CHECK(tested.events.empty());
}

TEST_CASE("an unknown sender that gossips fake members causes at most 64 pings and no admission",
          "[swim]") {
  quiet_fixture tested;
  tested.datagrams.clear();
  std::size_t pings_sent = 0;
  for (int i = 0; i < 1000; ++i) {
    const record_fields ghost = newcomer("ghost-" + std::to_string(i), "10.0.0.78:7946");
    packet content = packet_of(tested, newcomer());
    content.updates.push_back(update_of(ghost));
    tested.handle(packet_received{newcomer().address, content});
    pings_sent += pings_for(tested, ghost).size();
  }
  CHECK(pings_sent == 64);
  CHECK(tested.machine.stats().dropped_bad_sender == 1000 - 64);
  CHECK(tested.events.empty());
}

TEST_CASE(
    "a process reported by an unknown sender isn't pinged if it is invalid or already a candidate",
    "[swim]") {
  quiet_fixture tested;
  record_fields other = newcomer("other", "10.0.0.78:7946");
  const bool is_candidate = GENERATE(false, true);
  if (is_candidate) {
    request_by_stream(tested, other);
    REQUIRE(pings_for(tested, other).size() == 1);
  } else {
    other.address = endpoint::v4({224, 0, 0, 1}, 7946);  // A multicast address.
  }
  packet content = packet_of(tested, newcomer());
  content.updates.push_back(update_of(other));
  tested.datagrams.clear();
  tested.handle(packet_received{newcomer().address, content});
  CHECK(pings_for(tested, other).empty());
  CHECK(tested.machine.stats().dropped_bad_record == (is_candidate ? 0 : 1));
}

TEST_CASE("gossip on an unknown sender's stream does not admit a member without a ping", "[swim]") {
  quiet_fixture tested;
  const record_fields other = newcomer("other", "10.0.0.78:7946");
  request_by_stream(tested, newcomer());
  tested.datagrams.clear();
  packet content = packet_of(tested, newcomer());
  content.updates.push_back(update_of(other));
  tested.handle(stream_received{accepted_stream, content});
  CHECK(tested.events.empty());
  CHECK(pings_for(tested, other).size() == 1);
}

TEST_CASE(
    "a peer that responds to a join request is admitted, and its updates are trusted immediately",
    "[swim]") {
  quiet_fixture tested;
  tested.make_all_unresponsive();
  const record_fields seed = newcomer("seed", "10.0.0.78:7946");
  const record_fields other = newcomer("other", "10.0.0.79:7946");
  tested.handle(join_command{command_id{1}, {"seed"}, 60s});
  tested.handle(seed_resolved{"seed", {seed.address}, {}});
  const auto has_requested = [&] {
    const auto join_requests = tested.datagrams_with<view_compare>();
    return std::any_of(join_requests.begin(), join_requests.end(),
                       [&](const auto& each) { return each.to == seed.address; });
  };
  REQUIRE(tested.run_until(has_requested, 20s));
  packet reply = packet_of(tested, seed);
  reply.body = view_summary{};
  reply.updates = {update_of(seed), update_of(other)};
  tested.handle(packet_received{seed.address, reply});
  CHECK(tested.count(event_kind::joined, "seed") == 1);
  CHECK(tested.count(event_kind::joined, "other") == 1);
}
