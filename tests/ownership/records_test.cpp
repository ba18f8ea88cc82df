// The texts in the store and in gossip. Members of different versions read each other's, so the
// recorded ones must stay readable.
#include "ownership/records.hpp"

#include "ownership/session_table.hpp"
#include "support/catch.hpp"

namespace lifering_test::holders {
namespace {

using namespace lifering::ownership_detail;

const std::string recorded_session =
    "format=1 member=app%20%c3%bc process=00000000000000ab lease_ms=4000 beat=7 age_ms=8000 "
    "shard_bits=4 reach=2 weight=1500 pins=a%3ab:9,c:0 segments=0,15 dedicated=1 claims_only=1 "
    "cut_off=1 probation=1 claims=3C8";

TEST_CASE("recorded records are read, and written again in the same way") {
  const auto session = decode_session(recorded_session + " later_field=1");
  REQUIRE(session);
  CHECK(session->member == "app \xc3\xbc");
  CHECK(session->offered.claims.pins.at("a:b") == 9);
  CHECK((session->requested.size() == 3 && session->requested.contains(1) &&
         session->requested.contains(15)));
  CHECK(encode(*session) == recorded_session);

  const std::string head =
      "format=1 store=00000000000000cd shard_bits=10 epoch=1798273370000 digest=00000000000000ef "
      "crashes=app-1:2:9000:1798273360000:s1-2";
  CHECK(encode(decode_group_record(head + " later_field=1").value()) == head);
  const std::string announced = "p=00000000000000ab t=1798273360000 s=00000000000000cd e=1 l=1 h=1";
  CHECK(encode(decode_announcement(announced + " z=1").value()) == announced);
}

TEST_CASE("a record grows with the shards that it claims, and never beyond a bit for each") {
  session_record record = decode_session(recorded_session).value();
  record.shard_bits = shard_bits_max;
  const auto claims_of_every = [&](shard_id step) {
    record.requested = shard_set(shard_bits_max);
    for (shard_id id = step - 1; id < 65536; id += step)
      record.requested.insert(id);
    const std::string text = encode(record);
    CHECK(decode_session(text).value().requested == record.requested);
    return text.substr(text.find("claims=") + 7);
  };
  CHECK(claims_of_every(65536) == "YGD8");
  CHECK(claims_of_every(1000).size() == 3 * 65);
  for (const shard_id step : {1U, 3U, 7U, 8U, 9U, 108U})
    CHECK(claims_of_every(step).size() <= 65536 / 4);
}

// With another name for the group, two versions would not see each other's leases. With another
// digest, they would overwrite each other's group record for as long as both run.
TEST_CASE("the name of a group, the key of a session and the digest are as recorded") {
  CHECK(store_group("shop", "ownership") == "shop-ownership-0665bc0a");
  CHECK(group_record_name == "head");
  CHECK(session_name(0x1a2b3c4d5e6, 0xab) == "s1a2b3c4d5e6-00000000000000ab");
  session_table sessions(4);
  sessions.replace({{"s1", "v", recorded_session + " later_field=1"}}, "", {}, {});
  CHECK(sessions.digest() == 0x9b110e9043be5fa6);
}

TEST_CASE("a record that is malformed or out of range is not read") {
  for (const char* field :
       {"format=2", "member=", "member=%4", "lease_ms=60001", "lease_ms=0", "shard_bits=17",
        "shard_bits=3", "weight=5", "pins=a", "pins=:1", "segments=2,1", "segments=16", "claims=E1",
        "claims=1B", "claims=ZZZZZZZZ1", "claims=g", "beat=-1", "cut_off=2"}) {
    CAPTURE(field);
    CHECK(!decode_session(field + (' ' + recorded_session)));  // The first of two fields counts.
  }
  CHECK(!decode_group_record("format=1 store=1 shard_bits=10 epoch=8796093022208"));
  CHECK(!decode_announcement("10.0.0.1:8946"));
}

TEST_CASE("any cluster and name give a group of their own that every store accepts") {
  CHECK(store_group("a", "b-c") != store_group("a-b", "c"));
  for (const std::string& odd : {std::string("___"), std::string(64, '\xff'), std::string("A")}) {
    const std::string group = store_group(odd, odd);
    CHECK((group.size() <= 63 && group.front() != '-' && group.back() != '-'));
    CHECK(group.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == group.npos);
  }
}

}  // namespace
}  // namespace lifering_test::holders
