// The encoding of the responses to a health query.
#include "control/health_response.hpp"

#include "support/assertions/catch.hpp"
#include "support/inspection/hex.hpp"

namespace {

using lifering::control::decode_reachability, lifering::control::decode_health_response;
using lifering::control::reachability, lifering::control::health_response;

health_response sample_response() {
  return {.view_checksum = 0x04030201,
          .condition = {true, true, true, true, true, "jobs"},
          .absent_ids = {5, 6},
          .other_side_at = lifering::endpoint::parse("10.0.0.9:1"),
          .next_member = {.udp = true},
          .balancer_status = "is paused"};
}

// Members of different versions read each other's responses, so these recordings are never changed.
TEST_CASE("recorded health responses still decode, even with fields from a later version") {
  const std::string later = GENERATE("", "\x7a\4more");
  const std::string condition =
      lifering_test::bytes_from_hex("0801 1001 1801 2001 2801 32046a6f6273");
  const std::string recorded =
      lifering_test::bytes_from_hex("0d01020304 1210") + condition +
      lifering_test::bytes_from_hex(
          "1a080500000006000000 220a31302e302e302e393a31 2a0408011000 3209697320706175736564");
  CHECK(sample_response().condition.encode() == condition);
  CHECK((lifering::member_condition::decode(condition + later) == sample_response().condition));
  CHECK(encode(sample_response(), 1000) == recorded);
  CHECK((decode_health_response(recorded + later) == sample_response()));
  CHECK(encode(reachability{.tcp = true}) == lifering_test::bytes_from_hex("0800 1001"));
  CHECK((decode_reachability(lifering_test::bytes_from_hex("0800 1001") + later) ==
         reachability{.tcp = true}));
}

TEST_CASE(
    "a member's flap damping status survives encoding and decoding, even with 0 s remaining") {
  lifering::member_condition damped{.flap_damping_left = std::chrono::seconds(0)};
  CHECK(damped.encode() == lifering_test::bytes_from_hex("4000"));
  CHECK((lifering::member_condition::decode(damped.encode()) == damped));
}

TEST_CASE("a condition tells a member without a quorum from one that doesn't report it") {
  using lifering::member_condition;
  const member_condition below{.quorum = 3, .is_below_quorum = true, .accepts_unencrypted = true};
  CHECK(below.encode() == lifering_test::bytes_from_hex("4803 5001 5801"));
  const member_condition uncordoned{.quorum = 3, .overrides_quorum = true};
  CHECK(uncordoned.encode() == lifering_test::bytes_from_hex("4803 6001"));
  const member_condition lossy{
      .is_on_schedule = true, .unprotected_keys = 5, .loss_age = std::chrono::seconds(0)};
  CHECK(lossy.encode() == lifering_test::bytes_from_hex("7001 800105 880100"));
  for (const auto& each :
       {below, uncordoned, lossy, member_condition{.quorum = 0}, member_condition{}})
    CHECK((member_condition::decode(each.encode()) == each));
}

TEST_CASE("a health response that exceeds the size limit has only its texts truncated") {
  health_response whole = sample_response();
  whole.condition.component_reports.assign(300, 'r');
  whole.balancer_status.assign(200, 'b');
  for (std::size_t max_size = 50; max_size < 600; ++max_size) {
    const std::string bytes = encode(whole, max_size);
    REQUIRE(bytes.size() <= max_size);
    health_response read = decode_health_response(bytes).value();
    REQUIRE(read.condition.component_reports.size() + read.balancer_status.size() >=
            std::min<std::size_t>(500, max_size - std::min<std::size_t>(max_size, 60)));
    read.condition.component_reports = whole.condition.component_reports;
    read.balancer_status = whole.balancer_status;
    REQUIRE((read == whole));
  }
}

TEST_CASE("a health response gives up the ids of members that are no fault before the others") {
  const health_response whole{.absent_ids = {1}, .keyless_ids = {2}, .lost_ids = {3}};
  const std::string bytes = encode(whole, 1000);
  CHECK(bytes.ends_with(lifering_test::bytes_from_hex("3a0402000000 420403000000")));
  CHECK((decode_health_response(bytes) == whole));
  CHECK((decode_health_response(encode(whole, bytes.size() - 7)) ==
         health_response{.absent_ids = {1}}));
}

TEST_CASE("malformed health and reachability responses fail to decode") {
  CHECK_FALSE(decode_health_response("\x12\5ab"));
  CHECK_FALSE(decode_health_response("\x12\1\x32"));
  CHECK_FALSE(decode_reachability("\x08"));
  CHECK_FALSE(decode_reachability(""));
}

}  // namespace
