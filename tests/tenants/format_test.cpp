// The formats of tenants.proto and of a connection: fixed bytes, those of an imitated later
// version, and those of an attacker.
#include "support/catch.hpp"
#include "tenants/channel.hpp"

namespace lifering_test::formats {
namespace {

using namespace lifering;
using namespace lifering::tenants_detail;
using namespace std::chrono_literals;
using namespace std::string_literals;

// Written by hand from tenants.proto. Never change them: members and stores have such bytes.
const std::string recorded_request =
    "\x08\x02"
    "\x12\x04"
    "acme"
    "\x1a\x02\0\xff"
    "\x22\x01k"
    "\x29\x01\0\0\0\0\0\0\0"
    "\x30\x07"
    "\x39\x02\0\0\0\0\0\0\x80"
    "\x40\xac\x02"
    "\x48\x09"
    "\x50\x01"s;
const std::string recorded_reply =
    "\x08\x01"
    "\x12\x02ok"
    "\x19\x01\0\0\0\0\0\0\0"
    "\x20\x07"
    "\x29\x02\0\0\0\0\0\0\0"
    "\x30\x05"
    "\x38\x09"s;
const std::string recorded_response =
    "\x08\x02"
    "\x12\x02no"
    "\x19\x03\0\0\0\x01\0\0\0"s;
const std::string recorded_envelope =
    "\x0a\x01i"
    "\x12\x01n"
    "\x1a\x01z"s;

const request some_request{operation::change,     "acme", "\0\xff"s,       "k", 1, 7,
                           0x8000'0000'0000'0002, 300,    store_time(9ms), true};
const reply some_reply{reply_type::succeeded, "ok", {2, 5, store_time(9ms)}, 1, 7};
const response some_response{reply_type::rejected, "no", 0x1'0000'0003};
const sealed_message some_envelope{"i", "n", "z"};

template <class Value>
Value decoded(const std::string& bytes) {
  Value value;
  REQUIRE(decode(bytes, value));
  return value;
}

TEST_CASE("messages match their recorded bytes, and fields of a later version are ignored") {
  CHECK(encode(some_request) == recorded_request);
  CHECK(encode(some_reply) == recorded_reply);
  CHECK(encode(some_response) == recorded_response);
  CHECK(encode(some_envelope) == recorded_envelope);
  for (const std::string& later : {""s,
                                   "\xf8\x01\x05"
                                   "\x82\x02\x03new"s}) {
    CHECK(decoded<request>(recorded_request + later) == some_request);
    CHECK(decoded<reply>(recorded_reply + later) == some_reply);
    CHECK(decode_response(recorded_response + later) == some_response);
    CHECK(decoded<sealed_message>(recorded_envelope + later) == some_envelope);
  }
  CHECK(response_name(some_request) == "key:k");
  CHECK(own_response_name(some_request) == "request:1:7");
}

TEST_CASE("the formats of a rejection's code and of an uncertain outcome are stable") {
  const std::string code = "\x0b\x08\x03\x12\x07generic";
  reply made = some_reply;
  made.code = {-2, "generic"};
  made.may_be_applied = true;
  CHECK(encode(made) == recorded_reply + '\x4a' + code + "\x50\x01");
  CHECK(decoded<reply>(encode(made)) == made);
  response stored = some_response;
  stored.code = made.code;
  CHECK(encode(stored) == recorded_response + '\x22' + code);
  CHECK(decode_response(encode(stored)) == stored);
}

TEST_CASE("an operation or outcome of a later version is never mistaken for a known one") {
  for (const std::string& later : {"\x08\x63"s, "\x08\x82\x02"s, "\x08\0"s}) {
    CHECK(decoded<request>(recorded_request + later).type == operation::unknown);
    CHECK(decoded<reply>(recorded_reply + later).type == reply_type::retry);
    CHECK(decoded<reply>(recorded_reply + later).may_be_applied);
    CHECK(decode_response(recorded_response + later).type == reply_type::forgotten);
  }
  CHECK(decode_response("\xff").type == reply_type::forgotten);
}

TEST_CASE(
    "a request with an empty or oversized key, or an oversized idempotency key, is malformed") {
  request got;
  CHECK_FALSE(decode(encode(request{}), got));
  CHECK_FALSE(decode(encode(request{.key = std::string(1025, 'k')}), got));
  CHECK_FALSE(decode(encode(request{.key = "k", .idempotency_key = std::string(256, 'k')}), got));
}

using messages = std::vector<std::string>;

/// Both ends of a connection.
struct connection {
  explicit connection(char challenge = 'a', const std::string& dialed = "10.0.0.1:9946")
      : dialer(sealer, channel::side::dialer, dialed, std::string(16, 'd')),
        acceptor(sealer, channel::side::acceptor, "10.0.0.1:9946", std::string(16, challenge)) {}

  static std::string take_output(channel& from) { return std::exchange(from.output(), {}); }
  /// Returns all that the dialer has sent.
  std::string shake_hands() {
    const std::string greeting = take_output(dialer);
    REQUIRE(acceptor.receive(greeting));
    REQUIRE(dialer.receive(take_output(acceptor)));
    const std::string proof = take_output(dialer);
    REQUIRE(acceptor.receive(proof));
    return greeting + proof;
  }
  std::string frame_of(const std::string& message) {
    dialer.send(message);
    return take_output(dialer);
  }

  const envelope sealer{nullptr, "shop", "tenants"};
  channel dialer, acceptor;
};

TEST_CASE("the handshake and the framing of a connection match their recorded bytes") {
  connection ends;
  CHECK(ends.dialer.output() == "\0\0\0\x14LRT1dddddddddddddddd"s);
  // Generated directly with libsodium, using an all-zero encryption key.
  const std::string nonce = "\x12\x18" + std::string(24, 'n');
  const std::string from_acceptor =
      "\0\0\0\x14LRT1aaaaaaaaaaaaaaaa\0\0\0\x2c"s + nonce +
      "\x1a\x10\x71\x21\x23\x21\xf9\xb8\xc1\x3c\xb2\x9b\xb8\xf6\x8b\x47\xc9\x55\0\0\0\x2e"s +
      nonce + "\x1a\x12\xcf\xf4\x59\xf8\x2b\xe8\x85\x95\xa1\x00\xd3\x03\x7c\x9c\x4f\x7c\x07\x35"s;
  CHECK(ends.dialer.receive(from_acceptor).or_throw() == messages{"ok"});
}

TEST_CASE("messages arrive however the bytes are split") {
  connection ends;
  CHECK(ends.acceptor.output() == "");
  REQUIRE(ends.acceptor.receive(connection::take_output(ends.dialer)));
  CHECK_FALSE(ends.acceptor.is_authenticated());
  REQUIRE(ends.dialer.receive(connection::take_output(ends.acceptor)));
  ends.dialer.send("first");
  ends.dialer.send("");
  ends.dialer.send(std::string(1000, 'x'));
  CHECK(ends.dialer.output().find("first") == std::string::npos);
  messages all;
  for (const char each : ends.dialer.output()) {
    for (const std::string& message : ends.acceptor.receive({&each, 1}).or_throw())
      all.push_back(message);
  }
  CHECK(all == messages{"first", std::string(1000, 'x')});
  CHECK(ends.acceptor.partial_frame_bytes() == 0);
}

TEST_CASE("a recorded handshake fails to authenticate on another connection") {
  const std::string recording = connection().shake_hands();
  connection same_challenge, fresh('b');
  CHECK(same_challenge.acceptor.receive(recording));
  CHECK(same_challenge.acceptor.is_authenticated());
  CHECK(fresh.acceptor.receive(recording).error == errc::wrong_key);
  CHECK_FALSE(fresh.acceptor.is_authenticated());
}

TEST_CASE("a handshake is valid only for its address, direction, cluster and group") {
  connection relayed('a', "10.0.0.2:9946");
  REQUIRE(relayed.acceptor.receive(relayed.dialer.output()));
  const std::string greeting_and_proof = relayed.acceptor.output();
  CHECK(connection().dialer.receive(greeting_and_proof));
  CHECK_FALSE(relayed.dialer.receive(greeting_and_proof));
  CHECK_FALSE(relayed.acceptor.receive(greeting_and_proof.substr(24)));
  const envelope other(nullptr, "shopt", "enants");
  CHECK_FALSE(channel(other, channel::side::dialer, "10.0.0.1:9946", std::string(16, 'd'))
                  .receive(greeting_and_proof));
}

TEST_CASE(
    "if an encryption key is set, a message that is unencrypted or uses another key is rejected") {
  const auto envelope_with = [](char digit) {
    const auto keys = std::make_shared<keyring>();
    keys->add(std::string(64, digit));
    return envelope(keys, "shop", "tenants");
  };
  const envelope ours = envelope_with('1');
  CHECK(ours.open(envelope_with('1').seal("text", ""), "") == "text");
  CHECK_FALSE(ours.open(envelope_with('2').seal("text", ""), ""));
  CHECK_FALSE(ours.open(envelope(nullptr, "shop", "tenants").seal("text", ""), ""));
  CHECK(ours.seal("text", "") != ours.seal("text", ""));
}

TEST_CASE("a frame that is dropped, duplicated or damaged fails the connection") {
  connection ends;
  ends.shake_hands();
  const std::string first = ends.frame_of("1"), second = ends.frame_of("2");
  const auto is_accepted = [&](const std::string& bytes) {
    return bool(channel(ends.acceptor).receive(bytes));
  };
  CHECK(is_accepted(first + second));
  CHECK_FALSE(is_accepted(second));
  CHECK_FALSE(is_accepted(first + first));
  for (std::size_t i = 4; i < first.size(); ++i) {
    std::string damaged = first;
    damaged[i] ^= 1;
    CHECK_FALSE(is_accepted(damaged));
  }
}

TEST_CASE("a peer may send only small frames until it is authenticated") {
  CHECK(connection().acceptor.receive("\0\0\2\0LRT1"s + std::string(508, 'x')));
  CHECK(connection().acceptor.receive("\0\0\2\1"s).error == errc::not_a_member);
  CHECK(connection().acceptor.receive("\0\0\0\4LRT2"s).error == errc::not_a_member);
}

}  // namespace
}  // namespace lifering_test::formats
