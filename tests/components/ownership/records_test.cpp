// The record formats in the store and in gossip. Members of different versions read each other's
// records, so the golden records must stay readable.
#include "ownership/records.hpp"
#include "internal/segments.hpp"

#include <numeric>

#include "ownership/group_state.hpp"
#include "ownership/session_table.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::holders {
namespace {

using namespace lifering::ownership_detail;

const std::string recorded_session =
    "format=1 member=app%20%c3%bc process=00000000000000ab lease_ms=4000 beat=7 age_ms=8000 "
    "shard_bits=4 reach=2 weight=1500 pins=a%3ab:9,c:0 segments=0,15 dedicated=1 claims_only=1 "
    "cut_off=1 probation=1 claims=3C8";

TEST_CASE("golden lease store and gossip records round-trip, and unknown fields are ignored") {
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

TEST_CASE(
    "a lease record grows with the number of requested shards, but never beyond the size of a "
    "bitmap") {
  session_record record = decode_session(recorded_session).value();
  record.shard_bits = lifering::max_shard_bits;
  const auto claims_of_every = [&](shard_id step) {
    record.requested = shard_set(lifering::max_shard_bits);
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

TEST_CASE("an abbreviated record round-trips, and decodes as a request for all shards") {
  session_record record = decode_session(recorded_session).value();
  record.requested_hash = hash_of(record.requested);
  CHECK_THAT(encode(record), Catch::Matchers::EndsWith(" claims=#9ada5974fa4bd095"));
  for (record.shard_bits = 4; record.shard_bits <= lifering::max_shard_bits; ++record.shard_bits) {
    const session_record decoded = decode_session(encode(record)).value();
    CHECK(decoded.requested.size() == 1U << record.shard_bits);
    CHECK(encode(decoded) == encode(record));
  }
}

TEST_CASE("a reader finds the shards of an abbreviated record, or else assumes all shards") {
  session_record peer{.member = "peer", .lease = max_lease, .shard_bits = 4, .offered = {1}};
  session_record own = peer;
  own.member = "own";
  const auto list = [&](session_table& reader) {
    const std::string version = std::to_string(++peer.write_count);
    reader.replace({{"s1", version, encode(peer)}, {"s2", version, encode(own)}}, "s2", {}, {});
    return reader.requested_by_others();
  };
  session_table veteran(4), newcomer(4);
  list(veteran);
  peer.requested = shard_set::all(4) - veteran.assigned_to_us();
  REQUIRE(list(veteran).size() < 16);
  peer.requested_hash = hash_of(peer.requested);

  SECTION("the ring assigns those shards") {
    CHECK(list(newcomer) == peer.requested);
  }
  SECTION("the ring has changed") {
    own.offered.weight = 4;
    CHECK(list(veteran) == peer.requested);
    CHECK(list(newcomer).size() == 16);
    CHECK(newcomer.ready_to_move().empty());
  }
  SECTION("the peer has requested other shards since the last listing") {
    peer.requested_hash = hash_of(veteran.assigned_to_us());
    CHECK(list(veteran).size() == 16);
  }
  SECTION("the peer has another number of shards") {
    peer.shard_bits = 7;
    CHECK(list(veteran).size() == 16);
    CHECK(veteran.find("s1")->record.requested_hash);
  }
}

// With another name for the group, two versions would not see each other's leases. With another
// digest, they would overwrite each other's group record for as long as both run.
TEST_CASE(
    "the names and the digest that members write to the lease store match their golden values") {
  CHECK(store_group("shop", "ownership") == "shop-ownership-0665bc0a");
  CHECK(group_record_name == "head");
  CHECK(session_name(0x1a2b3c4d5e6, 0xab) == "s1a2b3c4d5e6-00000000000000ab");
  session_table sessions(4);
  sessions.replace({{"s1", "v", recorded_session + " later_field=1"}}, "", {}, {});
  CHECK(sessions.digest() == 0x9b110e9043be5fa6);
}

TEST_CASE("a record that is malformed or out of range is rejected") {
  for (const char* field : {"format=2",
                            "member=",
                            "member=%4",
                            "lease_ms=60001",
                            "lease_ms=0",
                            "shard_bits=17",
                            "shard_bits=3",
                            "weight=5",
                            "pins=a",
                            "pins=:1",
                            "segments=2,1",
                            "segments=16",
                            "claims=E1",
                            "claims=1B",
                            "claims=ZZZZZZZZ1",
                            "claims=g",
                            "claims=#",
                            "claims=#g",
                            "claims=#10000000000000000",
                            "beat=-1",
                            "cut_off=2"}) {
    CAPTURE(field);
    CHECK(!decode_session(field + (' ' + recorded_session)));  // The first of two fields counts.
  }
  CHECK(!decode_group_record("format=1 store=1 shard_bits=10 epoch=8796093022208"));
  CHECK(!decode_announcement("10.0.0.1:8946"));
}

TEST_CASE("any cluster and group name produce a distinct name that is valid in every store") {
  CHECK(store_group("a", "b-c") != store_group("a-b", "c"));
  for (const std::string& odd : {std::string("___"), std::string(64, '\xff'), std::string("A")}) {
    const std::string group = store_group(odd, odd);
    CHECK((group.size() <= 63 && group.front() != '-' && group.back() != '-'));
    CHECK(group.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == group.npos);
  }
}

TEST_CASE("a record accepts values exactly at its limits, and any bytes in a name") {
  session_record record = decode_session(recorded_session).value();
  record.lease = max_lease;
  record.member.clear();
  for (int byte = 1; byte < 256; ++byte)
    record.member += static_cast<char>(byte);
  const std::string text = encode(record);
  CHECK(decode_session(text).value().member == record.member);
  CHECK_THAT(text, Catch::Matchers::ContainsSubstring(
                       "%2c-.%2f0123456789%3a%3b%3c%3d%3e%3f%40ABCDEFGHIJKLMNOPQRSTUVWXYZ%5b%5c%5d%"
                       "5e_%60abcdefghijklmnopqrstuvwxyz%7b"));
  record.member += 'x';
  CHECK(!decode_session(encode(record)));

  record.member = "m";
  record.shard_bits = lifering::max_shard_bits;
  record.requested = shard_set(lifering::max_shard_bits);
  for (const std::size_t excess : {0U, 1U}) {
    auto& segments = record.offered.claims.segments;
    segments.resize(lifering::max_claimed_segments + excess);
    std::iota(segments.begin(), segments.end(), 0U);
    CHECK(decode_session(encode(record)).has_value() == (excess == 0));
  }
  CHECK(decode_group_record("format=1 store=1 shard_bits=16 epoch=8796093022207"));
  for (const char* bad : {"store=0 shard_bits=1", "store=1", "store=1 shard_bits=1 crashes=a:1"})
    CHECK(!decode_group_record(std::string("format=1 ") + bad));
  for (const char* bad : {"segments=1,1 ", "shard_bits=1 segments=0 claims=4 ", "member=a%4 "})
    CHECK(!decode_session(bad + recorded_session));
  CHECK(store_group("az09", "`{/:").starts_with("az09--60-7b-2f-3a-"));
}

lifering::lease_record stored_group(std::uint64_t store_id, std::uint64_t term) {
  return {group_record_name, "v", encode(group_record{store_id, 4, term})};
}

TEST_CASE(
    "a member detects a wipe or rollback of the lease store, and keeps its fencing token counter") {
  const auto evidence_in = [](const std::vector<lifering::lease_record>& later) {
    group_state group;
    group.read({stored_group(1, 10)});
    const char* const evidence = group.read(later);
    return std::string(evidence != nullptr ? evidence : "") + ' ' +
           std::to_string(group.highest_term());
  };
  CHECK(evidence_in({stored_group(1, 10)}) == " 10");
  CHECK(evidence_in({stored_group(1, 11)}) == " 11");
  CHECK(evidence_in({{group_record_name, "v", "format=2"}}) == " 10");
  CHECK(evidence_in({stored_group(1, 9)}) == "the fencing token counter decreased 10");
  CHECK(evidence_in({stored_group(2, 10)}) == "the store was wiped or replaced 10");
  CHECK(evidence_in({}) == "the store was wiped or replaced 10");
}

TEST_CASE(
    "the fencing token counter advances to the wall clock, unless the clock is behind or "
    "implausible") {
  constexpr wall_time absurd = wall_time{1} << 42;
  const std::pair<wall_time, std::uint64_t> cases[] = {
      {5, 11}, {99, 99}, {absurd - 1, absurd - 1}, {absurd, 11}};
  lifering::base::rng random(1);
  for (const auto& [now, expected] : cases) {
    group_state group;
    group.read({stored_group(1, 10)});
    group.plan(session_table(4), true, random);
    CHECK(decode_group_record(group.write(now).value).value().term == expected);
  }
}

TEST_CASE(
    "the crash history counts each crash once, expires after 15 minutes, and holds at most 32 "
    "members") {
  group_state group;
  group.read({stored_group(1, 10)});
  const auto crash = [&](const std::string& member, const std::string& name, int uptime,
                         wall_time now) {
    session revoked{name, "v", {.member = member, .age = milliseconds(uptime), .offered = {1}}};
    group.note_crashes({revoked}, now);
    return group.record()->crashes.at(member);
  };
  CHECK(crash("a", "s1", 900, 1).longest_uptime.count() == 0);
  CHECK(crash("a", "s1", 900, 2).count == 1);
  CHECK(crash("a", "s2", 70, 3).longest_uptime.count() == 70);
  CHECK(crash("a", "s3", 60, 3 + 899'999).count == 3);
  CHECK(crash("b", "s4", 60, 3 + 899'999 + 900'000).count == 1);
  for (wall_time member = 0; member < 40; ++member)
    crash(std::to_string(member), "s5", 60, 2'000'000 + member);
  CHECK(group.record()->crashes.size() == 32);
}

TEST_CASE(
    "a deleted lease that reappears within a day reveals a rollback, if it is among the last "
    "4096") {
  using namespace std::chrono_literals;
  const auto shows_rollback = [](int ended, duration later) {
    std::vector<lifering::lease_record> records;
    for (int i = 0; i < ended; ++i)
      records.push_back({'s' + std::to_string(10'000 + i), "v", ""});
    session_table sessions(4);
    sessions.replace(records, "", {}, {});
    sessions.replace({}, "", {}, {});
    sessions.replace({}, "", time_point(later), time_point(later));
    return sessions.replace({records[0]}, "", time_point(later), time_point(later)).shows_rollback;
  };
  CHECK(shows_rollback(4096, 24h));
  CHECK(!shows_rollback(4097, 0h));
  CHECK(!shows_rollback(1, 24h + 1ns));
}

}  // namespace
}  // namespace lifering_test::holders
