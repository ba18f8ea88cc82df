// The formats of tenants.proto: fixed bytes, and those of an imitated later version.
#include "tenants/format.hpp"

#include "support/catch.hpp"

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

const request some_request{operation::change,     "acme", "\0\xff"s,       "k", 1, 7,
                           0x8000'0000'0000'0002, 300,    store_time(9ms), true};
const reply some_reply{reply_type::succeeded, "ok", {2, 5, store_time(9ms)}, 1, 7};
const response some_response{reply_type::rejected, "no", 0x1'0000'0003};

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
  for (const std::string& later : {""s,
                                   "\xf8\x01\x05"
                                   "\x82\x02\x03new"s}) {
    CHECK(decoded<request>(recorded_request + later) == some_request);
    CHECK(decoded<reply>(recorded_reply + later) == some_reply);
    CHECK(decode_response(recorded_response + later) == some_response);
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

}  // namespace
}  // namespace lifering_test::formats
