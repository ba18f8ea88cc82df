// Disruptions between a challenge and its echo: mode changes, and a flood of other challenges.
#include <lifering/error.hpp>

#include "net/encrypted_group.hpp"

namespace lifering::net {
namespace {

using test::encrypted_group;
using test::forger;
using test::has_ack;
using test::keyring_of;
using test::peer;
using test::run_until;

TEST_CASE(
    "a challenge response verifies its sender even if the encryption mode changed after the "
    "challenge",
    "[encryption]") {
  const auto before = GENERATE(encryption_mode::accept, encryption_mode::require);
  const auto after =
      GENERATE(encryption_mode::off, encryption_mode::accept, encryption_mode::require);
  encrypted_group all;
  peer& ours = all.add(before);
  forger outsider(all.context, keyring_of(encryption_mode::accept, {1}));
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  auto got = outsider.await();
  REQUIRE(got);
  const auto challenge = got->receipt.handshake.challenge;
  REQUIRE(challenge != 0);
  all.keyrings[0]->set_mode(after);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, challenge}));
  got = outsider.await(has_ack);
  REQUIRE(got);
  CHECK(got->receipt.encrypted == (after != encryption_mode::off));
  CHECK(ours.driver().count().dropped_unverified == 1);

  // The sender stays verified, in whichever mode its echo came.
  all.keyrings[0]->set_mode(encryption_mode::require);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  REQUIRE(outsider.await(has_ack));
  CHECK(ours.driver().count().dropped_unverified == 1);
}

TEST_CASE("a sender that was accepted while encryption was off is challenged once it is required",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::off);
  forger outsider(all.context, keyring_of(encryption_mode::accept, {1}));
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  REQUIRE(outsider.await(has_ack));
  all.keyrings[0]->set_mode(encryption_mode::require);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours));
  const auto got = outsider.await([](const auto& each) { return each.receipt.encrypted; });
  REQUIRE(got);
  CHECK_FALSE(has_ack(*got));
  CHECK(got->receipt.handshake.challenge != 0);
}

TEST_CASE(
    "a join succeeds even if either side changes its encryption mode to or from accept during the "
    "join",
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
    const auto join_id = joiner.join({seed.address()});
    for (int turn = 0; turn < turns && !joiner.is_completed(join_id); ++turn)
      test::run_one(all.context);
    all.keyrings[change.index]->set_mode(change.then);
    const auto* done = joiner.completion(join_id);
    REQUIRE(done);
    INFO(done->error.message() << ": " << done->detail);
    CHECK_FALSE(done->error);
    CHECK(all.all_see(2));
  }
}

TEST_CASE(
    "a member that is flooded with handshake challenges replies without amplification, and is not "
    "suspected",
    "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(2));
  REQUIRE(all.run_for_probes(3));
  const auto before = ours.driver().count();

  // Key holders at many addresses, each time as a new sender with a new challenge.
  std::vector<std::unique_ptr<forger>> crowd;
  for (int i = 0; i < 40; ++i)
    crowd.push_back(std::make_unique<forger>(all.context, all.keyrings[0]));
  std::size_t request_bytes = 0;
  std::size_t reply_bytes = 0;
  std::uint64_t number = 2;
  for (int round = 0; round < 50; ++round) {
    for (auto& each : crowd) {
      const auto request = each->challenge_of("sender-" + std::to_string(number), number, number,
                                              200 + number % 800);
      each->send(ours, request);
      request_bytes += request.size();
      number += 2;
    }
    for (auto& each : crowd) {
      const auto got = each->await();
      REQUIRE(got);
      CHECK(got->receipt.handshake.echo != 0);
      reply_bytes += got->size;
    }
  }
  CHECK(reply_bytes <= request_bytes);
  CHECK(reply_bytes > request_bytes / 4);
  // On a slow machine, the real member may have been sent a challenge meanwhile too.
  CHECK(ours.driver().count().challenges_sent >= before.challenges_sent + 2000);
  CHECK(ours.driver().gauges().datagram_bytes_queued == 0);

  // None of them is verified, and the real member still is.
  CHECK(ours.present() == 2);
  REQUIRE(all.run_for_probes(5));
  CHECK(ours.driver().count().challenges_sent < before.challenges_sent + 2010);
  CHECK(ours.driver().count().dropped_unverified == before.dropped_unverified);
  CHECK(all.count_events(event_kind::suspected) == 0);
  CHECK(all.members[1]->driver().protocol().local_health() == 0);
}

}  // namespace
}  // namespace lifering::net
