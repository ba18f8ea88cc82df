// What every member observes when a peer joins, fails, refutes, leaves or restarts.
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("members that join through one seed each report one joined event for every peer") {
  const auto size = GENERATE(std::size_t{2}, std::size_t{3}, std::size_t{10}, std::size_t{30});
  test_cluster cluster(size);
  for (std::size_t i = 1; i < size; ++i)
    cluster.join(i, 0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(size) && cluster.same_view(); }, 2s));
  for (std::size_t i = 0; i < size; ++i) {
    CHECK(cluster.count(i, event_kind::joined, "") == size - 1);
    CHECK(cluster.count(i, event_kind::suspected, "") == 0);
  }
  CHECK(cluster.at(1).completions.size() == 1);
  CHECK_FALSE(cluster.at(1).completions.front().error);
}

TEST_CASE("an idle cluster produces no events and no gossip") {
  test_cluster cluster(10);
  cluster.form();
  for (std::size_t i = 0; i < 10; ++i)
    cluster.at(i).events.clear();
  cluster.run_for(120s);
  for (std::size_t i = 0; i < 10; ++i) {
    CHECK(cluster.at(i).events.empty());
    CHECK(cluster.machine(i).local_health() == 0);
    CHECK(cluster.machine(i).queued_updates() == 0);
  }
}

TEST_CASE("every member declares a crashed process failed exactly once") {
  const auto size = GENERATE(std::size_t{2}, std::size_t{3}, std::size_t{5}, std::size_t{20});
  const bool is_host_up = GENERATE(true, false);
  test_cluster cluster(size);
  cluster.form();
  if (is_host_up)
    cluster.crash(size - 1);
  else
    cluster.power_off(size - 1);
  const std::string gone = cluster.at(size - 1).name;
  REQUIRE(cluster.run_until([&] { return cluster.everywhere(gone, member_state::failed); }, 15s));
  cluster.run_for(20s);
  for (std::size_t i = 0; i + 1 < size; ++i) {
    CHECK(cluster.count(i, event_kind::failed, gone) == 1);
    CHECK(cluster.count(i, event_kind::left, gone) == 0);
    CHECK(cluster.count(i, event_kind::failed, "") == 1);
    CHECK(cluster.machine(i).local_health() == 0);
  }
}

TEST_CASE("a crash is detected sooner if the port is closed than if the host is unreachable") {
  base::duration times[2];
  for (const bool is_host_up : {false, true}) {
    test_cluster cluster(10, {}, 7);
    cluster.form();
    const auto start = cluster.now();
    if (is_host_up)
      cluster.crash(9);
    else
      cluster.power_off(9);
    REQUIRE(
        cluster.run_until([&] { return cluster.everywhere("m10", member_state::failed); }, 15s));
    times[is_host_up] = cluster.now() - start;
  }
  CHECK(times[true] < times[false]);
}

TEST_CASE("a leave is acknowledged, seen as left everywhere, and never as failed") {
  const auto size = GENERATE(std::size_t{2}, std::size_t{3}, std::size_t{5}, std::size_t{20});
  test_cluster cluster(size);
  cluster.form();
  cluster.at(size - 1).completions.clear();
  cluster.leave(size - 1);
  REQUIRE(cluster.run_until([&] { return !cluster.at(size - 1).completions.empty(); }, 1s));
  CHECK_FALSE(cluster.at(size - 1).completions.back().error);
  CHECK(cluster.at(size - 1).completions.back().count == std::min<std::size_t>(3, size - 1));
  cluster.crash(size - 1);
  const std::string gone = cluster.at(size - 1).name;
  REQUIRE(cluster.run_until([&] { return cluster.everywhere(gone, member_state::left); }, 1s));
  cluster.run_for(30s);
  for (std::size_t i = 0; i + 1 < size; ++i) {
    CHECK(cluster.count(i, event_kind::left, gone) == 1);
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
  }
}

TEST_CASE("a member without peers leaves immediately") {
  test_cluster cluster(1);
  cluster.leave(0);
  REQUIRE(cluster.at(0).completions.size() == 1);
  CHECK_FALSE(cluster.at(0).completions.front().error);
}

TEST_CASE("a process that has left cannot join again") {
  test_cluster cluster(4);
  cluster.form();
  cluster.leave(3);
  cluster.run_for(GENERATE(0s, 1s));
  cluster.join(3, 0);
  CHECK(cluster.at(3).completions.back().error == errc::stopped);
  cluster.run_for(30s);
  CHECK(cluster.everywhere("m4", member_state::left));
}

TEST_CASE("a running member refutes a suspicion and is alive again") {
  test_cluster cluster(6);
  cluster.form();
  packet forged_item;
  forged_item.from.name = "m2";
  forged_item.from.epoch = cluster.machine(1).self()->epoch;
  update item;
  item.kind = update_kind::suspect;
  item.name = "m3";
  item.epoch = cluster.machine(2).self()->epoch;
  item.incarnation = cluster.machine(2).self()->incarnation;
  item.accuser = "m2";
  item.accuser_epoch = forged_item.from.epoch;
  forged_item.updates.push_back(item);
  cluster.inject(0, cluster.at(1).address, forged_item);
  REQUIRE(cluster.state(0, "m3") == member_state::suspect);
  REQUIRE(cluster.run_until(
      [&] { return cluster.everywhere("m3", member_state::alive) && cluster.same_view(); }, 1s));
  cluster.run_for(20s);
  CHECK(cluster.count(0, event_kind::suspected, "m3") == 1);
  CHECK(cluster.count(0, event_kind::recovered, "m3") == 1);
  for (std::size_t i = 0; i < 6; ++i)
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
  CHECK(cluster.machine(2).self()->incarnation == item.incarnation + 1);
}

TEST_CASE("a restart causes one event on every member, at the same address or a new one") {
  const bool moved = GENERATE(false, true);
  const bool noticed = GENERATE(false, true);
  const bool joins = GENERATE(true, false);
  if (moved && !joins) return;  // No peer could know the new address.
  test_cluster cluster(6);
  cluster.form();
  const auto before = cluster.machine(5).self()->epoch;
  cluster.crash(5);
  if (noticed) {
    REQUIRE(cluster.run_until([&] { return cluster.everywhere("m6", member_state::failed); }, 10s));
  }
  for (std::size_t i = 0; i < 5; ++i)
    cluster.at(i).events.clear();
  cluster.restart(5, moved ? "10.0.9.9:7946" : "");
  if (joins) cluster.join(5, 0);
  const auto accepted = [&] {
    for (std::size_t i = 0; i < 5; ++i) {
      view_entry entry;
      if (!cluster.machine(i).find_member("m6", entry) || entry.record->epoch <= before ||
          entry.state != member_state::alive) {
        return false;
      }
    }
    return cluster.same_view();
  };
  CAPTURE(moved, noticed, joins);
  REQUIRE(cluster.run_until(accepted, joins ? 2s : 15s));
  cluster.run_for(10s);
  for (std::size_t i = 0; i < 5; ++i) {
    CHECK(cluster.count(i, noticed ? event_kind::joined : event_kind::updated, "m6") == 1);
    CHECK(cluster.count(i, event_kind::failed, "") == 0);
    CHECK(cluster.count(i, event_kind::left, "") == 0);
  }
  CHECK(cluster.machine(5).self()->epoch > before);
}

TEST_CASE("members that all restart simultaneously form one cluster again") {
  test_cluster cluster(12);
  cluster.form();
  for (std::size_t i = 0; i < 12; ++i)
    cluster.crash(i);
  cluster.run_for(100ms);
  for (std::size_t i = 0; i < 12; ++i)
    cluster.restart(i);
  for (std::size_t i = 0; i < 12; ++i)
    cluster.join(i, (i + 5) % 12);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(12) && cluster.same_view(); }, 3s));
}

TEST_CASE("a change to the local record causes one updated event on every peer") {
  test_cluster cluster(8);
  cluster.form();
  effects out;
  update_command change{command_id{99}, weight{}, std::nullopt, std::string("v2"), std::nullopt};
  cluster.machine(2).handle(cluster.now(), change, out);
  cluster.run_for(2s);
  for (std::size_t i = 0; i < 8; ++i) {
    view_entry entry;
    REQUIRE(cluster.machine(i).find_member("m3", entry));
    CHECK(entry.record->metadata() == "v2");
    if (i != 2) CHECK(cluster.count(i, event_kind::updated, "m3") == 1);
  }
}

TEST_CASE("a leaving member does not flood a peer whose port is closed") {
  test_cluster cluster(3);
  cluster.form();
  cluster.crash(2);
  cluster.cut(0, 1);
  cluster.cut(1, 0);
  std::size_t sent = 0;
  cluster.filter = [&](std::size_t from, std::size_t to, const packet&) {
    sent += from == 0 && to == 2;
    return true;
  };
  cluster.leave(0);
  cluster.run_for(5s);
  CHECK(cluster.at(0).completions.back().error == errc::timed_out);
  CHECK(sent > 0);
  CHECK(sent < 400);  // two notices each 50 ms at the most
}

TEST_CASE(
    "the ring checksum in a peer's packet is ignored if the packet reports a member count of 0",
    "[swim]") {
  fixture tested(3);
  tested.run_for(10s);
  const auto differing = [&] {
    const auto peers = tested.machine.peers();
    return std::count_if(peers.begin(), peers.end(), [](const peer_observation& each) {
      return each.agreement == peer_agreement::differs;
    });
  };
  REQUIRE(differing() == 0);
  packet other = tested.packet_with(1, ack{1});
  other.from.ring_fingerprint ^= 1;
  other.from.known_members = 0;
  tested.receive(1, other);
  CHECK(differing() == 0);
  other.from.known_members = 4;
  tested.receive(1, other);
  CHECK(differing() == 1);
  other.from.known_members = 0;
  tested.receive(1, other);
  CHECK(differing() == 1);
}
