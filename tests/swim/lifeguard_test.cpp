// Lifeguard (Dadgar, Phillips, Currey, 2017), sentence by sentence.
#include <algorithm>
#include <set>
#include <string>

#include "support/catch.hpp"
#include "swim/support/papers.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("Lifeguard IV-A: a helper that has no ack at 80 % of the timeout says so",
          "[swim][paper]") {
  fixture s(4, piggyback_only());
  s.silent.insert(3);
  const auto asked = s.now();
  s.hear(1, s.saying(1, ping_request{55, "m3", s.part(3)->epoch, s.part(3)->address, 500}));
  s.run_to(asked + 399ms);
  CHECK(s.with<nack>().empty());
  s.run_to(asked + 400ms);
  REQUIRE(s.with<nack>().size() == 1);
  CHECK(s.with<nack>().front().to == s.part(1)->address);
  CHECK(std::get<nack>(s.with<nack>().front().content.body).sequence == 55);
  s.run_for(5s);
  CHECK(s.with<nack>().size() == 1);
}

TEST_CASE("Lifeguard IV-A: no nack follows an ack", "[swim][paper]") {
  fixture s(4, piggyback_only());
  s.hear(1, s.saying(1, ping_request{55, "m3", s.part(3)->epoch, s.part(3)->address, 500}));
  s.run_for(5s);
  CHECK(s.with<ack>().size() == 1);
  CHECK(s.with<nack>().empty());
}

TEST_CASE("Lifeguard IV-A: each missed nack adds one to the local health score, an ack takes one",
          "[swim][paper]") {
  const unsigned nacks = GENERATE(0u, 1u, 2u, 3u);
  // Unlike in the paper the failed probe itself adds nothing, so that a crash slows no prober down.
  fixture s(9, piggyback_only());
  s.silence();
  const fixture::sent direct = s.next_ping();
  s.run_to(direct.at + 600ms);
  const auto requests = s.with<ping_request>();
  REQUIRE(requests.size() == 3);
  for (unsigned i = 0; i < nacks; ++i) {
    const auto& body = std::get<ping_request>(requests[i].content.body);
    s.hear(s.actor_at(requests[i].to), s.saying(s.actor_at(requests[i].to), nack{body.sequence}));
  }
  s.run_to(direct.at + 999ms);
  CHECK(s.machine.local_health() == 0);
  s.run_to(direct.at + 1s);
  const unsigned score = 3 - nacks;
  CHECK(s.machine.local_health() == score);
  s.silent.clear();
  if (score > 0) {
    s.answer_last_ping();  // the next probe began at that moment
    CHECK(s.machine.local_health() == score - 1);
  }
}

TEST_CASE("Lifeguard IV-A: to refute a suspicion adds one to the score", "[swim][paper]") {
  fixture s(9, piggyback_only());
  s.hear(1, s.suspect(0, 1, 1));
  CHECK(s.machine.local_health() == 1);
  s.hear(2, s.suspect(0, 2, 1));  // refuted already
  CHECK(s.machine.local_health() == 1);
}

TEST_CASE("Lifeguard IV-A: interval and timeout are multiplied by the score plus one, up to nine",
          "[swim][paper]") {
  const unsigned score = GENERATE(0u, 1u, 3u, 8u, 20u);
  fixture s(9, piggyback_only());
  s.silence();
  for (unsigned i = 0; i < score; ++i)
    s.hear(1, s.suspect(0, 1, i + 1));  // each is refuted
  REQUIRE(s.machine.local_health() == std::min(score, 8u));
  const std::int64_t factor = std::min(score, 8u) + 1;
  const fixture::sent direct = s.next_ping();
  s.run_to(direct.at + 500ms * factor - 1ms);
  CHECK(s.with<ping_request>().empty());
  s.run_to(direct.at + 500ms * factor);
  CHECK(s.with<ping_request>().size() == 3);
  s.run_to(direct.at + 1s * factor - 1ms);
  CHECK(s.machine.stats().probes == 1);
  s.run_to(direct.at + 1s * factor);
  CHECK(s.machine.stats().probes == 2);
}

TEST_CASE("Lifeguard IV-B: a suspicion starts long and is cut by each independent confirmation",
          "[swim][paper]") {
  // Ten members, alpha 5, beta 6, K 3: 5 s to 30 s, less 0, .5, .7925, 1 of the difference.
  // Unlike in the paper, two accusers are too few to shorten it.
  const auto [confirmations, before, after] =
      GENERATE(table<std::size_t, std::chrono::milliseconds, std::chrono::milliseconds>(
          {{0, 29'999ms, 30'000ms},
           {1, 29'999ms, 30'000ms},
           {2, 10'187ms, 10'189ms},
           {3, 4'999ms, 5'000ms},
           {5, 4'999ms, 5'000ms}}));
  fixture s(9, piggyback_only());
  const auto start = s.now();
  s.hear(1, s.suspect(9, 1));
  // the timeout still counts from the suspicion's start
  run_suspicion_to(s, 9, start + 3s);
  for (std::size_t by = 2; by <= 1 + confirmations; ++by)
    s.hear(by, s.suspect(9, by));
  s.run_to(start + before);
  CHECK(s.state(9) == member_state::suspect);
  s.run_to(start + after);
  CHECK(s.state(9) == member_state::failed);
}

TEST_CASE("Lifeguard IV-B: copies of one accusation are no confirmation", "[swim][paper]") {
  fixture s(9, piggyback_only());
  const auto start = s.now();
  for (std::size_t by = 1; by <= 8; ++by)  // told by all, raised by one
    s.hear(by, s.suspect(9, 1));
  run_suspicion_to(s, 9, start + 29'999ms);
  CHECK(s.state(9) == member_state::suspect);
  CHECK(s.machine.stats().suspicions_confirmed == 0);
}

TEST_CASE("Lifeguard IV-B: the first K confirmations are passed on, later ones aren't",
          "[swim][paper]") {
  fixture s(9, piggyback_only());
  for (std::size_t by = 1; by <= 6; ++by)
    s.hear(by, s.suspect(9, by));
  s.drain(7);
  std::set<std::string> accusers;
  for (const auto& sent : s.with<ack>()) {
    for (const update& u : sent.content.updates)
      accusers.insert(u.accuser);
  }
  CHECK(accusers == std::set<std::string>{"m1", "m2", "m3", "m4"});
}

TEST_CASE("Lifeguard IV-B: Min is alpha log10(n) probe intervals, Max is beta times that",
          "[swim][paper]") {
  const bool confirmed = GENERATE(false, true);
  fixture s(127, piggyback_only());  // 5 * 2.107 * 1 s = 10.535 s
  const auto start = s.now();
  for (std::size_t by = 1; by <= (confirmed ? 4u : 1u); ++by)
    s.hear(by, s.suspect(9, by));
  const base::duration expected = confirmed ? 10'535ms : 63'210ms;
  run_suspicion_to(s, 9, start + expected - 1ms);
  CHECK(s.state(9) == member_state::suspect);
  s.run_to(start + expected);
  CHECK(s.state(9) == member_state::failed);
}

TEST_CASE("Lifeguard IV-C: every ping to a suspected member tells it so first, gossiped out or not",
          "[swim][paper]") {
  fixture s(9, piggyback_only());
  s.hear(1, s.suspect(9, 1));
  s.drain(2);
  s.datagrams.clear();
  s.run_for(29s);
  std::size_t pings = 0, told = 0;
  for (const auto& sent : s.with<ping>()) {
    if (s.actor_at(sent.to) != 9) continue;
    ++pings;
    const auto& updates = sent.content.updates;
    told += !updates.empty() && updates.front().kind == update_kind::suspect &&
            updates.front().subject_name() == "m9" && updates.front().incarnation == 1;
  }
  CHECK(pings >= 2);
  CHECK(told == pings);
}

TEST_CASE("Lifeguard IV-C: a ping on behalf of another tells a suspected target as well",
          "[swim][paper]") {
  fixture s(9, piggyback_only());
  s.hear(1, s.suspect(9, 1));
  s.drain(2);
  s.datagrams.clear();
  s.hear(3, s.saying(3, ping_request{55, "m9", s.part(9)->epoch, s.part(9)->address, 500}));
  REQUIRE(s.with<ping>().size() == 1);
  const auto updates = s.with<ping>().front().content.updates;
  REQUIRE_FALSE(updates.empty());
  CHECK(updates.front().kind == update_kind::suspect);
  CHECK(updates.front().subject_name() == "m9");
}
