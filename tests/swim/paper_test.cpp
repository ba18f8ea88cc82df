// SWIM (Das, Gupta, Motivala, DSN 2002), sentence by sentence. Where we differ, the case says so.
#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "support/catch.hpp"
#include "swim/support/papers.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("SWIM 3.1: in each protocol period a member pings one other member", "[swim][paper]") {
  fixture s(9, only_swim());
  s.next_ping();
  s.datagrams.clear();
  s.run_for(100s);
  CHECK(s.datagrams.size() == 100);
  CHECK(s.with<ping>().size() == 100);  // and as all answer, nobody is asked to help
}

TEST_CASE("SWIM 3.1: a member that is pinged answers with an ack", "[swim][paper]") {
  fixture s(3, only_swim());
  s.ping_machine(2, 77);
  REQUIRE(s.with<ack>().size() == 1);
  CHECK(s.actor_at(s.datagrams.back().to) == 2);
  CHECK(std::get<ack>(s.datagrams.back().content.body).sequence == 77);
}

TEST_CASE("SWIM 3.1: without an ack in time, k others chosen at random are asked to ping",
          "[swim][paper]") {
  fixture s(9, only_swim());
  std::set<std::size_t> chosen;
  for (int round = 0; round < 30; ++round) {
    s.silence();
    s.datagrams.clear();
    const fixture::sent direct = s.next_ping();
    s.run_to(direct.at + 499ms);
    CHECK(s.with<ping_request>().empty());
    s.run_to(direct.at + 500ms);
    const auto requests = s.with<ping_request>();
    REQUIRE(requests.size() == 3);
    std::set<std::size_t> helpers;
    for (const auto& request : requests) {
      const auto& body = std::get<ping_request>(request.content.body);
      CHECK(body.target == s.name(s.actor_at(direct.to)));
      CHECK(body.target_address == direct.to);
      CHECK(request.to != direct.to);
      helpers.insert(s.actor_at(request.to));
    }
    CHECK(helpers.size() == 3);
    chosen.insert(helpers.begin(), helpers.end());
    s.silent.clear();
    const std::size_t helper = s.actor_at(requests.front().to);
    s.hear(helper,
           s.saying(helper, ack{std::get<ping_request>(requests.front().content.body).sequence}));
  }
  CHECK(chosen.size() == 9);
}

TEST_CASE("SWIM 3.1: a helper pings the target and passes its ack on", "[swim][paper]") {
  fixture s(4, only_swim());
  s.silent.insert(3);
  s.hear(1, s.saying(1, ping_request{55, "m3", s.part(3)->epoch, s.part(3)->address, 400}));
  REQUIRE(s.with<ping>().size() == 1);
  const auto asked = std::get<ping>(s.datagrams.back().content.body);
  CHECK(s.datagrams.back().to == s.part(3)->address);
  CHECK(asked.target == "m3");
  s.datagrams.clear();
  s.run_for(10ms);
  CHECK(s.with<ack>().empty());
  s.hear(3, s.saying(3, ack{asked.sequence}));
  REQUIRE(s.with<ack>().size() == 1);
  CHECK(s.datagrams.back().to == s.part(1)->address);
  CHECK(std::get<ack>(s.datagrams.back().content.body).sequence == 55);
  s.hear(3, s.saying(3, ack{asked.sequence}));  // a duplicate isn't passed on again
  CHECK(s.with<ack>().size() == 1);
}

TEST_CASE("SWIM 3.1: without any ack by the end of the period the probe has failed",
          "[swim][paper]") {
  fixture s(9, only_swim());
  s.silence();
  const fixture::sent direct = s.next_ping();
  const std::size_t target = s.actor_at(direct.to);
  s.run_to(direct.at + 999ms);
  CHECK(s.state(target) == member_state::alive);
  s.run_to(direct.at + 1s);
  CHECK(s.machine.stats().probes_failed == 1);
  CHECK(s.count(event_kind::suspected) == 1);
}

TEST_CASE("SWIM 3.1: an ack through any helper is as good as a direct one", "[swim][paper]") {
  fixture s(9, only_swim());
  s.silence();
  const fixture::sent direct = s.next_ping();
  s.run_to(direct.at + 990ms);
  const auto request = s.with<ping_request>().back();
  s.hear(
      s.actor_at(request.to),
      s.saying(s.actor_at(request.to), ack{std::get<ping_request>(request.content.body).sequence}));
  s.run_to(direct.at + 1500ms);
  CHECK(s.state(s.actor_at(direct.to)) == member_state::alive);
}

TEST_CASE("SWIM 3.1: sequence numbers tell periods apart; an ack of another one counts nothing",
          "[swim][paper]") {
  fixture s(1, only_swim());
  s.silence();
  const auto first = std::get<ping>(s.next_ping().content.body);
  s.hear(1, s.saying(1, ack{first.sequence - 1}));
  s.hear(1, s.saying(1, ack{first.sequence + 1'000}));
  CHECK(s.machine.stats().dropped_unknown_sequence == 2);
  s.run_for(1s);
  CHECK(s.state(1) == member_state::suspect);
}

TEST_CASE("SWIM 4.1: updates are piggybacked on pings, ping requests and acks", "[swim][paper]") {
  fixture s(8, only_swim());
  s.silence();
  s.hear(1, s.alive(20, 1));
  s.ping_machine(2, 1);
  const fixture::sent direct = s.next_ping();
  s.run_to(direct.at + 500ms);
  CHECK(fixture::mentions(s.with<ack>().front().content, "m20", update_kind::alive) == 1);
  CHECK(fixture::mentions(direct.content, "m20", update_kind::alive) == 1);
  CHECK(fixture::mentions(s.with<ping_request>().front().content, "m20", update_kind::alive) == 1);
  for (const auto& sent : s.datagrams)
    CHECK_FALSE(std::holds_alternative<std::monostate>(sent.content.body));
}

TEST_CASE("SWIM 4.1: each update is piggybacked lambda log n times at most", "[swim][paper]") {
  const auto [others, times] =
      GENERATE(table<std::size_t, std::size_t>({{7, 4}, {8, 8}, {98, 12}}));
  fixture s(others, only_swim());  // and "m20" or "m200" makes it others + 2
  s.hear(1, s.alive(200, 1));
  for (std::uint64_t i = 0; i < 50; ++i)
    s.ping_machine(2, i + 1);
  CHECK(s.mentions(200, update_kind::alive) == times);
  CHECK(s.machine.queued_updates() == 0);
}

TEST_CASE("SWIM 4.1: of two updates the one sent less often goes first", "[swim][paper]") {
  config small = only_swim();
  small.datagram_budget = 200;  // room for the ack and two updates
  fixture s(8, small);
  for (std::size_t actor = 20; actor < 30; ++actor)
    s.hear(1, s.alive(actor, 1));
  std::map<std::string, int> sent;
  for (std::uint64_t i = 0; i < 10; ++i) {
    s.ping_machine(2, i + 1);
    REQUIRE_FALSE(s.datagrams.back().content.updates.empty());
    for (const update& u : s.datagrams.back().content.updates)
      ++sent[std::string(u.subject_name())];
    if (sent.size() < 10) {
      for (const auto& [name, times] : sent)
        CHECK(times == 1);
    }
  }
  CHECK(sent.size() == 10);
}

TEST_CASE("SWIM 4.2: a failed probe makes a suspicion, not a failure, and it is spread",
          "[swim][paper]") {
  fixture s(9, only_swim());
  s.silence();
  const fixture::sent direct = s.next_ping();
  const std::size_t target = s.actor_at(direct.to);
  s.run_to(direct.at + 999ms);
  CHECK(s.state(target) == member_state::alive);
  s.run_to(direct.at + 1s);
  CHECK(s.state(target) == member_state::suspect);
  CHECK(s.count(event_kind::suspected, s.name(target)) == 1);
  s.datagrams.clear();
  s.ping_machine(target == 1 ? 2 : 1, 1);
  REQUIRE(s.mentions(target, update_kind::suspect) == 1);
  CHECK(s.with<ack>().back().content.updates.front().accuser == "m0");
}

TEST_CASE("SWIM 4.2: one that is suspected elsewhere is suspected here, and passed on",
          "[swim][paper]") {
  fixture s(9, only_swim());
  s.hear(1, s.suspect(9, 1));
  CHECK(s.state(9) == member_state::suspect);
  s.datagrams.clear();
  s.ping_machine(2, 1);
  REQUIRE(s.mentions(9, update_kind::suspect) == 1);
  CHECK(s.with<ack>().back().content.updates.front().accuser == "m1");
}

TEST_CASE("SWIM 4.2: a suspected member is treated as a present one where probes are concerned",
          "[swim][paper]") {
  fixture s(9, piggyback_only());
  s.hear(1, s.suspect(9, 1));
  s.datagrams.clear();
  s.run_for(18s);  // One round, on every second turn; the suspicion lasts 30 s.
  REQUIRE(s.state(9) == member_state::suspect);
  const auto pings = s.with<ping>();
  CHECK(std::count_if(pings.begin(), pings.end(),
                      [&](const auto& p) { return s.actor_at(p.to) == 9; }) >= 1);
}

TEST_CASE("SWIM 4.2: a suspicion that lasts for its timeout becomes a failure, which is spread",
          "[swim][paper]") {
  fixture s(9, only_swim());  // ten members: 5 * log10(10) * 1 s
  s.hear(1, s.suspect(9, 1));
  const auto start = s.now();
  run_suspicion_to(s, 9, start + 4999ms);
  CHECK(s.state(9) == member_state::suspect);
  s.run_to(start + 5s);
  CHECK(s.state(9) == member_state::failed);
  s.datagrams.clear();
  s.ping_machine(2, 1);
  CHECK(s.mentions(9, update_kind::failed) == 1);
}

TEST_CASE("SWIM 4.2: only a member itself raises its incarnation, when it hears itself suspected",
          "[swim][paper]") {
  fixture s(9, only_swim());
  CHECK(s.machine.self()->incarnation == 1);
  s.hear(1, s.suspect(0, 1, 1));
  CHECK(s.machine.self()->incarnation == 2);
  s.ping_machine(2, 1);
  REQUIRE(s.mentions(0, update_kind::alive) == 1);
  CHECK(s.with<ack>().back().content.updates.front().subject->incarnation == 2);
  // About others it only repeats what they say.
  s.hear(1, s.suspect(9, 1));
  view_row row;
  REQUIRE(s.machine.find_member("m9", row));
  CHECK(row.subject->incarnation == 1);
}

TEST_CASE("SWIM 4.2: a suspicion of an incarnation that is past raises nothing", "[swim][paper]") {
  fixture s(9, only_swim());
  s.hear(1, s.suspect(0, 1, 1));
  for (std::size_t by = 1; by < 9; ++by)
    s.hear(by, s.suspect(0, by, 1));
  CHECK(s.machine.self()->incarnation == 2);
  CHECK(s.machine.stats().dropped_beyond_window == 0);
  s.hear(1, s.suspect(0, 1, 2));
  CHECK(s.machine.self()->incarnation == 3);
}

TEST_CASE("SWIM 4.2: alive overrides suspect of lower incarnations, never of its own",
          "[swim][paper]") {
  fixture s(9, only_swim());
  s.hear(1, s.suspect(9, 1, 4));
  s.hear(1, s.alive(9, 4));
  CHECK(s.state(9) == member_state::suspect);
  s.hear(1, s.alive(9, 5));
  CHECK(s.state(9) == member_state::alive);
  CHECK(s.count(event_kind::recovered, "m9") == 1);
  s.hear(1, s.suspect(9, 1, 4));
  CHECK(s.state(9) == member_state::alive);
  s.hear(1, s.suspect(9, 1, 5));
  CHECK(s.state(9) == member_state::suspect);
}

TEST_CASE("SWIM 4.2, otherwise: an ack alone doesn't lift a suspicion, a refutation does",
          "[swim][paper]") {
  // The paper lets a member that gets an ack spread "alive"; with incarnations only the
  // subject can.
  fixture s(9, piggyback_only());
  s.hear(1, s.suspect(9, 1));
  s.run_for(20s);
  CHECK(s.state(9) == member_state::suspect);
  s.hear(9, s.alive(9, 2));
  CHECK(s.state(9) == member_state::alive);
}

TEST_CASE("SWIM 4.2, otherwise: a failure overrides its own incarnation, not every one",
          "[swim][paper]") {
  // In the paper a failure is final. Ours must heal after partitions.
  fixture s(9, only_swim());
  s.hear(1, s.failed(9, 1, 3, 4));
  s.hear(1, s.alive(9, 4));
  s.hear(1, s.suspect(9, 1, 4));
  CHECK(s.state(9) == member_state::failed);
  s.hear(1, s.alive(9, 5));
  CHECK(s.state(9) == member_state::alive);
  CHECK(s.count(event_kind::joined, "m9") == 1);
}

TEST_CASE(
    "SWIM 4.3, otherwise: a shuffled round robin has every second turn, the successor the rest",
    "[swim][paper]") {
  fixture s(9, only_swim());
  std::vector<std::size_t> turns[2];
  for (int i = 0; i < 2 * 5 * 9; ++i)
    turns[i % 2].push_back(s.actor_at(s.next_ping().to));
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
  fixture s(9, only_swim(), seed);
  s.run_for(std::chrono::seconds(10 + seed));
  s.silent.insert(4);
  CHECK(s.run_until([&] { return s.state(4) == member_state::suspect; }, 2 * 17s + 1s));
}
