// The handshake on real sockets: encrypted packets change nothing until their sender is verified.
#include <asio/ip/tcp.hpp>
#include <asio/write.hpp>

#include "net/encrypted_group.hpp"

namespace lifering::net {
namespace {

using test::encrypted_group;
using test::forger;
using test::has_ack;
using test::keyring_of;
using test::peer;
using test::run_until;

TEST_CASE("packets from an unverified sender have no effect until it echoes a fresh challenge",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  forger outsider(all.context, all.keyrings[0]);

  const auto first_ping = outsider.ping_of("outsider", 9, ours);
  outsider.send(ours, first_ping);
  auto got = outsider.await();
  REQUIRE(got);
  CHECK(std::holds_alternative<std::monostate>(got->packet.body));  // Not acked, but challenged,
  const auto challenge = got->receipt.handshake.challenge;
  REQUIRE(challenge != 0);
  CHECK(got->size <= first_ping.size());  // and with no more bytes than it sent.
  CHECK(ours.driver().count().dropped_unverified == 1);
  const auto updates_received = [&] { return ours.driver().protocol().stats().updates_received; };
  CHECK(updates_received() == 0);

  SECTION("the correct echo verifies the sender") {
    outsider.send(ours, outsider.echo_of("outsider", 9, challenge));
    outsider.send(ours, outsider.ping_of("outsider", 9, ours));
    got = outsider.await();
    REQUIRE(got);
    CHECK(has_ack(*got));
    CHECK(ours.driver().count().dropped_unverified == 1);
    CHECK(updates_received() == 1);

    // Packets from before the handshake now count as replays.
    outsider.send(ours, first_ping);
    CHECK(run_until(all.context, [&] { return ours.driver().count().dropped_repeated == 1; }));
  }
  SECTION(
      "updates that accompany the echo are accepted, but are not disclosed to other non-members") {
    forger invented(all.context, all.keyrings[0]);
    outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, challenge}, invented.address()));
    got = outsider.await();
    REQUIRE(got);
    CHECK(has_ack(*got));
    CHECK(updates_received() == 1);

    // The gossiped member responds, so its record enters our gossip queue.
    got = invented.await(
        [](const auto& each) { return std::holds_alternative<swim::ping>(each.packet.body); });
    REQUIRE(got);
    invented.send(ours, invented.echo_of("invented", 7, got->receipt.handshake.challenge));
    invented.send(ours,
                  invented.ack_of("invented", 7, std::get<swim::ping>(got->packet.body).sequence));
    REQUIRE(run_until(all.context, [&] { return ours.present() == 2; }));

    for (const std::size_t room : {std::size_t{130}, std::size_t{1000}}) {
      const auto request = outsider.challenge_of("another", 9, 4710, room);
      outsider.send(ours, request);
      got = outsider.await();
      REQUIRE(got);
      CHECK(got->receipt.handshake.echo == 4710);
      CHECK(got->size <= request.size());
      const bool discloses =
          std::any_of(got->packet.updates.begin(), got->packet.updates.end(),
                      [](const auto& u) { return u.member_name() == "invented"; });
      CHECK_FALSE(
          discloses);  // The requester may belong to another installation with the same key.
    }
  }
  SECTION("a wrong echo does not verify the sender") {
    outsider.send(ours, outsider.echo_of("outsider", 9, challenge + 1));
    outsider.send(ours, outsider.ping_of("outsider", 9, ours));
    got = outsider.await();
    REQUIRE(got);
    CHECK(got->receipt.handshake.challenge != 0);
    CHECK(ours.driver().count().dropped_unverified == 2);
  }
  SECTION("the echo does not verify another epoch of the sender") {
    outsider.send(ours, outsider.echo_of("outsider", 9, challenge));
    outsider.send(ours, outsider.ping_of("outsider", 10, ours));
    got = outsider.await();
    REQUIRE(got);
    CHECK(got->receipt.handshake.challenge != 0);
    CHECK(ours.driver().count().dropped_unverified == 2);
  }
}

TEST_CASE(
    "a wrong response to a handshake challenge triggers a new challenge only if it accompanies a "
    "request",
    "[encryption]") {
  // The sender may be echoing a challenge from before this member restarted, or a replayed one.
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  forger outsider(all.context, all.keyrings[0]);
  outsider.send(ours, outsider.echo_of("outsider", 9, 4710));
  outsider.send(ours, outsider.handshake_of("outsider", 9, {4712, 4710}));
  auto got = outsider.await();
  REQUIRE(got);
  CHECK(got->receipt.handshake.echo == 4712);
  CHECK(got->receipt.handshake.challenge == 0);
  CHECK(ours.driver().count().challenges_sent == 0);

  const auto first_ping = outsider.ping_of("outsider", 9, ours, {0, 4710});
  outsider.send(ours, first_ping);
  got = outsider.await();
  REQUIRE(got);
  CHECK(std::holds_alternative<std::monostate>(got->packet.body));
  CHECK(got->size <= first_ping.size());
  const auto challenge = got->receipt.handshake.challenge;
  REQUIRE(challenge != 0);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, challenge}));
  got = outsider.await();
  REQUIRE(got);
  CHECK(has_ack(*got));
}

TEST_CASE(
    "a member responds to a handshake challenge unless the response would be larger than the "
    "challenge",
    "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require, {1}, std::string(200, 'n'));
  forger outsider(all.context, all.keyrings[0]);
  // The member's name is longer than the sender's, so an echo may not fit into a short challenge.
  const auto small = outsider.ping_of("s", 9, ours, {4710, 0});
  outsider.send(ours, small);
  const auto got = outsider.await();
  REQUIRE(got);
  CHECK(got->receipt.handshake.echo == 4710);
  CHECK(got->receipt.handshake.challenge != 0);
  CHECK(got->size <= small.size());

  swim::packet bare;
  bare.from.name = "s";
  bare.from.epoch = 10;
  wire::codec other("test", all.keyrings[0]);
  std::vector<std::uint8_t> tiny;
  other.encode(bare, tiny, {4712, 0});
  outsider.send(ours, tiny);
  CHECK(run_until(all.context, [&] { return ours.driver().count().replies_withheld == 1; }));
}

TEST_CASE(
    "the first ping to a peer carries a challenge, and is resent if the peer challenges in turn",
    "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  forger outsider(all.context, all.keyrings[0]);
  const auto is_probe = [](const forger::received_packet& got) {
    const auto* sent_ping = std::get_if<swim::ping>(&got.packet.body);
    return sent_ping != nullptr && sent_ping->target == "invented";
  };

  // The sender gossips a member that has the sender's address, so the probes arrive there.
  const auto gossip = outsider.ping_of("outsider", 9, ours, {}, outsider.address());
  outsider.send(ours, gossip);
  auto got = outsider.await([](const auto& each) { return each.receipt.handshake.challenge != 0; });
  REQUIRE(got);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, got->receipt.handshake.challenge},
                                       outsider.address()));
  got = outsider.await(is_probe);
  REQUIRE(got);
  const auto challenge = got->receipt.handshake.challenge;
  const auto sequence = std::get<swim::ping>(got->packet.body).sequence;
  REQUIRE(challenge != 0);

  // The peer drops the ping and challenges in turn: the same ping comes again with the echo.
  outsider.send(ours, outsider.handshake_of("invented", 7, {4710, challenge}));
  got = outsider.await([](const auto& each) { return each.receipt.handshake.echo == 4710; });
  REQUIRE(got);
  REQUIRE(is_probe(*got));
  CHECK(std::get<swim::ping>(got->packet.body).sequence == sequence);
  CHECK(got->receipt.handshake.challenge == 0);

  // In case the echo was lost, the next packet carries it too.
  outsider.send(ours, outsider.ack_of("invented", 7, sequence));
  got = outsider.await([&](const auto& each) {
    return is_probe(each) && std::get<swim::ping>(each.packet.body).sequence > sequence;
  });
  REQUIRE(got);
  CHECK(got->receipt.handshake.challenge == 0);
  CHECK(got->receipt.handshake.echo == 4710);
  CHECK(ours.driver().protocol().stats().indirect_probes == 0);
}

TEST_CASE(
    "a sender that a verified peer vouches for skips the handshake, but its older packets are "
    "dropped as replays",
    "[encryption]") {
  encrypted_group group;
  peer& ours = group.add(encryption_mode::require);
  forger relay(group.context, group.keyrings[0]);
  forger invented(group.context, group.keyrings[0]);
  const auto recorded = invented.ping_of("invented", 7, ours);
  relay.trust(invented.ping_of("invented", 7, ours));

  relay.send(ours, relay.ping_of("relay", 7, ours, {}, invented.address()));
  auto got = relay.await([](const auto& each) { return each.receipt.handshake.challenge != 0; });
  REQUIRE(got);
  const wire::handshake_numbers echo{0, got->receipt.handshake.challenge};
  relay.send(ours, relay.ping_of("relay", 7, ours, echo, invented.address()));
  REQUIRE(relay.await(has_ack));

  invented.send(ours, recorded);
  CHECK(run_until(group.context, [&] { return ours.driver().count().dropped_repeated == 1; }));
  const auto unverified = ours.driver().count().dropped_unverified;
  invented.send(ours, invented.ping_of("invented", 7, ours));
  got = invented.await([](const auto& each) { return has_ack(each); });
  REQUIRE(got);
  CHECK(got->receipt.handshake.challenge == 0);
  CHECK(ours.driver().count().dropped_unverified == unverified);
}

TEST_CASE("a replayed packet from before a member's restart is dropped as unverified",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  peer& theirs = all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(2));
  REQUIRE(all.run_for_probes(2));
  // As if recorded from an earlier process: another epoch of the same name, encrypted with the
  // right key.
  forger recorder(all.context, all.keyrings[0]);
  const auto old_epoch = theirs.driver().protocol().self()->epoch - 1;
  for (int i = 0; i < 5; ++i)
    recorder.send(ours, recorder.ping_of("member-1", old_epoch, ours));
  CHECK(run_until(all.context, [&] { return ours.driver().count().dropped_unverified >= 5; }));
  CHECK(ours.present() == 2);
  CHECK(all.count_events(event_kind::suspected) == 0);
}

TEST_CASE("the key mismatch notice on a stream does not decode as a frame or as a datagram",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  // An encrypted frame that none of our keys decrypts.
  wire::codec junk("test", keyring_of(encryption_mode::require, {9}));
  swim::packet request;
  request.from.name = "outsider";
  request.from.epoch = 5;
  std::vector<std::uint8_t> bytes;
  junk.encode_frame(request, bytes, {4711, 0});
  asio::ip::tcp::socket caller(all.context);
  caller.connect(to_asio<asio::ip::tcp>(ours.driver().local_address(), false));
  asio::write(caller, asio::buffer(bytes));
  std::vector<std::uint8_t> notice(2000);
  std::size_t size = 0;
  caller.async_read_some(asio::buffer(notice), [&](std::error_code, std::size_t n) { size = n; });
  REQUIRE(run_until(all.context, [&] { return size > 0; }));
  notice.resize(size);
  // The frame is not a valid packet, even for a member with the key, so replaying it has no effect.
  wire::codec holder("test", all.keyrings[0]);
  swim::packet decoded;
  CHECK(holder.decode_frame(notice, decoded) == wire::decode_error::cannot_decrypt);
  CHECK(holder.decode(notice, decoded) == wire::decode_error::cannot_decrypt);
}

TEST_CASE("frames that were recorded on one encrypted stream are rejected on another",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  // An attacker opens a stream and sends frames that don't echo our challenge.
  wire::codec recorded("test", all.keyrings[0]);
  swim::packet request;
  request.from.name = "old";
  request.from.epoch = 5;
  request.body = swim::sync_request{true, false};
  std::vector<std::uint8_t> bytes;
  recorded.encode_frame(request, bytes, {0, 12345});
  asio::ip::tcp::socket caller(all.context);
  caller.connect(to_asio<asio::ip::tcp>(ours.driver().local_address(), false));
  asio::write(caller, asio::buffer(bytes));
  CHECK(run_until(all.context, [&] { return ours.driver().count().dropped_unverified == 1; }));
  CHECK(ours.driver().protocol().stats().syncs_served == 0);
  CHECK(ours.present() == 1);
}

}  // namespace
}  // namespace lifering::net
