// The secure channel, between two ends in memory.
#include "wire/encryption/secure_channel.hpp"

#include <sodium.h>

#include <utility>

#include "base/bytes.hpp"
#include "support/assertions/catch.hpp"
#include "wire/keys.hpp"

namespace lifering::wire::channel_tests {
namespace {

using frames = std::vector<std::string>;

constexpr channel_protocol echo{.magic = "echo",
                                .name = "echo",
                                .version = 3,
                                .oldest_version = 2,
                                .oldest_reader = 1,
                                .max_frame = 2000};

std::shared_ptr<keyring> keyring_with(std::uint8_t key,
                                      encryption_mode mode = encryption_mode::require) {
  return wire::testing::test_keyring(mode, {key});
}

std::string with_length(const std::string& body) {
  std::string bytes;
  base::append_little_endian(bytes, body.size(), 8);
  return bytes + body;
}

/// One end of a connection, and what it has received.
struct channel_end : secure_channel {
  using secure_channel::secure_channel;

  /// Returns the error, if any.
  std::error_code read(std::string_view bytes) {
    std::span<char> rest = unread.append(bytes);
    while (const auto frame = receive(rest))
      received.emplace_back(*frame);
    unread.erase(0, unread.size() - rest.size());
    return status().error();
  }
  std::string take_output() {
    written += output();
    return std::exchange(output(), {});
  }
  std::string frame_of(std::string_view body) {
    send(body);
    return take_output();
  }

  frames received;
  std::string unread, written;
};

struct channel_pair {
  explicit channel_pair(std::shared_ptr<keyring> dialing = keyring_with(1),
                        std::shared_ptr<keyring> accepting = keyring_with(1))
      : dialer(echo, std::move(dialing), true, "dialer"),
        acceptor(echo, std::move(accepting), false, "acceptor") {}

  /// Returns whether both hellos have arrived.
  bool shake_hands() {
    acceptor.read(dialer.take_output());
    dialer.read(acceptor.take_output());
    acceptor.read(dialer.take_output());
    return std::exchange(dialer.received, {}) == frames{"acceptor"} &&
           std::exchange(acceptor.received, {}) == frames{"dialer"};
  }

  channel_end dialer, acceptor;
};

TEST_CASE("small frames around a large one don't double a channel's buffer") {
  const auto keys = GENERATE(true, false) ? keyring_with(1) : nullptr;
  channel_pair ends(keys, keys);
  REQUIRE(ends.shake_hands());
  ends.dialer.send("small");
  ends.dialer.send(std::string(1 << 20, 'x'));
  for (int i = 0; i < 100; ++i)
    ends.dialer.send("small");
  CHECK(ends.dialer.output().capacity() < ends.dialer.output().size() * 5 / 4);
}

TEST_CASE("a channel delivers frames however they are split, and hides them if it has a key") {
  const auto keys = GENERATE(true, false) ? keyring_with(1) : nullptr;
  channel_pair ends(keys, keys);
  REQUIRE(ends.shake_hands());
  const frames sent{"a secret", "", std::string(1000, 'x')};
  for (const std::string& body : sent) {
    for (const char each : ends.dialer.frame_of(body))
      ends.acceptor.read({&each, 1});
    ends.acceptor.send(body);
  }
  ends.dialer.read(ends.acceptor.take_output());
  CHECK(ends.acceptor.received == sent);
  CHECK(ends.dialer.received == sent);
  CHECK((ends.dialer.written.find("a secret") == std::string::npos) == (keys != nullptr));
}

// Greetings are random, so this computes the expected bytes instead of recording them.
TEST_CASE("a channel's greeting, key derivation and nonces follow the documented format") {
  const auto keys = keyring_with(1);
  const std::string id = keys->ids().at(0);
  const auto encrypted = [&](const std::string& purpose, std::uint8_t number, std::string body) {
    std::array<std::uint8_t, 32> key{};
    keys->derive(id, purpose, key).or_throw();
    const std::array<std::uint8_t, 12> nonce{number};
    auto* bytes = reinterpret_cast<std::uint8_t*>(body.append(16, '\0').data());
    crypto_aead_chacha20poly1305_ietf_encrypt(bytes, nullptr, bytes, body.size() - 16, nullptr, 0,
                                              nullptr, nonce.data(), key.data());
    return with_length(body);
  };
  channel_pair ends;
  REQUIRE(ends.shake_hands());
  const std::string first = "echo\3\1" + ends.dialer.written.substr(14, 16) + id;
  const std::string second = "echo\3\1" + ends.acceptor.written.substr(14, 16) + id;
  CHECK(ends.dialer.written == with_length(first) + encrypted(first + second + '>', 0, "dialer"));
  CHECK(ends.acceptor.written ==
        with_length(second) + encrypted(second + first + '<', 0, "acceptor"));
  CHECK(ends.dialer.frame_of("next") == encrypted(first + second + '>', 1, "next"));
}

TEST_CASE("a frame that is replayed, skipped, reflected or truncated fails the channel") {
  channel_pair ends;
  REQUIRE(ends.shake_hands());
  const std::string first = ends.dialer.frame_of("1"), second = ends.dialer.frame_of("2");
  SECTION("replayed") {
    CHECK(ends.acceptor.read(first + first + second) == errc::wrong_key);
    CHECK(ends.acceptor.received == frames{"1"});
  }
  SECTION("skipped") {
    CHECK(ends.acceptor.read(second) == errc::wrong_key);
    CHECK(ends.acceptor.read(second) == errc::wrong_key);  // Although its nonce would now match.
    CHECK(ends.acceptor.received.empty());
  }
  SECTION("reflected") {
    CHECK(ends.dialer.read(first) == errc::wrong_key);
  }
  SECTION("shorter than a tag") {
    CHECK(ends.acceptor.read(with_length("")) == errc::wrong_key);
  }
}

TEST_CASE("a channel delivers nothing if any byte of a greeting or a frame is damaged") {
  for (std::size_t i = 0; i < channel_pair().dialer.output().size(); ++i) {
    CAPTURE(i);
    channel_pair in_greeting, in_frame;
    in_greeting.dialer.output().at(i) ^= 1;
    CHECK_FALSE(in_greeting.shake_hands());
    REQUIRE(in_frame.shake_hands());
    std::string frame = in_frame.dialer.frame_of("text");
    frame.at(i % frame.size()) ^= 1;
    in_frame.acceptor.read(frame);
    CHECK(in_frame.acceptor.received.empty());
  }
}

TEST_CASE("a channel rejects a handshake that was recorded on another connection, or reflected") {
  channel_pair recorded, fresh, mirrored;
  REQUIRE(recorded.shake_hands());
  CHECK(fresh.acceptor.read(recorded.dialer.written) == errc::wrong_key);
  CHECK(fresh.dialer.read(recorded.acceptor.written) == errc::wrong_key);
  CHECK_FALSE(mirrored.dialer.read(mirrored.dialer.take_output()));
  CHECK(mirrored.dialer.read(mirrored.dialer.take_output()) == errc::wrong_key);
}

TEST_CASE("a channel's handshake requires compatible encryption keys and modes") {
  const auto error_of = [](std::shared_ptr<keyring> dialing, std::shared_ptr<keyring> accepting) {
    channel_pair ends(std::move(dialing), std::move(accepting));
    return ends.shake_hands() ? "none" : ends.acceptor.status().message();
  };
  const std::string unknown = "the peer uses an encryption key that is not in this node's keyring";
  CHECK(error_of(nullptr, keyring_with(1, encryption_mode::accept)) == "none");
  CHECK(error_of(keyring_with(1), keyring_with(1, encryption_mode::off)) == "none");
  CHECK(error_of(keyring_with(1, encryption_mode::off), nullptr) == "none");
  CHECK(error_of(keyring_with(1), nullptr) == unknown);
  CHECK(error_of(keyring_with(1), keyring_with(2)) == unknown);
  CHECK(error_of(nullptr, keyring_with(1)) ==
        "the peer does not use encryption, but this node requires it");
}

TEST_CASE("a channel rejects another protocol, an incompatible version and an oversized frame") {
  const auto error_after = [](const std::string& start, std::size_t size = 22) {
    return channel_pair(nullptr, nullptr)
        .dialer.read(with_length(start + std::string(size - start.size(), 'r')));
  };
  CHECK_FALSE(error_after("echo\2\2"));
  CHECK_FALSE(error_after("echo\4\3", 512));
  CHECK(error_after("echo\1\1") == errc::wrong_version);
  CHECK(error_after("echo\4\4") == errc::wrong_version);
  CHECK(error_after("ping\3\1") == errc::not_a_member);
  CHECK(error_after("echo\3\1", 21) == errc::not_a_member);
  CHECK(error_after("echo\3\1", 513) == errc::not_a_member);

  channel_pair greeted, ends;
  CHECK(greeted.acceptor.read(greeted.dialer.output() + with_length(std::string(513, 'x'))) ==
        errc::not_a_member);
  REQUIRE(ends.shake_hands());
  CHECK_FALSE(ends.acceptor.read(ends.dialer.frame_of(std::string(2000 - 16, 'x'))));
  CHECK(ends.acceptor.read(ends.dialer.frame_of(std::string(2001 - 16, 'x'))) ==
        errc::not_a_member);
}

TEST_CASE("a channel detects that its encryption key has been replaced or removed") {
  const auto keys = keyring_with(1);
  channel_pair ends(keys, keys), opening(keys, keys);
  REQUIRE(ends.shake_hands());
  keys->add(wire::testing::test_key_text(2));
  CHECK(ends.dialer.encryption_is_current());
  keys->use(keys->ids()[1]);
  CHECK_FALSE(ends.dialer.encryption_is_current());
  CHECK(ends.acceptor.encryption_is_current());
  CHECK_FALSE(opening.shake_hands());
  CHECK(opening.dialer.status().message() ==
        "the encryption key or mode changed during the handshake");
  keys->remove(keys->ids()[1]);
  CHECK_FALSE(ends.acceptor.encryption_is_current());
}

TEST_CASE("an unencrypted channel detects that encryption has been turned on") {
  const auto keys = keyring_with(1, encryption_mode::off);
  channel_pair ends(keys, keys);
  REQUIRE(ends.shake_hands());
  keys->set_mode(encryption_mode::accept);
  CHECK_FALSE(ends.dialer.encryption_is_current());
  CHECK(ends.acceptor.encryption_is_current());
  keys->set_mode(encryption_mode::require);
  CHECK_FALSE(ends.acceptor.encryption_is_current());
}

}  // namespace
}  // namespace lifering::wire::channel_tests
