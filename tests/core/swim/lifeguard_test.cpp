// Lifeguard (Dadgar, Phillips, Currey, 2017), sentence by sentence.
#include <algorithm>
#include <set>
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/papers.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("Lifeguard IV-A: an indirect prober sends a nack if it has no ack at 80 % of the timeout",
          "[swim][paper]") {
  fixture tested(4, piggyback_only());
  tested.unresponsive.insert(3);
  const auto requested_at = tested.now();
  tested.receive(1, tested.packet_with(1, ping_request{55, "m3", tested.record_of(3)->epoch,
                                                       tested.record_of(3)->address, 500}));
  tested.run_to(requested_at + 399ms);
  CHECK(tested.datagrams_with<nack>().empty());
  tested.run_to(requested_at + 400ms);
  REQUIRE(tested.datagrams_with<nack>().size() == 1);
  CHECK(tested.datagrams_with<nack>().front().to == tested.record_of(1)->address);
  CHECK(std::get<nack>(tested.datagrams_with<nack>().front().content.body).sequence == 55);
  tested.run_for(5s);
  CHECK(tested.datagrams_with<nack>().size() == 1);
}

TEST_CASE("Lifeguard IV-A: no nack follows an ack", "[swim][paper]") {
  fixture tested(4, piggyback_only());
  tested.receive(1, tested.packet_with(1, ping_request{55, "m3", tested.record_of(3)->epoch,
                                                       tested.record_of(3)->address, 500}));
  tested.run_for(5s);
  CHECK(tested.datagrams_with<ack>().size() == 1);
  CHECK(tested.datagrams_with<nack>().empty());
}

TEST_CASE(
    "Lifeguard IV-A: missed nacks increase the local health score, and an ack decreases it by one",
    "[swim][paper]") {
  const unsigned nacks = GENERATE(0u, 1u, 2u, 3u);
  // Unlike in the paper the failed probe itself adds nothing, so that a crash slows no prober down.
  // And one nack is enough to show that the missing ones are not our fault.
  fixture tested(9, with_short_timeout(piggyback_only()));
  tested.make_all_unresponsive();
  const fixture::sent direct = tested.next_ping();
  tested.run_to(direct.at + 400ms);
  const auto requests = tested.datagrams_with<ping_request>();
  REQUIRE(requests.size() == 3);
  for (unsigned i = 0; i < nacks; ++i) {
    const auto& body = std::get<ping_request>(requests[i].content.body);
    tested.receive(tested.peer_at(requests[i].to),
                   tested.packet_with(tested.peer_at(requests[i].to), nack{body.sequence}));
  }
  tested.run_to(direct.at + 999ms);
  CHECK(tested.machine.local_health() == 0);
  tested.run_to(direct.at + 1s);
  const unsigned score = nacks == 0 ? 3 : 0;
  CHECK(tested.machine.local_health() == score);
  // If some indirect probers were unresponsive, two further probes look for more failed members.
  CHECK(tested.machine.stats().probes == (nacks == 1 || nacks == 2 ? 4 : 2));
  tested.unresponsive.clear();
  if (score > 0) {
    tested.ack_last_ping();  // the next probe began at that moment
    CHECK(tested.machine.local_health() == score - 1);
  }
}

TEST_CASE("Lifeguard IV-A: refuting a suspicion increases the local health score by one",
          "[swim][paper]") {
  fixture tested(9, piggyback_only());
  tested.receive(1, tested.suspect(0, 1, 1));
  CHECK(tested.machine.local_health() == 1);
  tested.receive(2, tested.suspect(0, 2, 1));  // refuted already
  CHECK(tested.machine.local_health() == 1);
}

TEST_CASE("Lifeguard IV-A: interval and timeout are multiplied by the score plus one, up to nine",
          "[swim][paper]") {
  const unsigned score = GENERATE(0u, 1u, 3u, 8u, 20u);
  fixture tested(9, piggyback_only());
  tested.make_all_unresponsive();
  for (unsigned i = 0; i < score; ++i)
    tested.receive(1, tested.suspect(0, 1, i + 1));  // each is refuted
  REQUIRE(tested.machine.local_health() == std::min(score, 8u));
  const std::int64_t factor = std::min(score, 8u) + 1;
  const fixture::sent direct = tested.next_ping();
  tested.run_to(direct.at + 500ms * factor - 1ms);
  CHECK(tested.datagrams_with<ping_request>().empty());
  tested.run_to(direct.at + 500ms * factor);
  CHECK(tested.datagrams_with<ping_request>().size() == 3);
  tested.run_to(direct.at + 1s * factor - 1ms);
  CHECK(tested.machine.stats().probes == 1);
  tested.run_to(direct.at + 1s * factor);
  CHECK(tested.machine.stats().probes == 2);
}

TEST_CASE("a member with the worst local health score recovers within 10 s if its probes are acked",
          "[swim]") {
  fixture tested(9, piggyback_only());
  for (unsigned i = 0; i < 8; ++i)
    tested.receive(1, tested.suspect(0, 1, i + 1));
  REQUIRE(tested.machine.local_health() == 8);
  tested.run_for(10s);
  CHECK(tested.machine.local_health() == 0);
}

TEST_CASE("Lifeguard IV-B: each independent confirmation shortens the suspicion timeout",
          "[swim][paper]") {
  // Ten members, alpha 5, beta 6, K 3: 5 s to 30 s, less 0, .5, .7925, 1 of the difference.
  // Unlike in the paper, one accuser is too few to end it.
  const auto [confirmations, before, after] =
      GENERATE(table<std::size_t, std::chrono::milliseconds, std::chrono::milliseconds>(
          {{1, 17'499ms, 17'500ms},
           {2, 10'187ms, 10'189ms},
           {3, 4'999ms, 5'000ms},
           {5, 4'999ms, 5'000ms}}));
  fixture tested(9, piggyback_only());
  const auto start = tested.now();
  tested.receive(1, tested.suspect(9, 1));
  // the timeout still counts from the suspicion's start
  run_suspicion_to(tested, 9, start + 3s);
  for (std::size_t by = 2; by <= 1 + confirmations; ++by)
    tested.receive(by, tested.suspect(9, by));
  tested.run_to(start + before);
  CHECK(tested.state(9) == member_state::suspect);
  tested.run_to(start + after);
  CHECK(tested.state(9) == member_state::failed);
}

TEST_CASE("Lifeguard IV-B: duplicates of one accusation do not count as confirmations",
          "[swim][paper]") {
  fixture tested(9, piggyback_only());
  const auto start = tested.now();
  // All peers gossip the suspicion, but only one has raised it.
  for (std::size_t by = 1; by <= 8; ++by)
    tested.receive(by, tested.suspect(9, 1));
  run_suspicion_to(tested, 9, start + 29'999ms);
  CHECK(tested.state(9) == member_state::suspect);
  CHECK(tested.machine.stats().suspicions_confirmed == 0);
}

TEST_CASE("Lifeguard IV-B: only the first K confirmations are gossiped", "[swim][paper]") {
  fixture tested(9, piggyback_only());
  for (std::size_t by = 1; by <= 6; ++by)
    tested.receive(by, tested.suspect(9, by));
  tested.drain_gossip(7);
  std::set<std::string> accusers;
  for (const auto& sent : tested.datagrams_with<ack>()) {
    for (const update& u : sent.content.updates)
      accusers.insert(u.accuser);
  }
  CHECK(accusers == std::set<std::string>{"m1", "m2", "m3", "m4"});
}

TEST_CASE(
    "Lifeguard IV-B: a suspicion lasts from alpha log10(n) probe intervals to beta times as long",
    "[swim][paper]") {
  const bool confirmed = GENERATE(false, true);
  fixture tested(49, piggyback_only());  // 5 * 1.698 * 1 s = 8.49 s
  const auto start = tested.now();
  for (std::size_t by = 1; by <= (confirmed ? 4u : 2u); ++by)
    tested.receive(by, tested.suspect(9, by));
  // One confirmation of three puts the timeout halfway between Min and Max.
  const base::duration expected = confirmed ? 8'490'000us : (8'490'000us + 50'940'000us) / 2;
  run_suspicion_to(tested, 9, start + expected - 1ms);
  tested.receive(2, tested.suspect(9, 2));  // Unlike in the paper, two accusers must persist.
  CHECK(tested.state(9) == member_state::suspect);
  tested.run_to(start + expected);
  CHECK(tested.state(9) == member_state::failed);
}

TEST_CASE(
    "Lifeguard IV-C: every ping to a suspect carries the suspicion first, even after gossip has "
    "ended",
    "[swim][paper]") {
  fixture tested(9, piggyback_only());
  tested.receive(1, tested.suspect(9, 1));
  tested.drain_gossip(2);
  tested.datagrams.clear();
  tested.run_for(29s);
  std::size_t pings = 0, with_suspicion = 0;
  for (const auto& sent : tested.datagrams_with<ping>()) {
    if (tested.peer_at(sent.to) != 9) continue;
    ++pings;
    const auto& updates = sent.content.updates;
    with_suspicion += !updates.empty() && updates.front().kind == update_kind::suspect &&
                      updates.front().member_name() == "m9" && updates.front().incarnation == 1;
  }
  CHECK(pings >= 2);
  CHECK(with_suspicion == pings);
}

TEST_CASE("Lifeguard IV-C: an indirect ping to a suspect also carries the suspicion",
          "[swim][paper]") {
  fixture tested(9, piggyback_only());
  tested.receive(1, tested.suspect(9, 1));
  tested.drain_gossip(2);
  tested.datagrams.clear();
  tested.receive(3, tested.packet_with(3, ping_request{55, "m9", tested.record_of(9)->epoch,
                                                       tested.record_of(9)->address, 500}));
  REQUIRE(tested.datagrams_with<ping>().size() == 1);
  const auto updates = tested.datagrams_with<ping>().front().content.updates;
  REQUIRE_FALSE(updates.empty());
  CHECK(updates.front().kind == update_kind::suspect);
  CHECK(updates.front().member_name() == "m9");
}
