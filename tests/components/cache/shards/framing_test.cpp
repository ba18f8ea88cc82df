// The cache's hello, frames and codec, between two ends in memory. secure_channel_test.cpp
// tests the secure channel itself.
#include "cache/wire/framing.hpp"

#include <filesystem>
#include <fstream>
#include <sstream>

#include "base/rng.hpp"
#include "cache/shards/machine.hpp"
#include "cache/wire/codec.hpp"
#include "cache/wire/liveness.hpp"
#include "register_store.hpp"
#include "support/assertions/catch.hpp"

namespace lifering::cache_detail {
namespace {

std::shared_ptr<keyring> keyring_of(char digit) {
  auto keys = std::make_shared<keyring>();
  keys->add(std::string(64, digit));
  return keys;
}

struct two_ends {
  two_ends(std::shared_ptr<keyring> dialing, std::shared_ptr<keyring> accepting,
           node_settings other = {})
      : first{"shop", {}, std::move(dialing), 1, 11}, second{"shop", other, std::move(accepting),
                                                             2,      22,    true} {
    for (int round = 0; round < 2; ++round) {
      deliver(std::exchange(dialer.output(), {}), acceptor);
      deliver(std::exchange(acceptor.output(), {}), dialer);
    }
    acceptor.authenticate(commitment_to(first.secret));
  }

  static std::vector<message> deliver(std::string bytes, framing& to) {
    std::vector<message> messages;
    to.consume(bytes, messages);
    return messages;
  }

  credentials first;
  credentials second;
  framing dialer{first, true};
  framing acceptor{second, false};
};

TEST_CASE("a node with an encryption key hides its messages, and notices when the key changes") {
  const auto keys = keyring_of('a');
  two_ends ends(keys, keys);
  ends.dialer.send({1, response{.body = "a secret"}});
  const std::string frame = ends.dialer.output();
  CHECK(frame.find("a secret") == std::string::npos);
  CHECK(std::get<response>(ends.deliver(frame, ends.acceptor).at(0).body).body == "a secret");
  CHECK(ends.dialer.encryption_is_current());
  keys->add(std::string(64, 'b'));
  keys->use(keys->ids()[1]);
  CHECK(!ends.dialer.encryption_is_current());
}

TEST_CASE("a handshake requires compatible encryption keys and equal shard_bits") {
  CHECK(two_ends(nullptr, nullptr).acceptor.peer() == 1);
  CHECK(two_ends(keyring_of('a'), keyring_of('b')).acceptor.peer() == 0);
  CHECK(two_ends(nullptr, nullptr, {{.replicas = 2, .lease = std::chrono::seconds{3}}})
            .dialer.peer() == 2);
  const two_ends other_bits(nullptr, nullptr, {{}, /*shard_bits=*/12});
  CHECK(other_bits.dialer.error() ==
        "segment_bits mismatch: the peer has 12, but this node has 14; set the same value on all "
        "cache nodes");
  CHECK(other_bits.dialer.met_incompatible_group());
  CHECK(!other_bits.acceptor.met_incompatible_group());
}

TEST_CASE(
    "an inbound connection is read only if the peer presents the secret of the node that it claims "
    "to be") {
  two_ends genuine(nullptr, nullptr);
  // All that a stranger can learn by dialing the node is its id and its commitment.
  const credentials stolen{"shop", {}, nullptr, 1, GENERATE(commitment_to(11), std::uint64_t{11})};
  framing dialer(stolen, true);
  framing acceptor(genuine.second, false);
  two_ends::deliver(std::exchange(dialer.output(), {}), acceptor);
  two_ends::deliver(std::exchange(acceptor.output(), {}), dialer);
  two_ends::deliver(std::exchange(dialer.output(), {}), acceptor);
  REQUIRE(acceptor.peer() == 1);
  CHECK(dialer.commitment() == commitment_to(22));
  dialer.send({0, ping{}});
  CHECK(two_ends::deliver(dialer.output(), acceptor).empty());
  acceptor.authenticate(commitment_to(11));
  CHECK(two_ends::deliver(dialer.output(), acceptor).size() == (stolen.secret == 11 ? 1 : 0));
}

std::string from_hex(std::string_view digits) {
  std::string bytes;
  for (std::size_t i = 0; i < digits.size(); i += 2)
    bytes += static_cast<char>(std::stoi(std::string(digits.substr(i, 2)), nullptr, 16));
  return bytes;
}

std::string framed(std::string_view body) {
  std::string bytes;
  append_number(bytes, body.size());
  return bytes.append(body);
}

/// One message of each kind, in which no field has its default.
std::vector<message> every_message() {
  node_record member{7, "a", "zone", "10.0.0.1:8946", 1000, 2, true};
  member.claims.pins = {{"tenant", 3}};
  member.votes = true;
  member.replicas = 2;
  member.lease_ms = 1500;
  member.commitment = 99;
  member.join_number = 4;
  member.later_fields = "later";
  const assignment held{5, 6, {7, 8}};
  return {{0, report{{7, 1, 4, {member}},
                     {{9, 3, removal_state::ended, 1000}},
                     {{{5}, 6, {7, 8}}},
                     lease_state::idle,
                     true,
                     true,
                     true,
                     true,
                     11,
                     duration{12}}},
          {0, ping{1, true}},
          {0, pong{1, 2}},
          {0, ack{300}},
          {1, held},
          {2, begin_copy{held}},
          {3, update{5, 6, true, {"\1k\1\1v"}, 1, true}},
          {4, shard_request{1, operation::fill, 2, 3, 4, "k", "vv", true, {"\1l\1\1s"}}},
          {5, response{1, outcome::moved, "body", {"\1l\1\1w"}}},
          {0, relayed{7, 8, "bytes"}}};
}

// What a dialer of version 1 sent. Recorded frames are never changed; a new version adds its own.
constexpr std::string_view recorded_greeting =
    "6c69666572696e672d736861726473"
    "0101"
    "000102030405060708090a0b0c0d0e0f";
constexpr std::string_view recorded_hello =
    "0700000000000000"
    "0b00000000000000"
    "0100000000000000"
    "0a00000000000000"
    "0b00000000000000"
    "73686f702f736861726473";
constexpr std::string_view recorded_messages =
    "000007010401070161047a6f6e650d31302e302e302e313a38393436e8070201010674656e616e740300000001"
    "02dc0b6304056c6174657201090301e8070101050602070802010101010b0c00000101010000020102000003ac0200"
    "01"
    "040506020708000205050602070800030605060105016b01017601010004070103020304016b0276760105016c"
    "010173000508010104626f647905016c010177000009070805627974657300";

TEST_CASE(
    "a connection counts as unresponsive once a message has gone unacknowledged for too long") {
  using namespace std::chrono_literals;
  liveness peer;
  peer.on_sent({0, pong{}});
  CHECK((!peer.is_unresponsive(10s, 3s) && !peer.is_unresponsive(20s, 3s) &&
         !peer.is_unresponsive(21s, 3s)));
  peer.on_sent({0, ping{}});
  CHECK((!peer.is_unresponsive(30s, 3s) && !peer.is_unresponsive(32'999ms, 3s)));
  CHECK(!peer.is_unresponsive(90s, 3s));  // Our own thread was late, and the receipt may be unread.
  SECTION("the receipt never arrives") {
    CHECK(peer.is_unresponsive(90s, 3s));
  }
  SECTION("the receipt arrives, and the connection counts as idle much later") {
    peer.on_response();
    CHECK(!peer.is_unresponsive(100s, 3s));
    CHECK((!peer.is_unresponsive(299s, 3s) && !peer.is_idle()));
    CHECK((!peer.is_unresponsive(300s, 3s) && peer.is_idle()));
  }
}

TEST_CASE("recorded frames still decode, even with extra fields from a later version") {
  std::string greeting = from_hex(recorded_greeting);
  std::string hello = from_hex(recorded_hello);
  std::string messages = from_hex(recorded_messages);
  std::string ours;
  for (const message& each : every_message())
    encode(each, ours);
  CHECK(ours == messages);
  const credentials own{"shop", {{.name = "shards"}, /*shard_bits=*/10}, nullptr, 2};
  framing acceptor(own, false);

  SECTION("the frames are unchanged") {}
  SECTION("the frames are from a compatible later version") {
    greeting[15] = 2;
    hello += "more";
    messages.replace(messages.size() - 1, 1, "\4more");
  }
  SECTION("a greeting from an incompatible later version is rejected") {
    greeting[15] = greeting[16] = 2;
    two_ends::deliver(framed(greeting), acceptor);
    CHECK_THAT(acceptor.error(),
               Catch::Matchers::StartsWith("the peer uses cache protocol version 2, which"));
    CHECK(acceptor.met_incompatible_group());
    CHECK(!acceptor.output().empty());  // It learns our version too.
    return;
  }
  two_ends::deliver(framed(greeting) + framed(hello), acceptor);
  CHECK(acceptor.peer() == 7);
  acceptor.authenticate(0xdaff4b8ff487795fU);
  std::string again;
  for (const message& each : two_ends::deliver(framed(messages), acceptor))
    encode(each, again);
  CHECK(again == ours);
}

/// The error of an acceptor of the cache "shop/shards" that has been sent these bytes.
std::string error_after(std::string bytes, node_id own_id = 2) {
  const credentials own{"shop", {{.name = "shards"}, /*shard_bits=*/10}, nullptr, own_id};
  framing acceptor(own, false);
  std::vector<message> messages;
  bytes.erase(0, acceptor.consume(bytes, messages));
  acceptor.authenticate(acceptor.commitment());
  acceptor.consume(bytes, messages);
  return acceptor.error();
}

TEST_CASE(
    "each invalid handshake or frame causes the matching error, and each size limit is exact") {
  const std::string greeting = from_hex(recorded_greeting);
  const std::string hello = from_hex(recorded_hello);
  const std::string handshake = framed(greeting) + framed(hello);
  const auto with_versions = [&](const std::string& versions) {
    return framed(std::string(greeting).replace(15, 2, versions));
  };
  const auto length = [](std::uint64_t size) {
    std::string bytes;
    append_number(bytes, size);
    return bytes;
  };
  const auto ping_after = [](std::size_t size) {
    std::string bytes;
    encode({1, response{.body = std::string(size - 9, 'x')}}, bytes);
    encode({0, ping{}}, bytes);
    return framed(bytes);
  };
  const std::string other_protocol = "the peer is not using the lifering cache protocol";
  const std::pair<std::string, std::string> cases[]{
      {handshake, ""},
      {framed(greeting.substr(0, greeting.size() - 1)), other_protocol},
      {framed('x' + greeting), other_protocol},
      {length(512), ""},
      {length(513), other_protocol},
      {handshake + length(17 << 20), ""},
      {handshake + length((17 << 20) + 1), other_protocol},
      {with_versions("\2\1"), ""},
      {with_versions(std::string(2, '\0')),
       "the peer uses cache protocol version 0, which is incompatible with this node's version 1; "
       "upgrade one release at a time"},
      {framed(greeting + "key"),
       "the peer uses an encryption key that is not in this node's keyring"},
      {framed(greeting) + framed(hello.substr(0, hello.size() - 1)),
       R"(cluster or cache name mismatch: the peer has "shop/shard", but this node has "shop/shards")"},
      {framed(greeting) + framed(length(0) + hello.substr(8)),
       "the peer's node ID is zero or the same as this node's ID; check the advertised addresses"},
      {handshake + framed("junk"), "received a malformed frame"},
      {handshake + ping_after(65'535), ""},
      {handshake + ping_after(65'536), "received a malformed frame"}};
  for (const auto& [bytes, error] : cases) {
    CAPTURE(bytes.size());
    CHECK(error_after(bytes) == error);
  }
  CHECK(error_after(handshake, 7) ==
        "the peer's node ID is zero or the same as this node's ID; check the advertised addresses");
}

TEST_CASE(
    "messages share a frame until it reaches 64 KB, and only an empty frame counts as an "
    "acknowledgment") {
  for (const std::size_t size : {65'535U, 65'536U}) {
    two_ends ends(nullptr, nullptr);
    ends.dialer.send({1, response{.body = std::string(size - 9, 'x')}});
    ends.dialer.send({0, ping{}});
    const std::string bytes = std::exchange(ends.dialer.output(), {});
    CHECK(bytes.size() == size + 5 + (size == 65'535 ? 8 : 16));
    CHECK(two_ends::deliver(bytes, ends.acceptor).size() == 2);
    CHECK(!ends.acceptor.take_receipt());
    ends.dialer.send_receipt();
    two_ends::deliver(ends.dialer.output(), ends.acceptor);
    CHECK(ends.acceptor.take_receipt());
    CHECK((ends.dialer.peer_has_group() && !ends.acceptor.peer_has_group()));
  }
}

TEST_CASE("release_buffers() frees a connection's empty buffer") {
  two_ends ends(nullptr, nullptr);
  ends.dialer.send({1, response{.body = std::string(1000, 'x')}});
  ends.dialer.output().clear();
  ends.dialer.release_buffers();
  CHECK(ends.dialer.output().capacity() < 1000);
}

// The number is from Python's hashlib.blake2b() of the view's recorded bytes.
TEST_CASE("the checksum of a cache's member list is stable across versions") {
  CHECK(digest_of(std::get<report>(every_message()[0].body).current) == 0x31ee2d68ef40a7f1U);
}

// Otherwise the fuzzer would begin with nothing but junk.
TEST_CASE("the codec fuzzer's corpus is in the current wire format") {
  for (const auto& file : std::filesystem::directory_iterator(LIFERING_CODEC_CORPUS)) {
    std::ostringstream bytes;
    bytes << std::ifstream(file.path()).rdbuf();
    const std::string all = bytes.str();
    for (std::string_view rest = all; !rest.empty();) {
      INFO(file.path());
      REQUIRE(decode(rest, {}));
    }
  }
}

TEST_CASE(
    "an entry batch distinguishes erased entries from empty ones, and omits a truncated entry") {
  entry_batch batch;
  batch.add({"erased", std::nullopt});
  batch.add({"empty", ""});
  const std::size_t first_two = batch.bytes.size();
  batch.add({"key", "value"});
  const auto entries = batch.unpack();
  REQUIRE(entries.size() == 3);
  CHECK(!entries[0].value);
  CHECK(entries[1].value.value().empty());
  CHECK(std::string(entries[2].key).append(entries[2].value.value()) == "keyvalue");
  while (batch.bytes.size() > first_two) {
    batch.bytes.pop_back();
    CHECK(batch.unpack().size() == 2);
    std::string encoded;
    encode({1, update{.entries = batch}}, encoded);
    std::string_view bytes = encoded;
    CHECK(decode(bytes, {}).has_value() == (batch.bytes.size() == first_two));
  }
}

TEST_CASE("despite corrupt messages, the state machine completes each request") {
  struct counting final : effects {
    void send(node_id, const message&) override {}
    void complete(call_id, outcome, std::string) override { ++completed; }
    void complete_many(call_id, std::vector<response>) override { ++completed; }
    int completed = 0;
  } out;
  const node_settings settings{{.replicas = 2}, /*shard_bits=*/2};
  const node_record self{1, "a", "", "a", 1000};
  const view both{1, 0, 3, {self, {2, "b", "", "b", 1000}}};
  const std::vector<message> dialogue{
      {0, report{both, {{3, 1, removal_state::fenced}}, {{{0}, 1, {1, 2}}, {{1}, 1, {2, 1, 3}}}}},
      {0, report{.current = {1, 0, 3}, .digest = digest_of(both)}},
      {0, pong{1}},
      {0, ack{9}},
      {1, shard_request{1, operation::write, 0, 1, 100, "k", "v"}},
      {2, update{1, 1, true, {"\1k\1\1v"}, 1}},
      {3, begin_copy{{2, 1, {2}}}},
      {4, assignment{1, 2, {1, 2}}},
      {5, response{1, outcome::moved}},
      {6, shard_request{2, operation::read, 0, 1, 100, "k", "", false, {"\1l\1\1v"}}},
      {7, response{multi_reads::first_request_id, outcome::done, "v", {"\1k\1\1v"}}},
      {0, ack{99}}};
  base::rng random(1);
  constexpr int runs = 1000;
  for (int run = 0; run < runs; ++run) {
    lifering_test::register_store entries;
    cache_node_stats counters;
    machine node({settings, entries, out, counters}, self);
    node.group().connected(2);
    node.submit({1, operation::read, 1, 0, 100, "k"});
    node.submit_many(2, {{"k", ""}, {"l", ""}, {"m", ""}, {"n", ""}, {"o", ""}});
    for (const message& each : dialogue) {
      std::string bytes;
      encode(each, bytes);
      while (random.chance(1, 3))
        bytes[random.below(bytes.size())] = static_cast<char>(random.below(6) - 1);
      std::string_view rest = bytes;
      if (auto decoded = decode(rest, settings)) node.receive(2, std::move(*decoded));
      node.advance();
    }
    node.end();
  }
  CHECK(out.completed == 2 * runs);
}

}  // namespace
}  // namespace lifering::cache_detail
