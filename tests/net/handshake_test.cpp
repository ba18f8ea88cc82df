// The handshake on real sockets: encrypted packets change nothing until their sender is verified.
#include <asio/ip/tcp.hpp>
#include <asio/write.hpp>

#include "net/encrypted_group.hpp"

namespace lifering::net {
namespace {

using test::encrypted_group;
using test::forger;
using test::has_ack;
using test::peer;
using test::ring_of;
using test::run_until;

TEST_CASE("A sender that is not known changes nothing before it has echoed a fresh number",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  forger outsider(all.context, all.rings[0]);

  const auto asked = outsider.ping_of("outsider", 9, ours);
  outsider.send(ours, asked);
  auto got = outsider.await();
  REQUIRE(got);
  CHECK(std::holds_alternative<std::monostate>(got->packet.body));  // Not answered, but challenged,
  const auto challenge = got->receipt.handshake.challenge;
  REQUIRE(challenge != 0);
  CHECK(got->size <= asked.size());  // and with no more bytes than it sent.
  CHECK(ours.driver().count().dropped_unverified == 1);
  const auto updates_received = [&] { return ours.driver().protocol().stats().updates_received; };
  CHECK(updates_received() == 0);

  SECTION("the echo verifies it") {
    outsider.send(ours, outsider.echo_of("outsider", 9, challenge));
    outsider.send(ours, outsider.ping_of("outsider", 9, ours));
    got = outsider.await();
    REQUIRE(got);
    CHECK(has_ack(*got));
    CHECK(ours.driver().count().dropped_unverified == 1);
    CHECK(updates_received() == 1);

    // Packets from before the handshake now count as replays.
    outsider.send(ours, asked);
    CHECK(run_until(all.context, [&] { return ours.driver().count().dropped_repeated == 1; }));
  }
  SECTION("what it says beside the echo counts, but our echo tells it to no other non-member") {
    forger invented(all.context, all.rings[0]);
    outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, challenge}, invented.address()));
    got = outsider.await();
    REQUIRE(got);
    CHECK(has_ack(*got));
    CHECK(updates_received() == 1);

    // The member that it has told of responds, and so becomes news for our gossip.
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
      const bool tells = std::any_of(got->packet.updates.begin(), got->packet.updates.end(),
                                     [](const auto& u) { return u.subject_name() == "invented"; });
      CHECK_FALSE(tells);  // The asker may belong to another installation with the same key.
    }
  }
  SECTION("another number doesn't") {
    outsider.send(ours, outsider.echo_of("outsider", 9, challenge + 1));
    outsider.send(ours, outsider.ping_of("outsider", 9, ours));
    got = outsider.await();
    REQUIRE(got);
    CHECK(got->receipt.handshake.challenge != 0);
    CHECK(ours.driver().count().dropped_unverified == 2);
  }
  SECTION("nor does it verify another epoch") {
    outsider.send(ours, outsider.echo_of("outsider", 9, challenge));
    outsider.send(ours, outsider.ping_of("outsider", 10, ours));
    got = outsider.await();
    REQUIRE(got);
    CHECK(got->receipt.handshake.challenge != 0);
    CHECK(ours.driver().count().dropped_unverified == 2);
  }
}

TEST_CASE("A wrong echo is asked for anew beside a question, and never else", "[encryption]") {
  // The sender may be echoing a challenge of an earlier sender of ours, or a replay of one.
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  forger outsider(all.context, all.rings[0]);
  outsider.send(ours, outsider.echo_of("outsider", 9, 4710));
  outsider.send(ours, outsider.handshake_of("outsider", 9, {4712, 4710}));
  auto got = outsider.await();
  REQUIRE(got);
  CHECK(got->receipt.handshake.echo == 4712);
  CHECK(got->receipt.handshake.challenge == 0);
  CHECK(ours.driver().count().challenges_sent == 0);

  const auto asked = outsider.ping_of("outsider", 9, ours, {0, 4710});
  outsider.send(ours, asked);
  got = outsider.await();
  REQUIRE(got);
  CHECK(std::holds_alternative<std::monostate>(got->packet.body));
  CHECK(got->size <= asked.size());
  const auto challenge = got->receipt.handshake.challenge;
  REQUIRE(challenge != 0);
  outsider.send(ours, outsider.ping_of("outsider", 9, ours, {0, challenge}));
  got = outsider.await();
  REQUIRE(got);
  CHECK(has_ack(*got));
}

TEST_CASE("A member answers a challenge at once, with no more bytes than it came with",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require, {1}, std::string(200, 'n'));
  forger outsider(all.context, all.rings[0]);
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
  wire::codec other("test", all.rings[0]);
  std::vector<std::uint8_t> tiny;
  other.encode(bare, tiny, {4712, 0});
  outsider.send(ours, tiny);
  CHECK(run_until(all.context, [&] { return ours.driver().count().replies_withheld == 1; }));
}

TEST_CASE(
    "The first ping to a sender comes with a challenge, and again when it is dropped for a "
    "handshake",
    "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  forger outsider(all.context, all.rings[0]);
  const auto is_probe = [](const forger::answer& got) {
    const auto* asked = std::get_if<swim::ping>(&got.packet.body);
    return asked != nullptr && asked->target == "invented";
  };

  // A member that the unknown sender tells of lives where the unknown sender does, so it will be
  // probed there.
  const auto told = outsider.ping_of("outsider", 9, ours, {}, outsider.address());
  outsider.send(ours, told);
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

  // Should the echo have been lost: the next packet has it too.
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
    "A sender that a verified one vouches for is heard at once, but nothing that it sent before",
    "[encryption]") {
  encrypted_group group;
  peer& ours = group.add(encryption_mode::require);
  forger teller(group.context, group.rings[0]);
  forger invented(group.context, group.rings[0]);
  const auto recorded = invented.ping_of("invented", 7, ours);
  teller.trust(invented.ping_of("invented", 7, ours));

  teller.send(ours, teller.ping_of("teller", 7, ours, {}, invented.address()));
  auto got = teller.await([](const auto& each) { return each.receipt.handshake.challenge != 0; });
  REQUIRE(got);
  const wire::handshake_numbers echo{0, got->receipt.handshake.challenge};
  teller.send(ours, teller.ping_of("teller", 7, ours, echo, invented.address()));
  REQUIRE(teller.await(has_ack));

  invented.send(ours, recorded);
  CHECK(run_until(group.context, [&] { return ours.driver().count().dropped_repeated == 1; }));
  const auto unverified = ours.driver().count().dropped_unverified;
  invented.send(ours, invented.ping_of("invented", 7, ours));
  got = invented.await([](const auto& each) { return has_ack(each); });
  REQUIRE(got);
  CHECK(got->receipt.handshake.challenge == 0);
  CHECK(ours.driver().count().dropped_unverified == unverified);
}

TEST_CASE("A packet of a known member that was recorded in its earlier epoch is worth nothing",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  peer& theirs = all.add_joined(encryption_mode::require);
  REQUIRE(all.all_see(2));
  REQUIRE(all.live_for(2));
  // As if recorded in a sender before: another epoch of the same name, encrypted with the right
  // key.
  forger recorder(all.context, all.rings[0]);
  const auto old_epoch = theirs.driver().protocol().self()->epoch - 1;
  for (int i = 0; i < 5; ++i)
    recorder.send(ours, recorder.ping_of("member-1", old_epoch, ours));
  CHECK(run_until(all.context, [&] { return ours.driver().count().dropped_unverified >= 5; }));
  CHECK(ours.present() == 2);
  CHECK(all.count_events(event_kind::superseded) == 0);
  CHECK(all.count_events(event_kind::suspected) == 0);
}

TEST_CASE("The frame that refuses an unknown sender's stream is worth nothing as a datagram",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  // An encrypted frame that no key of ours opens.
  wire::codec junk("test", ring_of(encryption_mode::require, {9}));
  swim::packet request;
  request.from.name = "outsider";
  request.from.epoch = 5;
  std::vector<std::uint8_t> bytes;
  junk.encode(request, bytes, {4711, 0});
  asio::ip::tcp::socket caller(all.context);
  caller.connect(to_asio<asio::ip::tcp>(ours.driver().local_address(), false));
  asio::write(caller, asio::buffer(bytes));
  std::vector<std::uint8_t> answer(2000);
  std::size_t size = 0;
  caller.async_read_some(asio::buffer(answer), [&](std::error_code, std::size_t n) { size = n; });
  REQUIRE(run_until(all.context, [&] { return size > 0; }));
  answer.resize(size);
  // The frame is no packet, even for a member with the key, so replaying it changes nothing.
  wire::codec holder("test", all.rings[0]);
  swim::packet said;
  CHECK(holder.decode_frame(answer, said) == wire::decode_error::cannot_decrypt);
  CHECK(holder.decode(answer, said) == wire::decode_error::cannot_decrypt);
}

TEST_CASE("Frames that were recorded on one encrypted stream are refused on another",
          "[encryption]") {
  encrypted_group all;
  peer& ours = all.add(encryption_mode::require);
  // An attacker opens a stream and sends frames that don't echo our challenge.
  wire::codec recorded("test", all.rings[0]);
  swim::packet request;
  request.from.name = "old";
  request.from.epoch = 5;
  request.body = swim::sync_request{true, false};
  std::vector<std::uint8_t> bytes;
  recorded.encode(request, bytes, {0, 12345});
  asio::ip::tcp::socket caller(all.context);
  caller.connect(to_asio<asio::ip::tcp>(ours.driver().local_address(), false));
  asio::write(caller, asio::buffer(bytes));
  CHECK(run_until(all.context, [&] { return ours.driver().count().dropped_unverified == 1; }));
  CHECK(ours.driver().protocol().stats().syncs_served == 0);
  CHECK(ours.present() == 1);
}

}  // namespace
}  // namespace lifering::net
