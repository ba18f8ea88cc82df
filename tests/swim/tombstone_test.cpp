// Tombstones and their expiry: a late update revives no member, and no tombstone circulates
// for ever.
#include <algorithm>
#include <memory>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

config with_tombstones_of(std::chrono::milliseconds time) {
  config settings = papers();
  settings.timing.tombstone_time = time;
  return settings;
}

view_delta telling(const fixture& s, std::size_t actor, member_state state, std::uint32_t age) {
  view_row row;
  row.subject = s.part(actor);
  row.incarnation = 1;
  row.state = state;
  row.age_seconds = age;
  view_delta delta;
  delta.rows.push_back(row);
  return delta;
}

record_ptr outsider(const std::string& name, std::uint8_t host) {
  record_fields made;
  made.name = name;
  made.epoch = make_epoch(1, 77);
  made.incarnation = 1;
  made.address = endpoint::v4({10, 9, 0, host}, 7946);
  return make_record(made);
}

/// Unencrypted datagrams are believed less; forgery_test.cpp covers those.
void hear_encrypted(fixture& s, const packet& content) {
  s.give(packet_received{s.part(1)->address, content, true});
}

void hear_encrypted(fixture& s, const update& item) {
  packet content = s.from(1);
  content.updates.push_back(item);
  hear_encrypted(s, content);
}

update alive_update(const record_ptr& instance) {
  update item;
  item.subject = instance;
  item.incarnation = instance->incarnation;
  return item;
}

}  // namespace

TEST_CASE("A15 a tombstone that has ended isn't learned again from peers that still remember it",
          "[swim][tombstone]") {
  fixture s(9, with_tombstones_of(20s));
  s.hear(1, s.left(9));
  s.run_for(25s);
  REQUIRE(s.machine.tombstones() == 0);
  hear_encrypted(s, s.saying(1, telling(s, 9, member_state::left, 25)));
  CHECK(s.machine.tombstones() == 0);
}

TEST_CASE("a tombstone learned from a peer ends when it does there", "[swim][tombstone]") {
  fixture s(9, with_tombstones_of(20s));
  s.hear(1, s.left(9));
  s.run_for(25s);
  REQUIRE(s.machine.tombstones() == 0);
  const auto told = s.now();
  hear_encrypted(s, s.saying(1, telling(s, 9, member_state::failed, 15)));
  CHECK(s.machine.tombstones() == 1);
  s.run_to(told + 4900ms);
  CHECK(s.machine.tombstones() == 1);
  s.run_to(told + 6s);
  CHECK(s.machine.tombstones() == 0);
}

TEST_CASE("rows tell how old a tombstone is", "[swim][tombstone]") {
  fixture s(9, with_tombstones_of(60s));
  s.hear(1, s.left(9));
  s.run_for(25s);
  view_delta want;
  want.wanted.push_back(hash_bytes("m9"));
  s.datagrams.clear();
  s.hear(1, s.saying(1, want));
  const auto deltas = s.with<view_delta>();
  REQUIRE(deltas.size() == 1);
  const auto& rows = std::get<view_delta>(deltas.front().content.body).rows;
  REQUIRE(rows.size() == 1);
  CHECK(rows.front().state == member_state::left);
  CHECK(rows.front().age_seconds == 25);
}

TEST_CASE(
    "A17 past the tombstone an old update revives nobody: an unknown instance must answer a probe",
    "[swim][tombstone]") {
  config settings;
  settings.timing.tombstone_time = 10s;
  test_cluster v(4, settings);
  v.form();
  view_row row;
  REQUIRE(v.machine(0).find_member("m4", row));
  v.vanish(3);
  v.run_for(60s);
  packet late;
  late.from.name = "m2";
  late.from.epoch = v.machine(1).self()->epoch;
  late.updates.push_back(alive_update(row.subject));
  REQUIRE_FALSE(v.machine(0).find_member("m4", row));
  v.at(0).events.clear();
  v.inject(0, v.at(1).address, late);
  v.run_for(30s);
  CHECK(v.count(0, event_kind::joined, "m4") == 0);
  CHECK(v.machine(0).stats().dropped_unanswered == 1);
}

TEST_CASE("an unknown instance past the tombstones is admitted once it has answered, by itself",
          "[swim][tombstone]") {
  fixture s(5, with_tombstones_of(10s));
  s.run_for(11s);
  const record_ptr instance = outsider("new", 1);
  s.datagrams.clear();
  hear_encrypted(s, alive_update(instance));
  CHECK(s.count(event_kind::joined, "new") == 0);
  const auto pings = s.with<ping>();
  const auto asked = std::find_if(pings.begin(), pings.end(),
                                  [&](const auto& p) { return p.to == instance->address; });
  REQUIRE(asked != pings.end());
  const auto& question = std::get<ping>(asked->content.body);
  CHECK(question.target == "new");
  CHECK(question.target_epoch == instance->epoch);
  s.hear(2, s.saying(2, ack{question.sequence}));  // from a member that was not asked to relay
  CHECK(s.count(event_kind::joined, "new") == 0);
  packet answer;
  answer.from.name = "new";
  answer.from.epoch = instance->epoch;
  answer.body = ack{question.sequence};
  s.give(packet_received{instance->address, answer});
  CHECK(s.count(event_kind::joined, "new") == 1);
}

TEST_CASE("a lost ping to an unknown instance is repeated, and silence ends it",
          "[swim][tombstone]") {
  fixture s(5, with_tombstones_of(10s));
  s.run_for(11s);
  const record_ptr instance = outsider("new", 1);
  s.datagrams.clear();
  hear_encrypted(s, alive_update(instance));
  s.run_for(20s);
  const auto pings = s.with<ping>();
  const auto times = std::count_if(pings.begin(), pings.end(),
                                   [&](const auto& p) { return p.to == instance->address; });
  CHECK(times == 6);
  CHECK(s.machine.stats().dropped_unanswered == 1);
}

TEST_CASE("before any tombstone can have ended an unknown instance joins at once",
          "[swim][tombstone]") {
  fixture s(5, with_tombstones_of(10s));
  s.run_for(9s);
  hear_encrypted(s, alive_update(outsider("new", 1)));
  CHECK(s.count(event_kind::joined, "new") == 1);
}

TEST_CASE("the number of candidates for admission is bounded", "[swim][tombstone]") {
  fixture s(5, with_tombstones_of(10s));
  s.run_for(11s);
  for (int i = 0; i < 1100; ++i)
    hear_encrypted(
        s, alive_update(outsider("n" + std::to_string(i), static_cast<std::uint8_t>(i % 250))));
  CHECK(s.machine.stats().dropped_unanswered == 1100 - 1024);
}

TEST_CASE("members of an old cluster join, restart and find each other again",
          "[swim][tombstone]") {
  config settings;
  settings.timing.tombstone_time = 10s;
  test_cluster v(5, settings);
  v.form();
  v.run_for(30s);
  const auto added = v.add("late");
  v.join(added, 0);
  REQUIRE(v.run_until([&] { return v.all_see(6) && v.same_view(); }, 5s));
  v.crash(2);
  v.run_for(30s);  // its tombstone is gone
  v.restart(2);
  v.join(2, 0);
  REQUIRE(v.run_until([&] { return v.all_see(6) && v.same_view(); }, 5s));
  for (std::size_t a = 0; a < 3; ++a) {
    for (std::size_t b = 3; b < 6; ++b) {
      v.cut(a, b);
      v.cut(b, a);
    }
  }
  v.run_for(120s);  // both halves have forgotten each other
  v.mend();
  REQUIRE(v.run_until([&] { return v.all_see(6) && v.same_view(); }, 120s));
}

TEST_CASE("after a stall longer than tombstones last, a member shares no view until it has synced",
          "[swim][tombstone]") {
  fixture s(5, with_tombstones_of(30s));
  s.run_for(3s);
  s.skip_to(s.now() + 60s);
  s.datagrams.clear();
  s.frames.clear();
  s.run_for(10ms);
  REQUIRE(s.machine.stats().stalls == 1);
  REQUIRE_FALSE(s.frames.empty());
  for (const auto& frame : s.frames) {
    if (const auto* view = std::get_if<view_rows>(&frame.content.body)) {
      REQUIRE(view->rows.size() == 1);
      CHECK(view->rows.front().subject->name() == "m0");
    }
  }
  view_delta want;
  want.wanted.push_back(hash_bytes("m2"));
  s.hear(1, s.saying(1, want));
  CHECK(s.with<view_delta>().empty());
  // Once somebody's view was merged it answers again.
  const auto stream = s.streams.front().stream;
  s.give(stream_received{stream, s.saying(1, sync_reply{})});
  view_rows all;
  all.last = true;
  s.give(stream_received{stream, s.saying(1, all)});
  s.hear(1, s.saying(1, want));
  CHECK(s.with<view_delta>().size() == 1);
}
