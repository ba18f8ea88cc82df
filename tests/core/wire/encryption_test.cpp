// Encrypted packets: their format, which ones are accepted, and the replay window.
#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/rng.hpp"
#include "support/assertions/catch.hpp"
#include "wire/codec.hpp"
#include "wire/encryption/cipher.hpp"
#include "wire/encryption/vouchers.hpp"
#include "wire/keys.hpp"
#include "wire/random_packet.hpp"

namespace encryption_test {

using lifering::encryption_mode;
using lifering::keyring;
using lifering::base::rng;
using lifering::wire::bytes_view;
using lifering::wire::codec;
using lifering::wire::decode_error;
using lifering::wire::testing::as_received;
using lifering::wire::testing::extent;
using lifering::wire::testing::random_packet;
using lifering::wire::testing::test_key;
namespace swim = lifering::swim;
namespace wire = lifering::wire;

namespace {

using bytes = std::vector<std::uint8_t>;

bytes encoded(codec& packet_codec, const swim::packet& packet) {
  bytes out;
  packet_codec.encode(packet, out);
  return out;
}

swim::packet ping_from(std::string name, std::uint64_t epoch = 1) {
  swim::packet result;
  result.from.name = std::move(name);
  result.from.epoch = epoch;
  result.body = swim::ping{17, "target", 65'536};
  return result;
}

/// A node with keys of these bytes, the first of which encrypts.
struct node {
  std::shared_ptr<keyring> keys;
  codec packet_codec;

  explicit node(encryption_mode mode, const std::vector<std::uint8_t>& key_bytes)
      : keys(lifering::wire::testing::test_keyring(mode, key_bytes)),
        packet_codec("cluster", keys) {}

  decode_error receive_from(node& sender) {
    swim::packet received;
    return packet_codec.decode(encoded(sender.packet_codec, ping_from("a")), received);
  }
};

bool contains(const bytes& where, std::string_view what) {
  return std::search(where.begin(), where.end(), what.begin(), what.end()) != where.end();
}

}  // namespace

TEST_CASE(
    "an encrypted packet survives a round trip, hides its content and stays within its size bound",
    "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  rng random(11);
  for (int i = 0; i < 2'000; ++i) {
    auto sent = random_packet(random, i % 50 == 0 ? extent::hostile : extent::small);
    sent.from.name = "the name of the sender";
    const auto out = encoded(sender.packet_codec, sent);
    REQUIRE(out.size() <= sender.packet_codec.overhead() + swim::size_bound(sent));
    REQUIRE_FALSE(contains(out, sent.from.name));
    sent.from.epoch = static_cast<std::uint64_t>(i);  // Each from a different sender.
    REQUIRE(receiver.packet_codec.decode(encoded(sender.packet_codec, sent), received) ==
            decode_error::none);
    REQUIRE((received == as_received(sent)));
    REQUIRE(receiver.packet_codec.last_receipt().encrypted);
  }
}

TEST_CASE(
    "a codec with a keyring reserves space for encryption overhead even while encryption is off",
    "[wire][encryption]") {
  node one(encryption_mode::off, {1});
  const std::size_t header = 10 + std::string("cluster").size();
  CHECK(one.packet_codec.overhead() == header + 24 + 16 + 9 + wire::max_vouchers_size);
  CHECK_FALSE(one.packet_codec.encrypts());
  one.keys->set_mode(encryption_mode::accept);
  CHECK(one.packet_codec.overhead() == header + 24 + 16 + 9 + wire::max_vouchers_size);
  CHECK(one.packet_codec.encrypts());
  CHECK(codec("cluster").overhead() == header);
  CHECK_FALSE(codec("cluster").encrypts());
}

TEST_CASE("an encrypted packet is rejected if it is modified, truncated or extended",
          "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  auto out = encoded(sender.packet_codec, ping_from("a"));
  for (std::size_t bit = 0; bit < out.size() * 8; ++bit) {
    const auto mask = static_cast<std::uint8_t>(1U << (bit % 8));
    out[bit / 8] ^= mask;
    REQUIRE(receiver.packet_codec.decode(out, received) != decode_error::none);
    out[bit / 8] ^= mask;
  }
  for (std::size_t size = 0; size < out.size(); ++size) {
    REQUIRE(receiver.packet_codec.decode(bytes_view(out).first(size), received) !=
            decode_error::none);
  }
  out.push_back(0);
  REQUIRE(receiver.packet_codec.decode(out, received) == decode_error::trailing_bytes);
  out.pop_back();
  CHECK(receiver.packet_codec.decode(out, received) == decode_error::none);
}

TEST_CASE(
    "a key mismatch notice carries the sender's rank in cleartext, and never decodes as a packet",
    "[wire][encryption]") {
  node sender(GENERATE(encryption_mode::off, encryption_mode::accept, encryption_mode::require),
              {1});
  node receiver(GENERATE(encryption_mode::off, encryption_mode::accept, encryption_mode::require),
                {2});
  std::vector<std::uint8_t> notice;
  const swim::rank own{GENERATE(false, true), 0x0102030405};
  sender.packet_codec.encode_key_mismatch(own, notice);
  CHECK((wire::rank_in(notice) == own));
  const std::uint8_t flags = own.is_starting ? 0x80 : 0;
  CHECK(std::vector(notice.end() - 9, notice.end()) ==
        std::vector<std::uint8_t>{0, flags, 0, 0, 1, 2, 3, 4, 5});
  swim::packet received;
  CHECK(receiver.packet_codec.decode_frame(notice, received) ==
        (sender.packet_codec.encrypts() ? decode_error::cannot_decrypt
                                        : decode_error::not_encrypted));
  CHECK((wire::rank_in(encoded(sender.packet_codec, ping_from("a"))) == swim::rank{}));
  CHECK((wire::rank_in(bytes_view(notice).first(notice.size() - 1)) == swim::rank{}));
}

TEST_CASE("an encrypted packet is rejected if the version in its header is modified",
          "[wire][encryption]") {
  node sender(encryption_mode::accept, {1});
  node receiver(encryption_mode::accept, {1});
  swim::packet received;
  auto out = encoded(sender.packet_codec, ping_from("a"));
  out[2] = 200;  // Without encryption, this version would still be accepted.
  CHECK(receiver.packet_codec.decode(out, received) == decode_error::cannot_decrypt);
}

TEST_CASE(
    "encryption mode accept interoperates with off and require, but a missing or wrong key is "
    "rejected",
    "[wire][encryption]") {
  node plain(encryption_mode::off, {});
  node off(encryption_mode::off, {1});
  node accept(encryption_mode::accept, {1});
  node require(encryption_mode::require, {1});
  node outsider(encryption_mode::require, {2});

  CHECK(off.receive_from(plain) == decode_error::none);
  CHECK(off.receive_from(accept) == decode_error::none);
  CHECK(accept.receive_from(off) == decode_error::none);
  CHECK(accept.receive_from(require) == decode_error::none);
  CHECK(require.receive_from(accept) == decode_error::none);
  CHECK(require.receive_from(off) == decode_error::not_encrypted);
  CHECK(plain.receive_from(require) == decode_error::cannot_decrypt);
  CHECK(require.receive_from(outsider) == decode_error::cannot_decrypt);
  CHECK(off.receive_from(outsider) == decode_error::cannot_decrypt);
}

TEST_CASE("no packet is lost during the add, use and remove steps of a key rotation",
          "[wire][encryption]") {
  node a(encryption_mode::require, {1});
  node b(encryption_mode::require, {1});
  const auto both_ways = [&] {
    swim::packet received;
    CHECK(b.packet_codec.decode(encoded(a.packet_codec, ping_from("a")), received) ==
          decode_error::none);
    CHECK(a.packet_codec.decode(encoded(b.packet_codec, ping_from("b")), received) ==
          decode_error::none);
  };
  const auto old_id = test_key(1)->id();
  const auto new_id = test_key(2)->id();
  for (node* each : {&a, &b}) {
    each->keys->add(lifering::wire::testing::test_key_text(2));
    both_ways();
  }
  for (node* each : {&a, &b}) {
    each->keys->use(new_id);
    both_ways();
  }
  for (node* each : {&a, &b}) {
    each->keys->remove(old_id);
    both_ways();
  }
}

TEST_CASE("a replayed packet is dropped, and a reordered packet within the window is accepted",
          "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  std::vector<bytes> sent;
  for (int i = 0; i < 5'000; ++i)
    sent.push_back(encoded(sender.packet_codec, ping_from("a")));

  CHECK(receiver.packet_codec.decode(sent[1], received) == decode_error::none);
  CHECK(receiver.packet_codec.decode(sent[1], received) == decode_error::repeated);
  CHECK(receiver.packet_codec.decode(sent[0], received) == decode_error::none);
  CHECK(receiver.packet_codec.decode(sent[0], received) == decode_error::repeated);
  CHECK(receiver.packet_codec.decode(sent[4'999], received) == decode_error::none);
  CHECK(receiver.packet_codec.decode(sent[4'999 - 4'095], received) == decode_error::none);
  CHECK(receiver.packet_codec.decode(sent[4'999 - 4'096], received) == decode_error::repeated);
}

TEST_CASE("replay detection starts afresh each time a sender restarts", "[wire][encryption]") {
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  for (std::uint64_t epoch = 1; epoch <= 3; ++epoch) {
    node instance(encryption_mode::require, {1});
    const auto out = encoded(instance.packet_codec, ping_from("a", epoch));
    CHECK(receiver.packet_codec.decode(out, received) == decode_error::none);
    CHECK(receiver.packet_codec.decode(out, received) == decode_error::repeated);
  }
}

TEST_CASE("a packet that fails to decrypt is not recorded in the replay window",
          "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {2});
  swim::packet received;
  const auto out = encoded(sender.packet_codec, ping_from("a"));
  CHECK(receiver.packet_codec.decode(out, received) == decode_error::cannot_decrypt);
  receiver.keys->add(lifering::wire::testing::test_key_text(1));
  CHECK(receiver.packet_codec.decode(out, received) == decode_error::none);
}

TEST_CASE("once a sender is verified, its earlier packets are dropped as replays",
          "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  std::vector<bytes> sent;
  for (int i = 0; i < 200; ++i)
    sent.push_back(encoded(sender.packet_codec, ping_from("a")));
  REQUIRE(receiver.packet_codec.decode(sent[3], received) == decode_error::none);
  CHECK_FALSE(receiver.packet_codec.last_receipt().verified);
  REQUIRE(receiver.packet_codec.decode(sent[100], received) == decode_error::none);
  receiver.packet_codec.mark_verified(received.from);
  CHECK(receiver.packet_codec.last_receipt().verified);
  for (const auto old : {0, 4, 63, 64, 99, 100}) {
    CHECK(receiver.packet_codec.decode(sent[static_cast<std::size_t>(old)], received) ==
          decode_error::repeated);
  }
  for (const auto later : {101, 127, 128, 199}) {
    REQUIRE(receiver.packet_codec.decode(sent[static_cast<std::size_t>(later)], received) ==
            decode_error::none);
    CHECK(receiver.packet_codec.last_receipt().verified);
  }
  // Another sender of that name needs its own handshake.
  REQUIRE(receiver.packet_codec.decode(encoded(sender.packet_codec, ping_from("a", 2)), received) ==
          decode_error::none);
  CHECK_FALSE(receiver.packet_codec.last_receipt().verified);
}

TEST_CASE(
    "an encrypted packet carries its handshake challenge, challenge response and packet number",
    "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  bytes out;
  sender.packet_codec.encode_frame(ping_from("a"), out, {0x1234'5678'9abc'def1, 77});
  REQUIRE(receiver.packet_codec.decode_frame(out, received) == decode_error::none);
  CHECK(receiver.packet_codec.last_receipt().handshake.challenge == 0x1234'5678'9abc'def1);
  CHECK(receiver.packet_codec.last_receipt().handshake.echo == 77);
  CHECK(receiver.packet_codec.last_receipt().number == 1);
  // For frames, the stream detects replays instead of the codec.
  CHECK(receiver.packet_codec.decode_frame(out, received) == decode_error::none);
  REQUIRE(receiver.packet_codec.decode(encoded(sender.packet_codec, ping_from("a")), received) ==
          decode_error::none);
  CHECK(receiver.packet_codec.last_receipt().handshake.challenge == 0);
  CHECK(receiver.packet_codec.last_receipt().handshake.echo == 0);
}

TEST_CASE("a stream frame cannot be replayed as a datagram, nor a datagram as a frame",
          "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  const wire::handshake_numbers numbers{GENERATE(0U, 4U, 5U), GENERATE(0U, 6U, 7U)};
  CAPTURE(numbers.challenge, numbers.echo);
  bytes datagram, frame;
  sender.packet_codec.encode(ping_from("a"), datagram, numbers);
  sender.packet_codec.encode_frame(ping_from("a"), frame, numbers);
  CHECK(receiver.packet_codec.decode(frame, received) == decode_error::repeated);
  CHECK(receiver.packet_codec.decode_frame(datagram, received) == decode_error::repeated);
  CHECK(receiver.packet_codec.decode(datagram, received) == decode_error::none);
  CHECK(receiver.packet_codec.decode_frame(frame, received) == decode_error::none);
}

TEST_CASE("encode_within() pads a packet up to the size limit, and never exceeds it",
          "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  node receiver(encryption_mode::require, {1});
  swim::packet received;
  swim::packet bare;
  bare.from.name = "a";
  bare.from.epoch = 1;
  const auto smallest = encoded(sender.packet_codec, bare).size() + 9;  // With a challenge.
  for (std::size_t size = smallest - 3; size < smallest + 400; ++size) {
    bytes out;
    const bool fits = sender.packet_codec.encode_within(bare, {6, 0}, size, out);
    CAPTURE(size);
    REQUIRE(fits == (size >= smallest));
    REQUIRE(out.size() <= size);
    if (!fits) {
      REQUIRE(out.empty());
      continue;
    }
    REQUIRE(out.size() + 5 >= std::min(size, smallest + 400));
    REQUIRE(receiver.packet_codec.decode(out, received) == decode_error::none);
    REQUIRE((received == bare));
  }
}

TEST_CASE("each encrypted packet has a distinct nonce", "[wire][encryption]") {
  node sender(encryption_mode::require, {1});
  std::vector<bytes> nonces;
  const std::size_t at = 10 + std::string("cluster").size();
  for (int i = 0; i < 1'000; ++i) {
    const auto out = encoded(sender.packet_codec, ping_from("a"));
    nonces.emplace_back(out.begin() + static_cast<std::ptrdiff_t>(at),
                        out.begin() + static_cast<std::ptrdiff_t>(at + wire::nonce_size));
  }
  std::sort(nonces.begin(), nonces.end());
  CHECK(std::adjacent_find(nonces.begin(), nonces.end()) == nonces.end());
}

}  // namespace encryption_test
