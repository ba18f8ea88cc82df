// The handshake, encryption and the codec, between two ends in memory.
#include "shards/framing.hpp"

#include "base/rng.hpp"
#include "register_store.hpp"
#include "shards/codec.hpp"
#include "shards/machine.hpp"
#include "support/catch.hpp"

namespace lifering::shards::detail {
namespace {

std::shared_ptr<keyring> keyring_of(char digit, encryption_mode mode = encryption_mode::require) {
  auto keys = std::make_shared<keyring>();
  keys->add(std::string(64, digit));
  keys->set_mode(mode);
  return keys;
}

struct two_ends {
  two_ends(std::shared_ptr<keyring> dialing, std::shared_ptr<keyring> accepting, options other = {})
      : first{"shop", {}, std::move(dialing), 1}, second{"shop", other, std::move(accepting), 2} {
    for (int round = 0; round < 2; ++round) {
      transcript += dialer.output();
      deliver(std::exchange(dialer.output(), {}), acceptor);
      deliver(std::exchange(acceptor.output(), {}), dialer);
    }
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
  std::string transcript;
};

TEST_CASE(
    "an encrypted connection hides its messages, and takes none that was changed or replayed") {
  two_ends ends(keyring_of('a'), keyring_of('a'));
  ends.dialer.send({1, response{.body = "a secret"}});
  std::string frame = ends.dialer.output();
  CHECK(frame.find("a secret") == std::string::npos);
  framing outsider(ends.second, false);
  framing* receiver = &ends.acceptor;

  SECTION("twice") {
    CHECK(ends.deliver(frame.substr(0, frame.size() - 1), *receiver).empty());
    CHECK(std::get<response>(ends.deliver(frame, *receiver).at(0).body).body == "a secret");
  }
  SECTION("changed") {
    frame[12] ^= 1;
  }
  SECTION("reflected") {
    receiver = &ends.dialer;
  }
  SECTION("on a new connection") {
    frame = ends.transcript + frame;
    receiver = &outsider;
  }
  CHECK(ends.deliver(frame, *receiver).empty());
  CHECK(receiver->fault() == "a frame failed authentication");
}

TEST_CASE("a connection needs matching keys and settings") {
  CHECK(two_ends(nullptr, nullptr).acceptor.peer() == 1);
  CHECK(two_ends(nullptr, keyring_of('a', encryption_mode::accept)).acceptor.peer() == 1);
  CHECK(two_ends(keyring_of('a'), keyring_of('a', encryption_mode::off)).dialer.peer() == 2);
  CHECK(two_ends(nullptr, keyring_of('a')).acceptor.fault() == "it doesn't encrypt, as we require");
  CHECK(two_ends(keyring_of('a'), nullptr).dialer.peer() == 0);
  CHECK(two_ends(keyring_of('a'), keyring_of('b')).acceptor.peer() == 0);
  CHECK_THAT(two_ends(nullptr, nullptr, {.replicas = 2}).dialer.fault(),
             Catch::Matchers::ContainsSubstring("replicas 2, lease 1000 ms, but we run"));
}

TEST_CASE("a connection doesn't outlive its key") {
  const auto keys = keyring_of('a');
  const two_ends ends(keys, keys);
  keys->add(std::string(64, 'b'));
  CHECK(ends.dialer.key_is_current());
  keys->use(keys->ids()[1]);
  CHECK(!ends.dialer.key_is_current());
  CHECK(ends.acceptor.key_is_current());
  keys->remove(keys->ids()[1]);
  CHECK(!ends.acceptor.key_is_current());
}

TEST_CASE("the encoding is stable") {
  std::string bytes;
  encode({300, request{1, operation::write, 2, 3, 4, "k", "vv", true}}, bytes);
  CHECK(bytes == "\xac\x02\x07\x01\x01\x02\x03\x04\x01k\x02vv\x01");
}

TEST_CASE("a batch tells erased entries from empty ones, and yields no entry that is cut short") {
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

TEST_CASE("damaged messages are rejected, or leave the machine able to answer") {
  struct counting final : effects {
    void send(session_id, const message&) override {}
    void complete(call_id, outcome, std::string) override { ++completed; }
    int completed = 0;
  } out;
  const options settings{.replicas = 2, .shard_bits = 2};
  const participant self{1, "a", "", "a", 1000};
  const view both{1, 0, 3, {self, {2, "b", "", "b", 1000}}};
  const std::vector<message> dialogue{
      {0, report{both, {{3, 1, removal_state::fenced}}, {{0, 1, {1, 2}}, {1, 1, {2, 1, 3}}}}},
      {0, pong{1}},
      {0, ack{9}},
      {1, request{1, operation::write, 0, 1, 100, "k", "v"}},
      {2, update{1, 1, true, {"\1k\1\1v"}, 1}},
      {3, begin_copy{{2, 1, {2}}}},
      {4, assignment{1, 2, {1, 2}}},
      {5, response{1, outcome::moved}},
      {0, ack{99}}};
  base::rng random(1);
  constexpr int runs = 1000;
  for (int run = 0; run < runs; ++run) {
    lifering_test::register_store entries;
    status counters;
    machine node({settings, entries, out, counters}, self);
    node.members().connected(2);
    node.submit({1, operation::read, 1, 0, 100, "k"});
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
  CHECK(out.completed == runs);
}

}  // namespace
}  // namespace lifering::shards::detail
