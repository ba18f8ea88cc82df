// What may come between a challenge and its echo: other modes, and a flood of other challenges.
#include <lifering/error.hpp>

#include "net/encrypted_group.hpp"

namespace lifering::net {
namespace {

using test::encrypted_group;
using test::forger;
using test::has_ack;
using test::peer;
using test::ring_of;
using test::run_until;

TEST_CASE("A sender that is challenged in one mode is verified by its echo in every mode",
          "[encryption]") {
  const auto before = GENERATE(encryption_mode::accept, encryption_mode::require);
  const auto after =
      GENERATE(encryption_mode::off, encryption_mode::accept, encryption_mode::require);
  encrypted_group all;
  peer& ours = all.add(before);
  forger outsider(all.context, ring_of(encryption_mode::accept, {1}));
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  auto got = outsider.await();
  REQUIRE(got);
  const auto challenge = got->receipt.handshake.challenge;
  REQUIRE(challenge != 0);
  all.rings[0]->set_mode(after);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, challenge}));
  got = outsider.await(has_ack);
  REQUIRE(got);
  CHECK(got->receipt.encrypted == (after != encryption_mode::off));
  CHECK(ours.driver().count().dropped_unverified == 1);

  // The sender stays verified, in whichever mode its echo came.
  all.rings[0]->set_mode(encryption_mode::require);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  REQUIRE(outsider.await(has_ack));
  CHECK(ours.driver().count().dropped_unverified == 1);
}

TEST_CASE(
    "A sender that was heard without a handshake, since nothing was encrypted, needs one later",
    "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::off);
  forger outsider(all.context, ring_of(encryption_mode::accept, {1}));
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  REQUIRE(outsider.await(has_ack));
  all.rings[0]->set_mode(encryption_mode::require);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  const auto got = outsider.await([](const auto& each) { return each.receipt.encrypted; });
  REQUIRE(got);
  CHECK_FALSE(has_ack(*got));
  CHECK(got->receipt.handshake.challenge != 0);
}

TEST_CASE("A member that joins while a mode changes to the next one comes in all the same",
          "[encryption]") {
  struct rollout {
    encryption_mode seed, joiner;
    std::size_t index;
    encryption_mode then;
  };
  const auto change = GENERATE(values<rollout>({
      {encryption_mode::off, encryption_mode::off, 0, encryption_mode::accept},
      {encryption_mode::off, encryption_mode::off, 1, encryption_mode::accept},
      {encryption_mode::accept, encryption_mode::off, 1, encryption_mode::accept},
      {encryption_mode::off, encryption_mode::accept, 0, encryption_mode::accept},
      {encryption_mode::accept, encryption_mode::accept, 0, encryption_mode::require},
      {encryption_mode::accept, encryption_mode::accept, 1, encryption_mode::require},
      {encryption_mode::require, encryption_mode::require, 0, encryption_mode::accept},
      {encryption_mode::require, encryption_mode::accept, 1, encryption_mode::require},
      {encryption_mode::accept, encryption_mode::accept, 0, encryption_mode::off},
      {encryption_mode::accept, encryption_mode::accept, 1, encryption_mode::off},
  }));
  for (int turns = 0; turns < 20; ++turns) {
    INFO(to_string(change.seed) << " and " << to_string(change.joiner) << ", " << change.index
                                << " to " << to_string(change.then) << " after " << turns);
    encrypted_group all;
    peer& seed = all.add(change.seed);
    peer& joiner = all.add(change.joiner);
    const auto asked = joiner.join({seed.address()});
    for (int turn = 0; turn < turns && !joiner.is_completed(asked); ++turn)
      all.context.run_one_for(std::chrono::milliseconds(10));
    all.rings[change.index]->set_mode(change.then);
    const auto* done = joiner.completion(asked);
    REQUIRE(done);
    INFO(done->error.message() << ": " << done->detail);
    CHECK_FALSE(done->error);
    CHECK(all.all_see(2));
  }
}

TEST_CASE("A flood of distinct challenges is answered byte for byte and makes no member fail",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(2));
  REQUIRE(all.live_for(3));
  const auto before = ours.driver().count();

  // Key holders at many addresses, each time as a new sender with a new challenge.
  std::vector<std::unique_ptr<forger>> crowd;
  for (int i = 0; i < 40; ++i)
    crowd.push_back(std::make_unique<forger>(all.context, all.rings[0]));
  std::size_t asked = 0;
  std::size_t answered = 0;
  std::uint64_t number = 2;
  for (int round = 0; round < 50; ++round) {
    for (auto& each : crowd) {
      const auto request = each->challenge_of("sender-" + std::to_string(number), number, number,
                                              200 + number % 800);
      each->send(ours, request);
      asked += request.size();
      number += 2;
    }
    for (auto& each : crowd) {
      const auto got = each->await();
      REQUIRE(got);
      CHECK(got->receipt.handshake.echo != 0);
      answered += got->size;
    }
  }
  CHECK(answered <= asked);
  CHECK(answered > asked / 4);
  // On a slow machine, the real member may have been sent a challenge meanwhile too.
  CHECK(ours.driver().count().challenges_sent >= before.challenges_sent + 2000);
  CHECK(ours.driver().gauges().datagram_bytes_queued == 0);

  // None of them is verified, and the real member still is.
  CHECK(ours.present() == 2);
  REQUIRE(all.live_for(5));
  CHECK(ours.driver().count().challenges_sent < before.challenges_sent + 2010);
  CHECK(ours.driver().count().dropped_unverified == before.dropped_unverified);
  CHECK(all.count_events(event_kind::suspected) == 0);
  CHECK(all.members[1]->driver().protocol().local_health() == 0);
}

}  // namespace
}  // namespace lifering::net
