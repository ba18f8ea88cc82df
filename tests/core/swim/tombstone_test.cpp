// Tombstones and their expiry: a late update revives no member, and no tombstone circulates
// forever.
#include <algorithm>
#include <memory>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

config with_tombstones_of(std::chrono::milliseconds time) {
  config settings = paper_settings();
  settings.timing.tombstone_time = time;
  return settings;
}

view_delta delta_with(const fixture& tested, std::size_t peer, member_state state,
                      std::uint32_t age) {
  view_entry entry;
  entry.record = tested.record_of(peer);
  entry.incarnation = 1;
  entry.state = state;
  entry.age_seconds = age;
  view_delta delta;
  delta.entries.push_back(entry);
  return delta;
}

record_ptr outsider(const std::string& name, std::uint8_t host) {
  record_fields result;
  result.name = name;
  result.epoch = make_epoch(1, 77);
  result.incarnation = 1;
  result.address = endpoint::v4({10, 9, 0, host}, 7946);
  return make_record(result);
}

/// Unencrypted datagrams are trusted less; forgery_test.cpp covers those.
void receive_encrypted(fixture& tested, const packet& content) {
  tested.handle(packet_received{tested.record_of(1)->address, content, true});
}

void receive_encrypted(fixture& tested, const update& item) {
  packet content = tested.packet_from(1);
  content.updates.push_back(item);
  receive_encrypted(tested, content);
}

update alive_update(const record_ptr& process) {
  update item;
  item.record = process;
  item.incarnation = process->incarnation;
  return item;
}

}  // namespace

TEST_CASE("an expired tombstone is not relearned from peers that still have it",
          "[swim][tombstone]") {
  fixture tested(9, with_tombstones_of(20s));
  tested.receive(1, tested.left(9));
  tested.run_for(25s);
  REQUIRE(tested.machine.tombstones() == 0);
  receive_encrypted(tested, tested.packet_with(1, delta_with(tested, 9, member_state::left, 25)));
  CHECK(tested.machine.tombstones() == 0);
}

TEST_CASE("a tombstone learned from a peer expires at the same time as the peer's",
          "[swim][tombstone]") {
  fixture tested(9, with_tombstones_of(20s));
  tested.receive(1, tested.left(9));
  tested.run_for(25s);
  REQUIRE(tested.machine.tombstones() == 0);
  const auto learned_at = tested.now();
  receive_encrypted(tested, tested.packet_with(1, delta_with(tested, 9, member_state::failed, 15)));
  CHECK(tested.machine.tombstones() == 1);
  tested.run_to(learned_at + 4900ms);
  CHECK(tested.machine.tombstones() == 1);
  tested.run_to(learned_at + 6s);
  CHECK(tested.machine.tombstones() == 0);
}

TEST_CASE("view entries include the age of a tombstone", "[swim][tombstone]") {
  fixture tested(9, with_tombstones_of(60s));
  tested.receive(1, tested.left(9));
  tested.run_for(25s);
  view_delta want;
  want.wanted.push_back(hash_bytes("m9"));
  tested.datagrams.clear();
  tested.receive(1, tested.packet_with(1, want));
  const auto deltas = tested.datagrams_with<view_delta>();
  REQUIRE(deltas.size() == 1);
  const auto& entries = std::get<view_delta>(deltas.front().content.body).entries;
  REQUIRE(entries.size() == 1);
  CHECK(entries.front().state == member_state::left);
  CHECK(entries.front().age_seconds == 25);
}

TEST_CASE("after a tombstone has expired, an old update does not revive the member",
          "[swim][tombstone]") {
  config settings;
  settings.timing.tombstone_time = 10s;
  test_cluster cluster(4, settings);
  cluster.form();
  view_entry entry;
  REQUIRE(cluster.machine(0).find_member("m4", entry));
  cluster.power_off(3);
  cluster.run_for(60s);
  packet late;
  late.from.name = "m2";
  late.from.epoch = cluster.machine(1).self()->epoch;
  late.updates.push_back(alive_update(entry.record));
  REQUIRE_FALSE(cluster.machine(0).find_member("m4", entry));
  cluster.at(0).events.clear();
  cluster.inject(0, cluster.at(1).address, late);
  cluster.run_for(30s);
  CHECK(cluster.count(0, event_kind::joined, "m4") == 0);
  CHECK(cluster.machine(0).stats().dropped_unresponsive == 1);
}

TEST_CASE(
    "once tombstones may have expired, an unknown process is admitted only after it acks a ping",
    "[swim][tombstone]") {
  fixture tested(5, with_tombstones_of(10s));
  tested.run_for(11s);
  const record_ptr process = outsider("new", 1);
  tested.datagrams.clear();
  receive_encrypted(tested, alive_update(process));
  CHECK(tested.count(event_kind::joined, "new") == 0);
  const auto pings = tested.datagrams_with<ping>();
  const auto found = std::find_if(pings.begin(), pings.end(),
                                  [&](const auto& p) { return p.to == process->address; });
  REQUIRE(found != pings.end());
  const auto& sent_ping = std::get<ping>(found->content.body);
  CHECK(sent_ping.target == "new");
  CHECK(sent_ping.target_epoch == process->epoch);
  // This ack is from a member that received no ping request.
  tested.receive(2, tested.packet_with(2, ack{sent_ping.sequence}));
  CHECK(tested.count(event_kind::joined, "new") == 0);
  packet reply;
  reply.from.name = "new";
  reply.from.epoch = process->epoch;
  reply.body = ack{sent_ping.sequence};
  tested.handle(packet_received{process->address, reply});
  CHECK(tested.count(event_kind::joined, "new") == 1);
}

TEST_CASE("an unknown process that does not ack is pinged six times, and then dropped",
          "[swim][tombstone]") {
  fixture tested(5, with_tombstones_of(10s));
  tested.run_for(11s);
  const record_ptr process = outsider("new", 1);
  tested.datagrams.clear();
  receive_encrypted(tested, alive_update(process));
  tested.run_for(20s);
  const auto pings = tested.datagrams_with<ping>();
  const auto times = std::count_if(pings.begin(), pings.end(),
                                   [&](const auto& p) { return p.to == process->address; });
  CHECK(times == 6);
  CHECK(tested.machine.stats().dropped_unresponsive == 1);
}

TEST_CASE("before any tombstone can have expired, a gossiped process is admitted immediately",
          "[swim][tombstone]") {
  fixture tested(5, with_tombstones_of(10s));
  tested.run_for(9s);
  receive_encrypted(tested, alive_update(outsider("new", 1)));
  CHECK(tested.count(event_kind::joined, "new") == 1);
}

TEST_CASE("the number of candidates for admission is bounded", "[swim][tombstone]") {
  fixture tested(5, with_tombstones_of(10s));
  tested.run_for(11s);
  for (int i = 0; i < 1100; ++i)
    receive_encrypted(tested, alive_update(outsider("n" + std::to_string(i),
                                                    static_cast<std::uint8_t>(i % 250))));
  CHECK(tested.machine.stats().dropped_unresponsive == 1100 - 1024);
}

TEST_CASE(
    "joins, restarts and partition healing work in a cluster that is older than tombstone_time",
    "[swim][tombstone]") {
  config settings;
  settings.timing.tombstone_time = 10s;
  test_cluster cluster(5, settings);
  cluster.form();
  cluster.run_for(30s);
  const auto added = cluster.add("late");
  cluster.join(added, 0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(6) && cluster.same_view(); }, 5s));
  cluster.crash(2);
  cluster.run_for(30s);  // its tombstone is gone
  cluster.restart(2);
  cluster.join(2, 0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(6) && cluster.same_view(); }, 5s));
  for (std::size_t a = 0; a < 3; ++a) {
    for (std::size_t b = 3; b < 6; ++b) {
      cluster.cut(a, b);
      cluster.cut(b, a);
    }
  }
  cluster.run_for(120s);  // both halves have forgotten each other
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.all_see(6) && cluster.same_view(); }, 120s));
}
