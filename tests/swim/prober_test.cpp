// What a probe does beyond the papers: repeated pings, a stream beside the helpers, refusals as
// evidence, peers that confirm at once, and instances that must not answer for each other.
#include <algorithm>
#include <lifering/error.hpp>
#include <set>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("a probe of an older instance accuses no newer one", "[swim]") {
  const bool refused = GENERATE(false, true);
  fixture s(9);
  s.silence();
  const fixture::sent direct = s.next_ping();
  const std::size_t target = s.actor_at(direct.to);
  record_fields newer = fields_of(*s.part(target));
  newer.epoch = make_epoch(2, target);
  update item;
  item.subject = make_record(newer);
  item.incarnation = 1;
  s.hear(target == 1 ? 2 : 1, item);
  s.silent.clear();
  if (refused) s.give(peer_refused{direct.to});
  s.run_to(direct.at + 1900ms);  // The probe ends after a second, and no later one has yet.
  CHECK(s.count(event_kind::suspected) == 0);
  CHECK(s.count(event_kind::updated, s.name(target)) == 1);
}

TEST_CASE("probes begin on a fifth of their interval that each member draws at random", "[swim]") {
  const auto tick = [](base::time_point at) {
    CHECK(at.time_since_epoch() % 200ms == base::duration::zero());
    return at.time_since_epoch() % 1s;
  };
  std::set<base::duration> ticks;
  for (std::uint64_t seed = 1; seed <= 50; ++seed) {
    fixture s(3, papers(), seed);
    s.run_for(seed * 7ms);
    const auto first = s.next_ping().at;
    ticks.insert(tick(first));
    const auto second = s.next_ping().at;
    CHECK(second - first == 1s);
    // A member that was held up takes the next tick that is an interval away.
    s.skip_to(second + 1s + 321ms);
    const auto late = s.next_ping().at;
    CHECK(late == second + 1s + 321ms);
    s.run_for(999ms);  // It may ask once more, after such a pause.
    const auto next = s.next_ping().at;
    tick(next);
    CHECK(next - late >= 1s);
    CHECK(next - late < 1s + 200ms);
  }
  CHECK(ticks.size() == 5);
}

TEST_CASE("suspects aren't asked to help", "[swim]") {
  fixture s(9);
  for (std::size_t subject = 1; subject <= 6; ++subject)
    s.hear(9, s.suspect(subject, 9));
  s.silent.insert(8);
  s.datagrams.clear();
  REQUIRE(s.run_until([&] { return !s.with<ping_request>().empty(); }, 20s));
  std::set<std::size_t> helpers;
  for (const auto& request : s.with<ping_request>())
    helpers.insert(s.actor_at(request.to));
  CHECK(helpers == std::set<std::size_t>{7, 9});
}

TEST_CASE("an ack that comes after its probe has ended makes the next probe of that peer wait",
          "[swim]") {
  fixture s(1);
  s.silence();
  const fixture::sent first = s.next_ping();
  s.run_to(first.at + 1500ms);
  s.hear(1, s.saying(1, ack{std::get<ping>(first.content.body).sequence}));
  CHECK(s.machine.peers().front().round_trip == 1500ms);
  s.streams.clear();
  s.run_for(2s);
  CHECK(s.streams.empty());
  CHECK(s.machine.stats().probes_failed == 1);
}

TEST_CASE("a direct ping is repeated while its probe lasts", "[swim]") {
  fixture s(1);
  s.silence();
  const fixture::sent direct = s.next_ping();
  s.run_to(direct.at + 999ms);
  const std::size_t tries = s.with<ping>().size();
  CHECK(tries > 1);
  CHECK(tries <= 10);
}

TEST_CASE("an unanswered ping opens a stream beside the helpers, whose ack saves the target",
          "[swim]") {
  const bool answered = GENERATE(true, false);
  fixture s(9);
  s.silence();
  const fixture::sent direct = s.next_ping();
  s.run_to(direct.at + 499ms);
  CHECK(s.streams.empty());
  s.run_to(direct.at + 500ms);
  REQUIRE(s.streams.size() == 1);
  CHECK(s.streams.front().to == direct.to);
  const std::size_t target = s.actor_at(direct.to);
  const auto sequence = std::get<ping>(s.frames.front().content.body).sequence;
  if (answered) s.give(stream_received{s.streams.front().stream, s.saying(target, ack{sequence})});
  s.run_to(direct.at + 1001ms);
  CHECK(s.state(target) == (answered ? member_state::alive : member_state::suspect));
  CHECK(s.machine.stats().stream_probes_saved == (answered ? 1 : 0));
}

TEST_CASE("a target that refuses datagrams, a stream and every helper is suspected at once",
          "[swim]") {
  fixture s(9);
  s.silence();
  const fixture::sent direct = s.next_ping();
  const std::size_t target = s.actor_at(direct.to);
  const auto sequence = std::get<ping>(direct.content.body).sequence;
  s.give(peer_refused{direct.to});
  // One path is blocked; others may be open.
  const auto helpers = s.with<ping_request>();
  REQUIRE(helpers.size() == 8);  // Those of all three rounds, as far as there are any.
  REQUIRE(s.streams.size() == 1);
  for (const auto& each : helpers)
    s.hear(s.actor_at(each.to), s.saying(s.actor_at(each.to), nack{sequence}));
  CHECK(s.state(target) == member_state::alive);
  s.give(stream_ended{s.streams.front().stream, errc::unreachable});
  CHECK(s.state(target) == member_state::suspect);
  CHECK(s.machine.local_health() == 0);  // it says nothing about us
  s.datagrams.clear();
  s.ping_machine(target == 1 ? 2 : 1, 1);
  REQUIRE(s.mentions(target, update_kind::suspect) == 1);
  CHECK(s.with<ack>().front().content.updates.front().refused);
}

TEST_CASE("a firewall that refuses streams makes no probe shorter", "[swim]") {
  fixture s(9);
  s.silence();
  const fixture::sent direct = s.next_ping();
  const std::size_t target = s.actor_at(direct.to);
  s.run_to(direct.at + 501ms);
  s.give(stream_ended{s.streams.front().stream, errc::unreachable});
  s.run_to(direct.at + 999ms);
  CHECK(s.state(target) == member_state::alive);
  s.run_to(direct.at + 1000ms);
  CHECK(s.state(target) == member_state::suspect);
}

TEST_CASE("a host that refuses what helpers send is reported to the asker at once", "[swim]") {
  fixture s(9);
  s.hear(1, s.saying(1, ping_request{7, s.name(5), s.part(5)->epoch, s.part(5)->address, 1000}));
  s.give(peer_refused{s.part(5)->address});
  const auto answers = s.with<nack>();
  REQUIRE(answers.size() == 1);
  CHECK(s.actor_at(answers.front().to) == 1);
  CHECK(std::get<nack>(answers.front().content.body).sequence == 7);
}

TEST_CASE("a helper that reached the target is asked first the next time", "[swim]") {
  fixture s(9);
  s.silent.insert(9);
  std::size_t helper = 0;
  for (int round = 0; round < 5; ++round) {
    s.datagrams.clear();
    REQUIRE(s.run_until([&] { return !s.with<ping_request>().empty(); }, 60s));
    const auto asked = s.with<ping_request>();
    if (round > 0) CHECK(s.actor_at(asked.front().to) == helper);
    helper = s.actor_at(asked.back().to);  // the last of them reaches it
    s.hear(helper,
           s.saying(helper, ack{std::get<ping_request>(asked.back().content.body).sequence}));
    CHECK(s.state(9) == member_state::alive);
  }
}

TEST_CASE("a failed member returns by answering at its address, not by an update alone", "[swim]") {
  fixture s(9);
  s.hear(1, s.failed(5, 1, 3));
  REQUIRE(s.state(5) == member_state::failed);
  s.silent.insert(5);
  s.hear(5, s.alive(5, 2));
  s.run_for(1s);
  CHECK(s.state(5) == member_state::failed);
  s.silent.clear();
  s.hear(5, s.alive(5, 2));
  s.run_for(1s);
  CHECK(s.state(5) == member_state::alive);
  CHECK(s.count(event_kind::joined, s.name(5)) == 1);
}

TEST_CASE("a refusal outside a probe starts a probe, not a suspicion", "[swim]") {
  fixture s(9);
  s.run_for(2s);
  s.datagrams.clear();
  s.silence();
  s.give(peer_refused{s.part(7)->address});
  CHECK(s.state(7) == member_state::alive);
  REQUIRE(s.with<ping>().size() == 1);
  CHECK(s.actor_at(s.datagrams.front().to) == 7);
  s.give(peer_refused{*endpoint::parse("10.9.9.9:9")});  // nobody's
  CHECK(s.with<ping>().size() == 1);
}

TEST_CASE("refusals seen by three members cut the suspicion timeout to a quarter", "[swim]") {
  // Ten members of the papers' times: a quarter of 5 s.
  fixture s(9);
  s.silent.insert(9);
  const auto start = s.now();
  for (std::size_t by = 1; by <= 3; ++by) {
    update item = s.suspect(9, by);
    item.refused = true;
    s.hear(by, item);
  }
  s.run_to(start + 1249ms);
  CHECK(s.state(9) == member_state::suspect);
  s.run_to(start + 1250ms);
  CHECK(s.state(9) == member_state::failed);
}

TEST_CASE("in a small cluster every member probes a new suspect at once", "[swim]") {
  fixture s(8);
  s.hear(1, s.suspect(8, 1));
  const auto pings = s.with<ping>();
  REQUIRE(pings.size() == 1);
  CHECK(s.actor_at(pings.front().to) == 8);
}

TEST_CASE("in a large cluster about eight members probe a new suspect at once", "[swim]") {
  std::size_t looked = 0;
  for (std::uint64_t seed = 1; seed <= 400; ++seed) {
    fixture s(79, papers(), seed);
    s.hear(1, s.suspect(8, 1));
    looked += s.with<ping>().size();
  }
  CHECK(looked > 40 - 30);  // 400 * 8 / 79 = 40.5, and its deviation 6
  CHECK(looked < 40 + 30);
}

TEST_CASE("a failure is gossiped within milliseconds, not at the next gossip round", "[swim]") {
  fixture s(9);
  s.run_for(1500ms);
  s.datagrams.clear();
  s.hear(1, s.failed(9, 1, 3));
  s.run_for(5ms);
  std::erase_if(s.datagrams, [&](const auto& each) { return s.actor_at(each.to) == 9; });
  CHECK(s.mentions(9, update_kind::failed) == 3);  // gossip_peers
}

TEST_CASE("packets that no key opens count as acks for a minute after the last readable one",
          "[swim]") {
  fixture s(1);
  s.ping_machine(1, 1);
  s.silence();
  s.run_for(1ms);
  s.give(packet_undecryptable{s.part(1)->address});
  s.run_for(59s);
  CHECK(s.events.empty());
  s.give(packet_undecryptable{s.part(1)->address});
  s.run_for(3s);
  CHECK(s.state(1) == member_state::suspect);
}
