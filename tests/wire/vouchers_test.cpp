// Senders that count as verified because a verified peer vouches for them.
#include "wire/encryption/vouchers.hpp"

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "support/catch.hpp"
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
  swim::record_fields made;
  made.name = name;
  made.epoch = 1;
  made.incarnation = 1;
  made.address = endpoint::v4({10, 0, 0, 1}, 7946);
  return swim::make_record(made);
}

swim::update alive(const std::string& name) {
  swim::update made;
  made.subject = record_of(name);
  made.incarnation = 1;
  return made;
}

/// One sender of a member, with the key that all have.
struct node {
  std::string name;
  codec with;

  explicit node(std::string called, encryption_mode mode = encryption_mode::require)
      : name(std::move(called)), with("cluster", test_keyring(mode, {1})) {}

  swim::packet says(swim::body content = {}) const {
    swim::packet made;
    made.from.name = name;
    made.from.epoch = 1;
    made.body = std::move(content);
    return made;
  }

  bytes sends(const swim::packet& what) {
    bytes out;
    with.encode(what, out);
    return out;
  }

  bytes speaks() { return sends(says(swim::ack{1})); }

  decode_error takes(const bytes& datagram) {
    swim::packet received;
    return with.decode(datagram, received);
  }

  /// Decodes a packet, marks its sender as verified and accepts its vouchers.
  void believes(const bytes& datagram) {
    swim::packet received;
    REQUIRE(with.decode(datagram, received) == decode_error::none);
    believes(received);
  }

  void believes_frame(const bytes& frame) {
    swim::packet received;
    REQUIRE(with.decode_frame(frame, received) == decode_error::none);
    believes(received);
  }

  bool has_verified(const std::string& subject) const { return with.is_verified(subject, 1); }

 private:
  void believes(const swim::packet& received) {
    with.mark_verified(received.from);
    with.accept_vouchers(received);
  }
};

/// The sender that is vouched for, the member that vouches, and the receiver.
struct scene {
  node instance{"sender"};
  node teller{"teller"};
  node listener{"listener"};
};

/// One packet of each kind that can carry a member's record.
std::vector<swim::packet> packets_about(const std::string& subject, const node& teller,
                                        member_state state) {
  const swim::view_row row{record_of(subject), 1, state};
  swim::packet gossip = teller.says(swim::ping{1, "listener", 1});
  gossip.updates.push_back(alive(subject));
  return {gossip, teller.says(swim::view_rows{{row}, true}),
          teller.says(swim::view_delta{{row}, {}})};
}

}  // namespace

TEST_CASE(
    "A member that gossips about a sender vouches for it, up to the last packet that it knows "
    "of",
    "[wire][encryption]") {
  for (std::size_t kind = 0; kind < 3; ++kind) {
    CAPTURE(kind);
    scene all;
    auto& [instance, teller, listener] = all;
    std::vector<bytes> sent;
    for (int i = 0; i < 10; ++i)
      sent.push_back(instance.speaks());
    teller.believes(sent[4]);
    const auto gossip = packets_about("sender", teller, member_state::suspect)[kind];
    listener.believes(teller.sends(gossip));
    CHECK(listener.has_verified("sender"));
    for (const std::size_t old : {0U, 3U, 4U})
      CHECK(listener.takes(sent[old]) == decode_error::repeated);
    for (const std::size_t later : {5U, 9U, 8U}) {
      CHECK(listener.takes(sent[later]) == decode_error::none);
      CHECK(listener.with.last_receipt().verified);
    }

    // The receiver vouches in turn, with the latest number that it has seen.
    node further("further");
    further.believes(listener.sends(packets_about("sender", listener, member_state::alive)[kind]));
    CHECK(further.has_verified("sender"));
    CHECK(further.takes(sent[9]) == decode_error::repeated);
    CHECK(further.takes(instance.speaks()) == decode_error::none);
  }
}

TEST_CASE("Nobody vouches for a sender that isn't verified to it, nor for one that is gone",
          "[wire][encryption]") {
  for (std::size_t kind = 0; kind < 3; ++kind) {
    CAPTURE(kind);
    scene all;
    auto& [instance, teller, listener] = all;
    REQUIRE(teller.takes(instance.speaks()) == decode_error::none);  // Heard, and no more.
    listener.believes(teller.sends(packets_about("sender", teller, member_state::alive)[kind]));
    CHECK_FALSE(listener.has_verified("sender"));
    // Nor is a voucher of an earlier packet taken for one of this sender.
    node other("other");
    teller.believes(other.speaks());
    listener.believes(teller.sends(packets_about("other", teller, member_state::alive)[kind]));
    REQUIRE(listener.has_verified("other"));
    listener.believes(teller.sends(packets_about("sender", teller, member_state::alive)[kind]));
    CHECK_FALSE(listener.has_verified("sender"));
    teller.believes(instance.speaks());
    if (kind == 0) continue;  // Failed and left updates have no record.
    node ignorant("teller");
    for (const auto state : {member_state::failed, member_state::left}) {
      const auto gossip = packets_about("sender", teller, state)[kind];
      CHECK(teller.sends(gossip).size() == ignorant.sends(gossip).size());
      wire::replay_guard guard(1);  // Nor would it be believed.
      wire::accept_vouchers(gossip, std::vector<std::uint64_t>{1}, guard);
      CHECK_FALSE(guard.is_verified("sender", 1));
    }
  }
}

TEST_CASE("Vouchers from unverified senders and in unencrypted packets are ignored",
          "[wire][encryption]") {
  scene all;
  auto& [instance, teller, listener] = all;
  teller.believes(instance.speaks());
  const auto gossip = packets_about("sender", teller, member_state::alive).front();
  REQUIRE(listener.takes(teller.sends(gossip)) == decode_error::none);
  CHECK_FALSE(listener.has_verified("sender"));

  node plain("plain", encryption_mode::off);
  plain.believes(instance.speaks());
  const auto in_clear = plain.sends(packets_about("sender", plain, member_state::alive).front());
  node open("open", encryption_mode::accept);
  CHECK(open.takes(in_clear) == decode_error::none);
  node ignorant("plain", encryption_mode::off);
  CHECK(in_clear == ignorant.sends(packets_about("sender", ignorant, member_state::alive).front()));
  CHECK_FALSE(open.has_verified("sender"));
}

TEST_CASE("A voucher for another epoch of the name is worth nothing to this one",
          "[wire][encryption]") {
  scene all;
  auto& [instance, teller, listener] = all;
  teller.believes(instance.speaks());
  listener.believes(teller.sends(packets_about("sender", teller, member_state::alive).front()));
  swim::packet next = instance.says(swim::ack{1});
  next.from.epoch = 2;
  CHECK(listener.takes(instance.sends(next)) == decode_error::none);
  CHECK_FALSE(listener.with.last_receipt().verified);
}

TEST_CASE("A datagram vouches for as many as its room allows, a frame for all",
          "[wire][encryption]") {
  const std::size_t spoken = GENERATE(std::size_t{1}, std::size_t{300});  // One or two bytes each.
  constexpr std::size_t count = 200;
  node teller("teller");
  swim::packet view = teller.says();
  swim::view_rows rows;
  for (std::size_t i = 0; i < count; ++i) {
    const auto name = "sender-" + std::to_string(i);
    node instance(name);
    bytes last;
    for (std::size_t k = 0; k < spoken; ++k)
      last = instance.speaks();
    // Every tenth is unknown to the teller.
    if (i % 10 != 3) teller.believes(last);
    rows.rows.push_back({record_of(name), 1, member_state::alive});
  }
  view.body = std::move(rows);

  const auto datagram = teller.sends(view);
  CHECK(datagram.size() <= teller.with.overhead() + swim::size_bound(view));
  node ignorant("teller");
  CHECK(datagram.size() <= ignorant.sends(view).size() + wire::max_vouchers_size);
  node few("few");
  few.believes(datagram);
  bytes frame;
  teller.with.encode_frame(view, frame);
  node all("all");
  all.believes_frame(frame);
  std::size_t by_datagram = 0;
  for (std::size_t i = 0; i < count; ++i) {
    const auto name = "sender-" + std::to_string(i);
    CHECK(all.has_verified(name) == (i % 10 != 3));
    by_datagram += few.has_verified(name) ? 1U : 0U;
  }
  const std::size_t numbers = (wire::max_vouchers_size - 5) / (spoken == 1 ? 1 : 2);
  CHECK(by_datagram <= numbers);
  CHECK(by_datagram >= numbers * 8 / 10);
}

TEST_CASE("Vouchers verify the senders of present records, whatever else they may be",
          "[wire][encryption]") {
  swim::update doubted = alive("doubted");
  doubted.kind = swim::update_kind::suspect;
  swim::packet told;
  told.updates = {doubted, alive("first")};
  told.body = swim::view_rows{{{record_of("gone"), 1, member_state::failed},
                               {record_of("unheard"), 1, member_state::alive},
                               {record_of("last"), 1, member_state::alive}},
                              true};
  const auto largest = ~std::uint64_t{0};
  const std::vector<std::uint64_t> numbers{5, 6, 0, largest, 7, largest};
  wire::replay_guard guard(8);
  wire::accept_vouchers(told, numbers, guard);
  CHECK(guard.size() == 2);
  CHECK(guard.last_verified("first", 1) == 5);
  CHECK(guard.last_verified("last", 1) == largest);
  CHECK_FALSE(guard.accept("first", 1, 5));
  CHECK(guard.accept("first", 1, 6));
  CHECK_FALSE(guard.accept("last", 1, 1));
  CHECK_FALSE(guard.accept("last", 1, largest));
}

}  // namespace vouchers_test
