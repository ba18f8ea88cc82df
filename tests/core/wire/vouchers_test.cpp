// Senders that count as verified because a verified peer vouches for them.
#include "wire/encryption/vouchers.hpp"

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "support/assertions/catch.hpp"
#include "wire/codec.hpp"
#include "wire/encryption/cipher.hpp"
#include "wire/keys.hpp"

namespace vouchers_test {

using lifering::encryption_mode;
using lifering::endpoint;
using lifering::member_state;
using lifering::wire::codec;
using lifering::wire::decode_error;
using lifering::wire::testing::test_keyring;
namespace swim = lifering::swim;
namespace wire = lifering::wire;

namespace {

using bytes = std::vector<std::uint8_t>;

swim::record_ptr record_of(const std::string& name) {
  swim::record_fields result;
  result.name = name;
  result.epoch = 1;
  result.incarnation = 1;
  result.address = endpoint::v4({10, 0, 0, 1}, 7946);
  return swim::make_record(result);
}

swim::update alive(const std::string& name) {
  swim::update result;
  result.record = record_of(name);
  result.incarnation = 1;
  return result;
}

/// One process of a member. All processes have the same key.
struct node {
  std::string name;
  codec packet_codec;

  explicit node(std::string node_name, encryption_mode mode = encryption_mode::require)
      : name(std::move(node_name)), packet_codec("cluster", test_keyring(mode, {1})) {}

  swim::packet make_packet(swim::body content = {}) const {
    swim::packet result;
    result.from.name = name;
    result.from.epoch = 1;
    result.body = std::move(content);
    return result;
  }

  bytes encode(const swim::packet& content) {
    bytes out;
    packet_codec.encode(content, out);
    return out;
  }

  bytes encode_ack() { return encode(make_packet(swim::ack{1})); }

  decode_error receive(const bytes& datagram) {
    swim::packet received;
    return packet_codec.decode(datagram, received);
  }

  /// Decodes a packet, marks its sender as verified and accepts its vouchers.
  void receive_and_verify(const bytes& datagram) {
    swim::packet received;
    REQUIRE(packet_codec.decode(datagram, received) == decode_error::none);
    verify(received);
  }

  void receive_frame_and_verify(const bytes& frame) {
    swim::packet received;
    REQUIRE(packet_codec.decode_frame(frame, received) == decode_error::none);
    verify(received);
  }

  bool has_verified(const std::string& member_name) const {
    return packet_codec.is_verified(member_name, 1);
  }

 private:
  void verify(const swim::packet& received) {
    packet_codec.mark_verified(received.from);
    packet_codec.accept_vouchers(received);
  }
};

/// The sender that is vouched for, the member that vouches, and the receiver.
struct three_nodes {
  node sender{"sender"};
  node relay{"relay"};
  node receiver{"receiver"};
};

/// One packet of each kind that can carry a member's record.
std::vector<swim::packet> packets_about(const std::string& member_name, const node& relay,
                                        member_state state) {
  const swim::view_entry entry{record_of(member_name), 1, state};
  swim::packet gossip = relay.make_packet(swim::ping{1, "receiver", 1});
  gossip.updates.push_back(alive(member_name));
  return {gossip, relay.make_packet(swim::view_entries{{entry}, true}),
          relay.make_packet(swim::view_delta{{entry}, {}})};
}

}  // namespace

TEST_CASE(
    "gossip about a verified sender lets the receiver accept that sender's later packets without a "
    "handshake",
    "[wire][encryption]") {
  for (std::size_t kind = 0; kind < 3; ++kind) {
    CAPTURE(kind);
    three_nodes all;
    auto& [sender, relay, receiver] = all;
    std::vector<bytes> sent;
    for (int i = 0; i < 10; ++i)
      sent.push_back(sender.encode_ack());
    relay.receive_and_verify(sent[4]);
    const auto gossip = packets_about("sender", relay, member_state::suspect)[kind];
    receiver.receive_and_verify(relay.encode(gossip));
    CHECK(receiver.has_verified("sender"));
    for (const std::size_t old : {0U, 3U, 4U})
      CHECK(receiver.receive(sent[old]) == decode_error::repeated);
    for (const std::size_t later : {5U, 9U, 8U}) {
      CHECK(receiver.receive(sent[later]) == decode_error::none);
      CHECK(receiver.packet_codec.last_receipt().verified);
    }

    // The receiver vouches in turn, with the latest number that it has seen.
    node further("further");
    further.receive_and_verify(
        receiver.encode(packets_about("sender", receiver, member_state::alive)[kind]));
    CHECK(further.has_verified("sender"));
    CHECK(further.receive(sent[9]) == decode_error::repeated);
    CHECK(further.receive(sender.encode_ack()) == decode_error::none);
  }
}

TEST_CASE(
    "gossip about an unverified, failed or departed sender does not exempt that sender from the "
    "handshake",
    "[wire][encryption]") {
  for (std::size_t kind = 0; kind < 3; ++kind) {
    CAPTURE(kind);
    three_nodes all;
    auto& [sender, relay, receiver] = all;
    REQUIRE(relay.receive(sender.encode_ack()) ==
            decode_error::none);  // Received, but not verified.
    receiver.receive_and_verify(
        relay.encode(packets_about("sender", relay, member_state::alive)[kind]));
    CHECK_FALSE(receiver.has_verified("sender"));
    // A voucher from an earlier packet does not apply to this sender.
    node other("other");
    relay.receive_and_verify(other.encode_ack());
    receiver.receive_and_verify(
        relay.encode(packets_about("other", relay, member_state::alive)[kind]));
    REQUIRE(receiver.has_verified("other"));
    receiver.receive_and_verify(
        relay.encode(packets_about("sender", relay, member_state::alive)[kind]));
    CHECK_FALSE(receiver.has_verified("sender"));
    relay.receive_and_verify(sender.encode_ack());
    if (kind == 0) continue;  // Failed and left updates have no record.
    node without_vouchers("relay");
    for (const auto state : {member_state::failed, member_state::left}) {
      const auto gossip = packets_about("sender", relay, state)[kind];
      CHECK(relay.encode(gossip).size() == without_vouchers.encode(gossip).size());
      wire::replay_guard guard(1);  // A receiver would also ignore such a voucher.
      wire::accept_vouchers(gossip, std::vector<std::uint64_t>{1}, guard);
      CHECK_FALSE(guard.is_verified("sender", 1));
    }
  }
}

TEST_CASE(
    "gossip that is unencrypted or comes from an unverified peer exempts no sender from the "
    "handshake",
    "[wire][encryption]") {
  three_nodes all;
  auto& [sender, relay, receiver] = all;
  relay.receive_and_verify(sender.encode_ack());
  const auto gossip = packets_about("sender", relay, member_state::alive).front();
  REQUIRE(receiver.receive(relay.encode(gossip)) == decode_error::none);
  CHECK_FALSE(receiver.has_verified("sender"));

  node plain("plain", encryption_mode::off);
  plain.receive_and_verify(sender.encode_ack());
  const auto in_clear = plain.encode(packets_about("sender", plain, member_state::alive).front());
  node open("open", encryption_mode::accept);
  CHECK(open.receive(in_clear) == decode_error::none);
  node without_vouchers("plain", encryption_mode::off);
  CHECK(in_clear == without_vouchers.encode(
                        packets_about("sender", without_vouchers, member_state::alive).front()));
  CHECK_FALSE(open.has_verified("sender"));
}

TEST_CASE(
    "a sender that was verified through a peer's gossip is unverified again after it restarts",
    "[wire][encryption]") {
  three_nodes all;
  auto& [sender, relay, receiver] = all;
  relay.receive_and_verify(sender.encode_ack());
  receiver.receive_and_verify(
      relay.encode(packets_about("sender", relay, member_state::alive).front()));
  swim::packet next = sender.make_packet(swim::ack{1});
  next.from.epoch = 2;
  CHECK(receiver.receive(sender.encode(next)) == decode_error::none);
  CHECK_FALSE(receiver.packet_codec.last_receipt().verified);
}

TEST_CASE(
    "gossip in a stream frame vouches for all verified senders in it, but a datagram only for as "
    "many as fit",
    "[wire][encryption]") {
  const std::size_t packets_sent =
      GENERATE(std::size_t{1}, std::size_t{300});  // One or two bytes each.
  constexpr std::size_t count = 200;
  node relay("relay");
  swim::packet view = relay.make_packet();
  swim::view_entries body;
  for (std::size_t i = 0; i < count; ++i) {
    const auto name = "sender-" + std::to_string(i);
    node sender(name);
    bytes last;
    for (std::size_t k = 0; k < packets_sent; ++k)
      last = sender.encode_ack();
    // Every tenth is unknown to the relay.
    if (i % 10 != 3) relay.receive_and_verify(last);
    body.entries.push_back({record_of(name), 1, member_state::alive});
  }
  view.body = std::move(body);

  const auto datagram = relay.encode(view);
  CHECK(datagram.size() <= relay.packet_codec.overhead() + swim::size_bound(view));
  node without_vouchers("relay");
  CHECK(datagram.size() <= without_vouchers.encode(view).size() + wire::max_vouchers_size);
  node few("few");
  few.receive_and_verify(datagram);
  bytes frame;
  relay.packet_codec.encode_frame(view, frame);
  node all("all");
  all.receive_frame_and_verify(frame);
  std::size_t by_datagram = 0;
  for (std::size_t i = 0; i < count; ++i) {
    const auto name = "sender-" + std::to_string(i);
    CHECK(all.has_verified(name) == (i % 10 != 3));
    by_datagram += few.has_verified(name) ? 1U : 0U;
  }
  const std::size_t numbers = (wire::max_vouchers_size - 5) / (packets_sent == 1 ? 1 : 2);
  CHECK(by_datagram <= numbers);
  CHECK(by_datagram >= numbers * 8 / 10);
}

TEST_CASE(
    "a packet can vouch only for present members whose records it carries, whatever packet numbers "
    "it lists",
    "[wire][encryption]") {
  swim::update suspected = alive("doubted");
  suspected.kind = swim::update_kind::suspect;
  swim::packet gossip;
  gossip.updates = {suspected, alive("first")};
  gossip.body = swim::view_entries{{{record_of("gone"), 1, member_state::failed},
                                    {record_of("unheard"), 1, member_state::alive},
                                    {record_of("last"), 1, member_state::alive}},
                                   true};
  const auto largest = ~std::uint64_t{0};
  const std::vector<std::uint64_t> numbers{5, 6, 0, largest, 7, largest};
  wire::replay_guard guard(8);
  wire::accept_vouchers(gossip, numbers, guard);
  CHECK(guard.size() == 2);
  CHECK(guard.last_verified("first", 1) == 5);
  CHECK(guard.last_verified("last", 1) == largest);
  CHECK_FALSE(guard.accept("first", 1, 5));
  CHECK(guard.accept("first", 1, 6));
  CHECK_FALSE(guard.accept("last", 1, 1));
  CHECK_FALSE(guard.accept("last", 1, largest));
}

}  // namespace vouchers_test
