// SWIM (Das, Gupta, Motivala, DSN 2002), sentence by sentence. Test names mark where we differ.
#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/papers.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("SWIM 3.1: in each protocol period a member pings one other member", "[swim][paper]") {
  fixture tested(9, only_swim());
  tested.next_ping();
  tested.datagrams.clear();
  tested.run_for(100s);
  CHECK(tested.datagrams.size() == 100);
  CHECK(tested.datagrams_with<ping>().size() ==
        100);  // All peers ack, so there are no ping requests.
}

TEST_CASE("SWIM 3.1: a member responds to a ping with an ack", "[swim][paper]") {
  fixture tested(3, only_swim());
  tested.ping_machine(2, 77);
  REQUIRE(tested.datagrams_with<ack>().size() == 1);
  CHECK(tested.peer_at(tested.datagrams.back().to) == 2);
  CHECK(std::get<ack>(tested.datagrams.back().content.body).sequence == 77);
}

TEST_CASE("SWIM 3.1: without an ack in time, k random members receive a ping request",
          "[swim][paper]") {
  fixture tested(9, only_swim());
  std::set<std::size_t> chosen;
  for (int round = 0; round < 30; ++round) {
    tested.make_all_unresponsive();
    tested.datagrams.clear();
    const fixture::sent direct = tested.next_ping();
    tested.run_to(direct.at + 499ms);
    CHECK(tested.datagrams_with<ping_request>().empty());
    tested.run_to(direct.at + 500ms);
    const auto requests = tested.datagrams_with<ping_request>();
    REQUIRE(requests.size() == 3);
    std::set<std::size_t> indirect_probers;
    for (const auto& request : requests) {
      const auto& body = std::get<ping_request>(request.content.body);
      CHECK(body.target == tested.name(tested.peer_at(direct.to)));
      CHECK(body.target_address == direct.to);
      CHECK(request.to != direct.to);
      indirect_probers.insert(tested.peer_at(request.to));
    }
    CHECK(indirect_probers.size() == 3);
    chosen.insert(indirect_probers.begin(), indirect_probers.end());
    tested.unresponsive.clear();
    const std::size_t indirect_prober = tested.peer_at(requests.front().to);
    tested.receive(
        indirect_prober,
        tested.packet_with(indirect_prober,
                           ack{std::get<ping_request>(requests.front().content.body).sequence}));
  }
  CHECK(chosen.size() == 9);
}

TEST_CASE("SWIM 3.1: an indirect prober pings the target and forwards its ack", "[swim][paper]") {
  fixture tested(4, only_swim());
  tested.unresponsive.insert(3);
  tested.receive(1, tested.packet_with(1, ping_request{55, "m3", tested.record_of(3)->epoch,
                                                       tested.record_of(3)->address, 400}));
  REQUIRE(tested.datagrams_with<ping>().size() == 1);
  const auto relayed_ping = std::get<ping>(tested.datagrams.back().content.body);
  CHECK(tested.datagrams.back().to == tested.record_of(3)->address);
  CHECK(relayed_ping.target == "m3");
  tested.datagrams.clear();
  tested.run_for(10ms);
  CHECK(tested.datagrams_with<ack>().empty());
  tested.receive(3, tested.packet_with(3, ack{relayed_ping.sequence}));
  REQUIRE(tested.datagrams_with<ack>().size() == 1);
  CHECK(tested.datagrams.back().to == tested.record_of(1)->address);
  CHECK(std::get<ack>(tested.datagrams.back().content.body).sequence == 55);
  // A duplicate ack is not forwarded.
  tested.receive(3, tested.packet_with(3, ack{relayed_ping.sequence}));
  CHECK(tested.datagrams_with<ack>().size() == 1);
}

TEST_CASE("SWIM 3.1: without any ack by the end of the period the probe has failed",
          "[swim][paper]") {
  fixture tested(9, with_short_timeout(only_swim()));
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  const std::size_t target = tested.peer_at(direct.to);
  tested.run_to(direct.at + 999ms);
  CHECK(tested.state(target) == member_state::alive);
  tested.run_to(direct.at + 1s);
  CHECK(tested.machine.stats().probes_failed == 1);
  CHECK(tested.count(event_kind::suspected) == 1);
}

TEST_CASE("SWIM 3.1: an ack through any indirect prober is as good as a direct one",
          "[swim][paper]") {
  fixture tested(9, only_swim());
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  tested.run_to(direct.at + 990ms);
  const auto request = tested.datagrams_with<ping_request>().back();
  tested.receive(tested.peer_at(request.to),
                 tested.packet_with(tested.peer_at(request.to),
                                    ack{std::get<ping_request>(request.content.body).sequence}));
  tested.run_to(direct.at + 1500ms);
  CHECK(tested.state(tested.peer_at(direct.to)) == member_state::alive);
}

TEST_CASE("SWIM 3.1: an ack with the sequence number of another period is ignored",
          "[swim][paper]") {
  fixture tested(1, with_short_timeout(only_swim()));
  tested.make_all_unresponsive();
  const auto first = std::get<ping>(tested.next_ping().content.body);
  tested.receive(1, tested.packet_with(1, ack{first.sequence - 1}));
  tested.receive(1, tested.packet_with(1, ack{first.sequence + 1'000}));
  CHECK(tested.machine.stats().dropped_unknown_sequence == 2);
  tested.run_for(1s);
  CHECK(tested.state(1) == member_state::suspect);
}

TEST_CASE("SWIM 4.1: updates are piggybacked on pings, ping requests and acks", "[swim][paper]") {
  fixture tested(8, only_swim());
  tested.make_all_unresponsive();
  tested.receive(1, tested.alive(20, 1));
  tested.ping_machine(2, 1);
  const fixture::sent direct = tested.next_ping();
  tested.run_to(direct.at + 500ms);
  CHECK(fixture::mentions(tested.datagrams_with<ack>().front().content, "m20",
                          update_kind::alive) == 1);
  CHECK(fixture::mentions(direct.content, "m20", update_kind::alive) == 1);
  CHECK(fixture::mentions(tested.datagrams_with<ping_request>().front().content, "m20",
                          update_kind::alive) == 1);
  for (const auto& sent : tested.datagrams)
    CHECK_FALSE(std::holds_alternative<std::monostate>(sent.content.body));
}

TEST_CASE("SWIM 4.1: each update is piggybacked lambda log n times at most", "[swim][paper]") {
  const auto [others, times] =
      GENERATE(table<std::size_t, std::size_t>({{7, 4}, {8, 8}, {98, 12}}));
  fixture tested(others, only_swim());  // and "m20" or "m200" makes it others + 2
  tested.receive(1, tested.alive(200, 1));
  for (std::uint64_t i = 0; i < 50; ++i)
    tested.ping_machine(2, i + 1);
  CHECK(tested.mentions(200, update_kind::alive) == times);
  CHECK(tested.machine.queued_updates() == 0);
}

TEST_CASE("SWIM 4.1: of two updates the one sent less often goes first", "[swim][paper]") {
  config small = only_swim();
  small.datagram_budget = 200;  // room for the ack and two updates
  fixture tested(8, small);
  for (std::size_t peer = 20; peer < 30; ++peer)
    tested.receive(1, tested.alive(peer, 1));
  std::map<std::string, int> sent;
  for (std::uint64_t i = 0; i < 10; ++i) {
    tested.ping_machine(2, i + 1);
    REQUIRE_FALSE(tested.datagrams.back().content.updates.empty());
    for (const update& u : tested.datagrams.back().content.updates)
      ++sent[std::string(u.member_name())];
    if (sent.size() < 10) {
      for (const auto& [name, times] : sent)
        CHECK(times == 1);
    }
  }
  CHECK(sent.size() == 10);
}

TEST_CASE(
    "SWIM 4.2: a failed probe causes a suspicion, not a failure, and the suspicion is gossiped",
    "[swim][paper]") {
  fixture tested(9, with_short_timeout(only_swim()));
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  const std::size_t target = tested.peer_at(direct.to);
  tested.run_to(direct.at + 999ms);
  CHECK(tested.state(target) == member_state::alive);
  tested.run_to(direct.at + 1s);
  CHECK(tested.state(target) == member_state::suspect);
  CHECK(tested.count(event_kind::suspected, tested.name(target)) == 1);
  tested.datagrams.clear();
  tested.ping_machine(target == 1 ? 2 : 1, 1);
  REQUIRE(tested.mentions(target, update_kind::suspect) == 1);
  CHECK(tested.datagrams_with<ack>().back().content.updates.front().accuser == "m0");
}

TEST_CASE("SWIM 4.2: a suspicion that arrives by gossip is applied and gossiped further",
          "[swim][paper]") {
  fixture tested(9, only_swim());
  tested.receive(1, tested.suspect(9, 1));
  CHECK(tested.state(9) == member_state::suspect);
  tested.datagrams.clear();
  tested.ping_machine(2, 1);
  REQUIRE(tested.mentions(9, update_kind::suspect) == 1);
  CHECK(tested.datagrams_with<ack>().back().content.updates.front().accuser == "m1");
}

TEST_CASE("SWIM 4.2: a suspected member is still probed", "[swim][paper]") {
  fixture tested(9, piggyback_only());
  tested.receive(1, tested.suspect(9, 1));
  tested.datagrams.clear();
  tested.run_for(18s);  // One round, on every second turn; the suspicion lasts 30 s.
  REQUIRE(tested.state(9) == member_state::suspect);
  const auto pings = tested.datagrams_with<ping>();
  CHECK(std::count_if(pings.begin(), pings.end(),
                      [&](const auto& p) { return tested.peer_at(p.to) == 9; }) >= 1);
}

TEST_CASE("SWIM 4.2: a suspicion that times out becomes a failure, which is gossiped",
          "[swim][paper]") {
  fixture tested(9, only_swim());  // ten members: 5 * log10(10) * 1 s
  tested.receive(1, tested.suspect(9, 1));
  tested.receive(2, tested.suspect(9, 2));  // Unlike in the paper, one accuser is not enough.
  const auto start = tested.now();
  run_suspicion_to(tested, 9, start + 4999ms);
  tested.receive(2, tested.suspect(9, 2));  // And two accusers must persist.
  CHECK(tested.state(9) == member_state::suspect);
  tested.run_to(start + 5s);
  CHECK(tested.state(9) == member_state::failed);
  tested.datagrams.clear();
  tested.ping_machine(2, 1);
  CHECK(tested.mentions(9, update_kind::failed) == 1);
}

TEST_CASE(
    "SWIM 4.2: only a member itself increases its incarnation, on learning that it is suspected",
    "[swim][paper]") {
  fixture tested(9, only_swim());
  CHECK(tested.machine.self()->incarnation == 1);
  tested.receive(1, tested.suspect(0, 1, 1));
  CHECK(tested.machine.self()->incarnation == 2);
  tested.ping_machine(2, 1);
  REQUIRE(tested.mentions(0, update_kind::alive) == 1);
  CHECK(tested.datagrams_with<ack>().back().content.updates.front().record->incarnation == 2);
  // It never increases the incarnation of another member.
  tested.receive(1, tested.suspect(9, 1));
  view_entry entry;
  REQUIRE(tested.machine.find_member("m9", entry));
  CHECK(entry.record->incarnation == 1);
}

TEST_CASE("SWIM 4.2: a suspicion of an old incarnation needs no refutation", "[swim][paper]") {
  fixture tested(9, only_swim());
  tested.receive(1, tested.suspect(0, 1, 1));
  for (std::size_t by = 1; by < 9; ++by)
    tested.receive(by, tested.suspect(0, by, 1));
  CHECK(tested.machine.self()->incarnation == 2);
  CHECK(tested.machine.stats().dropped_beyond_window == 0);
  tested.receive(1, tested.suspect(0, 1, 2));
  CHECK(tested.machine.self()->incarnation == 3);
}

TEST_CASE("SWIM 4.2: alive overrides suspect only if it has a higher incarnation",
          "[swim][paper]") {
  fixture tested(9, only_swim());
  tested.receive(1, tested.suspect(9, 1, 4));
  tested.receive(1, tested.alive(9, 4));
  CHECK(tested.state(9) == member_state::suspect);
  tested.receive(1, tested.alive(9, 5));
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.count(event_kind::recovered, "m9") == 1);
  tested.receive(1, tested.suspect(9, 1, 4));
  CHECK(tested.state(9) == member_state::alive);
  tested.receive(1, tested.suspect(9, 1, 5));
  CHECK(tested.state(9) == member_state::suspect);
}

TEST_CASE("SWIM 4.2 (we differ): only a refutation clears a suspicion, and an ack does not",
          "[swim][paper]") {
  // The paper lets a member that gets an ack spread "alive"; with incarnations only the suspect
  // can.
  fixture tested(9, piggyback_only());
  tested.receive(1, tested.suspect(9, 1));
  tested.run_for(20s);
  CHECK(tested.state(9) == member_state::suspect);
  tested.receive(9, tested.alive(9, 2));
  CHECK(tested.state(9) == member_state::alive);
}

TEST_CASE("SWIM 4.2 (we differ): an alive update with a higher incarnation overrides a failure",
          "[swim][paper]") {
  // In the paper a failure is final. Ours must heal after partitions.
  fixture tested(9, only_swim());
  tested.fail(9, 1, 4);
  tested.receive(1, tested.alive(9, 4));
  tested.receive(1, tested.suspect(9, 1, 4));
  CHECK(tested.state(9) == member_state::failed);
  tested.receive(1, tested.alive(9, 5));
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.count(event_kind::joined, "m9") == 1);
}

TEST_CASE(
    "SWIM 4.3 (we differ): probes alternate between one fixed peer and a shuffled round robin of "
    "all peers",
    "[swim][paper]") {
  fixture tested(9, only_swim());
  std::vector<std::size_t> turns[2];
  for (int i = 0; i < 2 * 5 * 9; ++i)
    turns[i % 2].push_back(tested.peer_at(tested.next_ping().to));
  if (turns[0][0] != turns[0][1]) turns[0].swap(turns[1]);
  CHECK(std::set(turns[0].begin(), turns[0].end()).size() == 1);
  std::set<std::vector<std::size_t>> orders;
  for (auto round = turns[1].begin(); round != turns[1].end(); round += 9) {
    CHECK(std::set(round, round + 9).size() == 9);
    orders.emplace(round, round + 9);
  }
  CHECK(orders.size() == 5);
}

TEST_CASE("SWIM 4.3: each member notices a crash within 2n - 1 turns of its round robin",
          "[swim][paper]") {
  const auto seed = GENERATE(range(1u, 21u));
  fixture tested(9, only_swim(), seed);
  tested.run_for(std::chrono::seconds(10 + seed));
  tested.unresponsive.insert(4);
  CHECK(tested.run_until([&] { return tested.state(4) == member_state::suspect; }, 2 * 17s + 1s));
}
