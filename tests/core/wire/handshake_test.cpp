// The handshake in isolation, in virtual time. tests/core/net tests it between members on real
// sockets.
#include "wire/encryption/handshake.hpp"

#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "support/assertions/catch.hpp"
#include "wire/keys.hpp"

namespace lifering::wire::handshake_test {
namespace {

using namespace std::chrono_literals;
using step = stream_handshake::step;

constexpr base::time_point start{1h};

endpoint host(unsigned number) {
  return endpoint::v4({10, 0, 0, static_cast<std::uint8_t>(number)}, 7946);
}

swim::body ping(std::uint64_t sequence) {
  return swim::ping{sequence, "peer", 1};
}

/// A member that requires encryption.
struct test_member {
  explicit test_member(const std::string& name) : machine({}, fields(name), base::rng(1), start) {}

  static swim::record_fields fields(const std::string& name) {
    swim::record_fields result;
    result.name = name;
    result.epoch = 1;
    result.address = host(100);
    return result;
  }

  swim::packet packet_with(const swim::body& content) const {
    auto packet = empty_packet(*machine.self());
    packet.body = content;
    return packet;
  }

  std::vector<std::uint8_t> encode(const swim::body& content, const handshake_numbers& numbers) {
    std::vector<std::uint8_t> out;
    packet_codec.encode(packet_with(content), out, numbers);
    return out;
  }

  std::vector<std::uint8_t> frame(const swim::body& content, const handshake_numbers& numbers) {
    std::vector<std::uint8_t> out;
    packet_codec.encode_frame(packet_with(content), out, numbers);
    return out;
  }

  datagram_handshake::decision receive(bytes_view datagram, const endpoint& from,
                                       base::time_point now) {
    REQUIRE(packet_codec.decode(datagram, last) == decode_error::none);
    return datagrams.receive(last, from, now);
  }

  step receive(bytes_view frame, stream_handshake& on) {
    REQUIRE(packet_codec.decode_frame(frame, last) == decode_error::none);
    return on.receive(packet_codec, last);
  }

  /// The body that accompanies the echo of a challenge from that address.
  swim::body echo_challenge(const endpoint& by, base::time_point now, std::uint64_t number = 2) {
    std::vector<std::uint8_t> out;
    REQUIRE(datagrams.encode_reply({0, number}, by, true, 500, machine, now, out));
    REQUIRE(packet_codec.decode(out, last) == decode_error::none);
    return last.body;
  }

  std::uint64_t echo_for(const endpoint& to, base::time_point now) {
    return datagrams.numbers_for({}, to, now).echo;
  }

  swim::protocol machine;
  codec packet_codec{"c", testing::test_keyring(encryption_mode::require, {1})};
  datagram_handshake datagrams{packet_codec, 1400};
  swim::packet last;
};

TEST_CASE("the first ping to a peer is delivered in the third packet of the encryption handshake",
          "[wire][encryption]") {
  test_member us("us");
  test_member peer("peer");
  const auto first = us.encode(ping(7), us.datagrams.numbers_for(ping(7), host(2), start));
  auto decision = peer.receive(first, host(1), start);
  CHECK_FALSE(decision.deliver);
  std::vector<std::uint8_t> second;
  REQUIRE(peer.datagrams.encode_reply(decision.reply, host(1), false, first.size(), peer.machine,
                                      start, second));
  CHECK(second.size() <= first.size());
  decision = us.receive(second, host(2), start);
  CHECK(us.packet_codec.is_verified("peer", 1));
  std::vector<std::uint8_t> third;
  REQUIRE(us.datagrams.encode_reply(decision.reply, host(2), true, second.size(), us.machine, start,
                                    third));
  decision = peer.receive(third, host(1), start);
  CHECK(decision.deliver);
  CHECK(decision.reply.empty());
  CHECK(peer.last.body == ping(7));
}

TEST_CASE("a response to a handshake challenge carries gossip only if the recipient is a member",
          "[wire][encryption]") {
  const bool is_member = GENERATE(false, true);
  test_member us("us");
  swim::effects ignored;
  swim::update_command change{};
  change.metadata = "news";
  us.machine.handle(start, change, ignored);
  if (GENERATE(false, true)) us.datagrams.numbers_for(ping(7), host(2), start);
  std::vector<std::uint8_t> out;
  REQUIRE(us.datagrams.encode_reply({0, 2}, host(2), is_member, 500, us.machine, start, out));
  REQUIRE(us.packet_codec.decode(out, us.last) == decode_error::none);
  CHECK(us.last.updates.empty() == !is_member);
}

TEST_CASE(
    "a challenge response is accepted only from the challenged address, and for at most ten "
    "seconds",
    "[wire][encryption]") {
  test_member us("us");
  test_member peer("peer");
  const auto challenge = us.receive(peer.encode(ping(1), {}), host(2), start).reply.challenge;
  const auto echo = [&] { return peer.encode(ping(1), {0, challenge}); };
  CHECK_FALSE(us.receive(echo(), host(3), start).deliver);
  const auto delay = GENERATE(9999ms, 10000ms);
  CHECK(us.receive(echo(), host(2), start + delay).deliver == (delay < 10s));
}

TEST_CASE(
    "for two seconds after a peer's latest challenge, packets to that peer carry the challenge "
    "response",
    "[wire][encryption]") {
  test_member us("us");
  CHECK(us.echo_for(host(1), start) == 0);
  us.echo_challenge(host(1), start, 12);
  us.echo_challenge(host(2), start + 1s, 22);
  us.echo_challenge(host(1), start + 1500ms, 32);
  CHECK(us.echo_for(host(1), start + 1500ms) == 32);
  CHECK(us.echo_for(host(3), start + 1500ms) == 0);
  CHECK(us.echo_for(host(2), start + 3000ms) == 22);
  CHECK(us.echo_for(host(2), start + 3001ms) == 0);
  CHECK(us.echo_for(host(1), start + 3500ms) == 32);
  CHECK(us.echo_for(host(1), start + 3501ms) == 0);
}

TEST_CASE(
    "the handshake remembers only the last 32 requests sent and the last 32 challenges received",
    "[wire][encryption]") {
  test_member us("us");
  for (unsigned i = 1; i <= 33; ++i)
    us.datagrams.numbers_for(ping(i), host(i), start);
  for (unsigned i = 1; i <= 33; ++i)
    CHECK(us.echo_challenge(host(i), start, 2 * i) == (i == 1 ? swim::body{} : ping(i)));
  for (unsigned i = 1; i <= 33; ++i)
    CHECK(us.echo_for(host(i), start) == (i == 1 ? 0 : 2 * i));
}

TEST_CASE(
    "each challenge response resends the oldest remaining request that was sent to that peer in "
    "the last second",
    "[wire][encryption]") {
  test_member us("us");
  const auto record = swim::make_record({});
  us.datagrams.numbers_for(ping(1), host(1), start);
  us.datagrams.numbers_for(swim::view_delta{{{record}}, {}}, host(2), start);
  us.datagrams.numbers_for(ping(3), host(1), start);
  CHECK(us.echo_challenge(host(1), start + 1s) == ping(1));
  CHECK(us.echo_challenge(host(1), start + 1s) == ping(3));
  CHECK(us.echo_challenge(host(1), start + 1s) == swim::body{});
  CHECK(record->owners() == 2);
  CHECK(us.echo_challenge(host(2), start + 1001ms) == swim::body{});
  CHECK(record->owners() == 1);
}

TEST_CASE("acks, nacks and user messages are not resent in response to a handshake challenge",
          "[wire][encryption]") {
  test_member us("us");
  us.datagrams.numbers_for(swim::ack{1}, host(1), start);
  us.datagrams.numbers_for(swim::nack{1}, host(1), start);
  us.datagrams.numbers_for(swim::user_message{1, "text"}, host(1), start);
  CHECK(us.echo_challenge(host(1), start) == swim::body{});
}

TEST_CASE("a stream delivers a frame once, and a replay of the whole stream delivers nothing",
          "[wire][encryption]") {
  test_member us("us");
  test_member peer("peer");
  stream_handshake opener(true);
  stream_handshake acceptor(false);
  const auto first = us.frame({}, opener.begin());
  CHECK(opener.is_waiting());
  REQUIRE(peer.receive(first, acceptor) == step::send_challenge);
  CHECK_FALSE(peer.packet_codec.is_verified("us", 1));
  REQUIRE(us.receive(peer.frame({}, acceptor.challenge()), opener) == step::established);
  CHECK_FALSE(opener.is_waiting());
  CHECK(opener.has_proved_key());
  CHECK_FALSE(acceptor.has_proved_key());
  CHECK(peer.receive(us.frame({}, opener.echo()), acceptor) == step::ignore);
  CHECK(acceptor.has_proved_key());
  const auto frame = us.frame(ping(1), opener.echo());
  CHECK(peer.receive(frame, acceptor) == step::deliver);
  CHECK(peer.packet_codec.is_verified("us", 1));
  CHECK(peer.receive(frame, acceptor) == step::reject);

  test_member restarted("peer");
  stream_handshake replayed(false);
  REQUIRE(restarted.receive(first, replayed) == step::send_challenge);
  CHECK(restarted.receive(frame, replayed) == step::reject);
  CHECK_FALSE(restarted.packet_codec.is_verified("us", 1));
  CHECK_FALSE(replayed.has_proved_key());
}

}  // namespace
}  // namespace lifering::wire::handshake_test
