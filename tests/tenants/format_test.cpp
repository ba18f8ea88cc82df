// The formats of tenants.proto: frozen bytes, and those of an imitated later version.
#include "support/catch.hpp"
#include "tenants/envelope.hpp"

namespace lifering_test::formats {
namespace {

using namespace lifering;
using namespace lifering::tenants_detail;
using namespace std::chrono_literals;
using namespace std::string_literals;

// Written by hand from tenants.proto. Never change them: members and stores have such bytes.
const std::string frozen_request =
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
    "\x50\x01"
    "\x58\x01"s;
const std::string frozen_reply =
    "\x08\x01"
    "\x12\x02ok"
    "\x19\x01\0\0\0\0\0\0\0"
    "\x20\x07"
    "\x29\x02\0\0\0\0\0\0\0"
    "\x30\x05"
    "\x38\x09"s;
const std::string frozen_answer =
    "\x08\x02"
    "\x12\x02no"
    "\x19\x03\0\0\0\x01\0\0\0"s;
const std::string frozen_envelope =
    "\x0a\x01i"
    "\x12\x01n"
    "\x1a\x01z"s;

const request some_request{operation::change,     "acme", "\0\xff"s,       "k",  1,   7,
                           0x8000'0000'0000'0002, 300,    store_time(9ms), true, true};
const reply some_reply{reply_type::answered, "ok", {2, 5, store_time(9ms)}, 1, 7};
const answer some_answer{reply_type::rejected, "no", 0x1'0000'0003};
const sealed_message some_envelope{"i", "n", "z"};

template <class Value>
Value decoded(const std::string& bytes) {
  Value value;
  REQUIRE(decode(bytes, value));
  return value;
}

TEST_CASE("The formats are frozen, and a later version may add fields") {
  CHECK(encode(some_request) == frozen_request);
  CHECK(encode(some_reply) == frozen_reply);
  CHECK(encode(some_answer) == frozen_answer);
  CHECK(encode(some_envelope) == frozen_envelope);
  for (const std::string& later : {""s,
                                   "\xf8\x01\x05"
                                   "\x82\x02\x03new"s}) {
    CHECK(decoded<request>(frozen_request + later) == some_request);
    CHECK(decoded<reply>(frozen_reply + later) == some_reply);
    CHECK(decode_answer(frozen_answer + later) == some_answer);
    CHECK(decoded<sealed_message>(frozen_envelope + later) == some_envelope);
  }
  CHECK(answer_name(some_request) == "key:k");
  CHECK(own_answer_name(some_request) == "request:1:7");
}

TEST_CASE("An operation or outcome of a later version is never taken for one of ours") {
  for (const std::string& later : {"\x08\x63"s, "\x08\x82\x02"s, "\x08\0"s}) {
    CHECK(decoded<request>(frozen_request + later).type == operation::unknown);
    CHECK(decoded<reply>(frozen_reply + later).type == reply_type::retry);
    CHECK(decode_answer(frozen_answer + later).type == reply_type::forgotten);
  }
  CHECK(decode_answer("\xff").type == reply_type::forgotten);
}

TEST_CASE("A request with a key that no member would send is malformed") {
  request got;
  CHECK_FALSE(decode(encode(request{}), got));
  CHECK_FALSE(decode(encode(request{.key = std::string(1025, 'k')}), got));
  CHECK_FALSE(decode(encode(request{.key = "k", .idempotency_key = std::string(256, 'k')}), got));
}

TEST_CASE("A sealed message is frozen, and opens only unchanged, in its group and direction") {
  const envelope ours(nullptr, "shop", "tenants");
  // Made with libsodium alone: a key of zeros, and the associated data "4:shoptenants<".
  const std::string frozen =
      "\x12\x18" + std::string(24, 'n') +
      "\x1a\x2e\xa8\x9e\x0c\x00\x7f\x51\x3b\xae\xec\xf0\x28\x0a\xd0\xe2\x6e\xa7"
      "\xb0\xd2\x17\xd2\xe2\xa1\x87\x08\xf0\x05\x31\xe8\x1e\x29\xc1\xcc\x58\xbe"
      "\xc3\x98\xd9\x7c\x65\xea\x8e\xb3\x65\xc7\xfe\x7d"s;
  CHECK(ours.open<reply>(frozen) == some_reply);

  const std::string sealed = ours.seal(some_request);
  CHECK(sealed != ours.seal(some_request));
  CHECK(ours.open<request>(sealed) == some_request);
  CHECK_FALSE(ours.open<reply>(sealed));
  CHECK_FALSE(envelope(nullptr, "shopt", "enants").open<request>(sealed));
  for (std::size_t i = 0; i < sealed.size(); ++i) {
    std::string damaged = sealed;
    damaged[i] ^= 1;
    CHECK_FALSE(ours.open<request>(damaged));
  }
}

}  // namespace
}  // namespace lifering_test::formats
