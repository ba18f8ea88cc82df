// Encrypted clusters: which peers are accepted, and that none is lost while keys and modes change.
#include <lifering/error.hpp>

#include "net/encrypted_group.hpp"
#include "support/members/log_recorder.hpp"
#include "wire/encryption/vouchers.hpp"

namespace lifering::net {
namespace {

using test::encrypted_group;
using test::key_of;
using test::peer;

TEST_CASE("members that require encryption join, verify each other, and detect a crash",
          "[encryption]") {
  encrypted_group all;
  for (int i = 0; i < 4; ++i)
    all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(4));
  REQUIRE(all.run_for_probes(10));
  CHECK(all.count_events(event_kind::suspected) == 0);
  for (const auto& each : all.members) {
    CHECK(each->driver().count().dropped_not_encrypted == 0);
    CHECK(each->driver().count().dropped_cannot_decrypt == 0);
    CHECK(each->driver().protocol().local_health() == 0);
  }
  all.members[3]->kill();
  all.members.pop_back();
  for (const auto& each : all.members)
    CHECK(each->wait_for_event(event_kind::failed, "member-3"));
}

TEST_CASE(
    "no member is suspected during a rolling change of the encryption mode from off to require and "
    "back",
    "[encryption]") {
  encrypted_group all;
  all.configure = [](driver_options& options) { options.protocol.placement = 7; };
  for (int i = 0; i < 4; ++i)
    all.add_joined(encryption_mode::off);
  REQUIRE(all.all_see(4));
  for (const auto mode : {encryption_mode::accept, encryption_mode::require,
                          encryption_mode::accept, encryption_mode::off}) {
    for (const auto& keys : all.keyrings) {
      keys->set_mode(mode);
      REQUIRE(all.run_for_probes(2));
      CHECK(all.can_exchange_large_messages());
    }
    REQUIRE(all.all_see(4));
  }
  CHECK(all.count_events(event_kind::failed) == 0);
  CHECK(all.count_events(event_kind::suspected) == 0);
  // Handshake packets carry no placement, and must not be counted as having a wrong one.
  for (const auto& each : all.members)
    CHECK(each->driver().protocol().stats().dropped_wrong_placement == 0);
}

TEST_CASE(
    "a join succeeds if one side's encryption mode is accept and the other's is off or require",
    "[encryption]") {
  using pair = std::pair<encryption_mode, encryption_mode>;
  const auto modes = GENERATE(values<pair>({{encryption_mode::off, encryption_mode::accept},
                                            {encryption_mode::accept, encryption_mode::off},
                                            {encryption_mode::accept, encryption_mode::require},
                                            {encryption_mode::require, encryption_mode::accept}}));
  encrypted_group all;
  peer& seed = all.add(modes.first);
  peer& joiner = all.add(modes.second);
  const auto* done = joiner.completion(joiner.join({seed.address()}));
  REQUIRE(done);
  CHECK_FALSE(done->error);
  CHECK(all.all_see(2));
  REQUIRE(all.run_for_probes(5));
  CHECK(all.count_events(event_kind::failed) == 0);
}

TEST_CASE("a member with another encryption key is rejected, and its join reports the reason",
          "[encryption]") {
  encrypted_group all;
  peer& seed = all.add(encryption_mode::require, {1});
  peer& wrong = all.add(GENERATE(encryption_mode::require, encryption_mode::accept), {2});
  const auto* done = wrong.completion(wrong.join({seed.address()}));
  REQUIRE(done);
  CHECK(done->error == errc::wrong_key);
  CHECK_THAT(done->detail, Catch::Matchers::ContainsSubstring("local key ids: " + key_of(2)->id()));
  CHECK(seed.driver().count().dropped_cannot_decrypt > 0);
  CHECK(seed.present() == 1);
  CHECK(wrong.present() == 1);
}

TEST_CASE("a member without an encryption key is rejected in require mode, and reports the reason",
          "[encryption]") {
  encrypted_group all;
  peer& seed = all.add(encryption_mode::require, {1});
  peer plain(all.context, "plain");
  const auto* done = plain.completion(plain.join({seed.address()}));
  REQUIRE(done);
  CHECK(done->error == errc::wrong_key);
  CHECK_THAT(done->detail, Catch::Matchers::ContainsSubstring("this member has no encryption key"));
  CHECK(seed.driver().count().dropped_not_encrypted > 0);
  CHECK(seed.present() == 1);
}

TEST_CASE("repeated key rotations in a running cluster drop no packets", "[encryption]") {
  encrypted_group all;
  for (int i = 0; i < 3; ++i)
    all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(3));
  for (std::uint8_t next = 2; next < 8; ++next) {
    const auto old_id = key_of(static_cast<std::uint8_t>(next - 1))->id();
    for (const auto& keys : all.keyrings)
      keys->add(key_of(next)->to_text().view());
    for (const auto& keys : all.keyrings) {
      keys->use(key_of(next)->id());
      REQUIRE(all.run_for_probes(1));
      CHECK(all.can_exchange_large_messages());
    }
    // Wait for packets encrypted with the old key.
    REQUIRE(all.run_for_probes(1));
    for (const auto& keys : all.keyrings)
      keys->remove(old_id);
  }
  CHECK(all.count_events(event_kind::suspected) == 0);
  for (const auto& each : all.members) {
    CHECK(each->driver().count().dropped_cannot_decrypt == 0);
    CHECK(each->driver().count().dropped_repeated == 0);
  }
}

TEST_CASE("a join with mismatched encryption modes or keys reports the local encryption mode",
          "[encryption]") {
  encrypted_group all;
  const auto [ours, theirs] = GENERATE(std::pair{encryption_mode::require, encryption_mode::off},
                                       std::pair{encryption_mode::off, encryption_mode::accept});
  // The second pair also has different keys.
  peer& seed = all.add(ours, {1});
  peer& joiner = all.add(theirs, {static_cast<std::uint8_t>(ours == encryption_mode::off ? 2 : 1)});
  const auto id = joiner.join({seed.address()});
  const auto* done = joiner.completion(id);
  REQUIRE(done != nullptr);
  CHECK_THAT(done->detail, Catch::Matchers::ContainsSubstring("local encryption mode: " +
                                                              std::string(to_string(theirs))));
}

TEST_CASE("members that a mistaken key rotation has split reunite once the keys are repaired",
          "[encryption]") {
  lifering_test::log_recorder log;
  encrypted_group all;
  all.configure = [&](driver_options& options) {
    options.log = base::logger(log.sink(), log_level::warning);
    options.protocol.timing.tolerated_outage = std::chrono::milliseconds(400);
  };
  for (int i = 0; i < 3; ++i)
    all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(3));
  // The seed would reunite the other two, so it leaves.
  REQUIRE(all.members[0]->completion(all.members[0]->leave()));
  all.members.erase(all.members.begin());
  REQUIRE(all.all_see(2));
  REQUIRE(all.run_for_probes(3));

  // The mistake: one member switches to a key that the other doesn't have.
  all.keyrings[1]->add(key_of(2)->to_text().view());
  all.keyrings[1]->use(key_of(2)->id());
  all.keyrings[1]->remove(key_of(1)->id());
  REQUIRE(all.all_see(1));
  CHECK(log.contains("no encryption key in common with the peer"));
  all.run_for(std::chrono::seconds(2));  // Each member tries to reconnect, and meets the other key.

  all.keyrings[2]->add(key_of(2)->to_text().view());
  all.keyrings[2]->use(key_of(2)->id());
  CHECK(all.all_see(2));
}

TEST_CASE(
    "an encrypted direct message of the maximum size is delivered, and one byte more is rejected",
    "[encryption]") {
  encrypted_group all;
  peer& from = all.add(encryption_mode::require);
  peer& to = all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(2));
  const auto& settings = from.driver().protocol().settings();
  const std::size_t largest = from.driver().protocol().max_direct_payload();
  // The payload and its headers would not fit in the budget for updates.
  CHECK(largest + wire::max_vouchers_size > settings.datagram_budget);
  const auto* rejected =
      from.completion(from.send("member-1", std::string(largest + 1, 'x'), false));
  REQUIRE(rejected);
  CHECK(rejected->error == errc::message_too_large);
  from.send("member-1", std::string(largest, 'x'), false);
  REQUIRE(test::run_until(all.context, [&] { return !to.messages.empty(); }));
  CHECK(to.messages.front().second.size() == largest);
}

TEST_CASE(
    "the space for gossip in a datagram is the size limit minus the header and all encryption "
    "overhead",
    "[encryption]") {
  encrypted_group all;
  for (int i = 0; i < 2; ++i)
    all.add(encryption_mode::require);
  for (const auto& each : all.members) {
    const auto& settings = each->driver().protocol().settings();
    CHECK(settings.vouching_room == wire::max_vouchers_size);
    CHECK(settings.datagram_budget + 10 + std::string("test").size() + 49 +
              wire::max_handshake_size + wire::max_vouchers_size ==
          settings.limits.datagram);
  }
}

}  // namespace
}  // namespace lifering::net
