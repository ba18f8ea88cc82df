// Admission: an unknown instance must answer a ping at its advertised address before it
// is gossiped.
#include "swim/membership/admission.hpp"

#include <lifering/error.hpp>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

bool welcomed(const fixture& s) {
  return std::get_if<sync_reply>(first_reply(s)) != nullptr;
}

}  // namespace

TEST_CASE("an unknown instance is admitted once it answers at its advertised address", "[swim]") {
  quiet_fixture s;
  const record_fields instance = newcomer();
  request_by_stream(s, instance);
  CHECK(pings_for(s, instance).size() == 1);
  CHECK(first_reply(s) == nullptr);
  CHECK(s.count(event_kind::joined) == 0);
  s.run_for(5ms);
  answer_ping(s, instance);
  CHECK(s.count(event_kind::joined, "newcomer") == 1);
  REQUIRE(welcomed(s));
  const auto& view = std::get<view_rows>(s.frames.back().content.body);
  CHECK(view.last);
  CHECK(view.rows.size() == 5);
}

TEST_CASE("a silent candidate is refused with a reason after half the stream timeout", "[swim]") {
  const auto [stream_timeout, patience] = GENERATE(table<base::duration, base::duration>(
      {{10s, 5s}, {2s, 1s}, {30s, 5s}}));  // never longer than a join waits
  config settings = papers();
  settings.timing.stream_timeout =
      std::chrono::duration_cast<std::chrono::milliseconds>(stream_timeout);
  quiet_fixture s(settings);
  const record_fields instance = newcomer();
  const auto start = s.now();
  request_by_stream(s, instance);
  s.run_to(start + patience - 1ms);
  CHECK(first_reply(s) == nullptr);
  s.run_to(start + patience);
  REQUIRE(refused(s));
  CHECK(refused(s)->reason == refusal_reason::invalid_member);
  CHECK(
      refused(s)->detail ==
      "we can't reach 10.0.0.77:7946: nobody there answers by UDP or TCP, or a firewall drops it; "
      "advertise an address that members can reach");
  CHECK(pings_for(s, instance).size() == admission::tries_max);
  CHECK(s.count(event_kind::joined) == 0);
  s.run_for(10s);
  CHECK(pings_for(s, instance).size() == admission::tries_max);
  CHECK(s.count(event_kind::joined) == 0);
}

TEST_CASE("a refusal's text fits into a frame, whatever the address", "[swim]") {
  quiet_fixture s;
  const record_fields instance =
      newcomer("newcomer", "[2001:0db8:1111:2222:3333:4444:5555:6666]:65535");
  request_by_stream(s, instance);
  s.run_for(5s);
  REQUIRE(refused(s));
  CHECK(refused(s)->detail.size() <= name_max);
}

TEST_CASE("a candidate whose port is closed is refused after a quarter of the timeout", "[swim]") {
  // 14 of 28 growing gaps: 105/406 of five seconds.
  quiet_fixture s;
  const record_fields instance = newcomer();
  const auto start = s.now();
  const bool enough = GENERATE(true, false);
  request_by_stream(s, instance);
  for (unsigned i = 0; i < admission::closed_ports_needed - (enough ? 0 : 1); ++i)
    s.give(peer_refused{instance.address});
  s.give(peer_refused{*endpoint::parse("10.0.0.77:1")});  // somebody else's
  s.run_to(start + 1293ms);
  CHECK(first_reply(s) == nullptr);
  s.run_to(start + 1294ms);
  REQUIRE((refused(s) != nullptr) == enough);
  if (!enough) return;
  CHECK(refused(s)->detail.find("10.0.0.77:7946: nobody listens there") != std::string::npos);
}

TEST_CASE("a candidate that binds late is admitted although its host refused at first", "[swim]") {
  quiet_fixture s;
  const record_fields instance = newcomer();
  request_by_stream(s, instance);
  for (int i = 0; i < 10; ++i)
    s.give(peer_refused{instance.address});
  s.run_for(1200ms);
  CHECK(first_reply(s) == nullptr);
  answer_ping(s, instance);
  CHECK(welcomed(s));
  CHECK(s.count(event_kind::joined, "newcomer") == 1);
}

TEST_CASE("a missing route to a newcomer doesn't affect local health", "[swim]") {
  fixture s(3);
  const record_fields instance = newcomer("newcomer", "192.0.2.1:7946");
  request_by_stream(s, instance);
  s.give(send_failed{instance.address, errc::unreachable});
  CHECK(s.machine.local_health() == 0);
  s.give(send_failed{s.part(1)->address, errc::unreachable});
  CHECK(s.machine.local_health() == 1);
}

TEST_CASE("only the instance that was asked can answer for itself", "[swim]") {
  quiet_fixture s;
  const record_fields instance = newcomer();
  request_by_stream(s, instance);
  const auto sequence = pings_for(s, instance).back().sequence;
  packet other = s.saying(2, ack{sequence});
  s.hear(2, other);
  record_fields later = instance;
  later.epoch += 1;
  other = said_by(s, later);
  other.body = ack{sequence};
  s.give(packet_received{instance.address, other});
  other = said_by(s, instance);
  other.body = ack{sequence + 1};
  s.give(packet_received{instance.address, other});
  CHECK(first_reply(s) == nullptr);
  CHECK(s.count(event_kind::joined) == 0);
}

TEST_CASE("a newer instance at an address that doesn't answer replaces nobody", "[swim]") {
  const bool fresh_below = GENERATE(false, true);
  quiet_fixture s;
  record_fields instance = fields_of(*s.part(2));
  instance.address = *endpoint::parse("192.0.2.1:7946");
  instance.epoch = fresh_below ? instance.epoch - 1 : make_epoch(2, 5);
  request_by_stream(s, instance, true);
  s.run_for(5s);
  REQUIRE(refused(s));
  CHECK(refused(s)->reason == refusal_reason::invalid_member);
  CHECK(refused(s)->detail.find("192.0.2.1:7946") != std::string::npos);
  CHECK(s.count(event_kind::updated) == 0);
  view_row row;
  REQUIRE(s.machine.find_member("m2", row));
  CHECK(*row.subject == *s.part(2));
}

TEST_CASE("a new process is pinged before it is told its epoch, and not again after", "[swim]") {
  quiet_fixture s;
  record_fields instance = fields_of(*s.part(2));
  instance.epoch -= 1;
  request_by_stream(s, instance, true);
  CHECK(first_reply(s) == nullptr);
  answer_ping(s, instance);
  REQUIRE(welcomed(s));
  CHECK(std::get<sync_reply>(s.frames.front().content.body).remembered_epoch == s.part(2)->epoch);
  CHECK(s.count(event_kind::updated) == 0);
  record_fields settled = instance;
  settled.epoch = make_epoch(2, 9);
  s.give(stream_received{accepted_stream, own_row(s, settled)});
  CHECK(s.count(event_kind::updated, "m2") == 1);
  CHECK(pings_for(s, settled).empty());
}

TEST_CASE("a failed member that returns by stream must first answer at its address", "[swim]") {
  const bool moved = GENERATE(false, true);
  quiet_fixture s;
  s.hear(1, s.failed(2, 1, 3));
  REQUIRE(s.state(2) == member_state::failed);
  record_fields instance = fields_of(*s.part(2));
  instance.incarnation = 2;
  if (moved) instance.address = *endpoint::parse("10.0.0.99:7946");
  request_by_stream(s, instance);
  CHECK(s.state(2) == member_state::failed);
  CHECK_FALSE(welcomed(s));
  CHECK(pings_for(s, instance).size() == 1);
  answer_ping(s, instance);
  CHECK(s.state(2) == member_state::alive);
  CHECK(welcomed(s));
}

TEST_CASE("an instance that another member vouches for needn't answer us", "[swim]") {
  quiet_fixture s;
  const record_fields instance = newcomer();
  request_by_stream(s, instance);
  s.run_for(100ms);
  update item;
  item.subject = make_record(instance);
  item.incarnation = 1;
  s.hear(2, item);
  CHECK(s.count(event_kind::joined, "newcomer") == 1);
  CHECK(welcomed(s));
}

TEST_CASE("an unknown sender that gossips its own record is pinged before admission", "[swim]") {
  const bool newer_instance = GENERATE(false, true);
  quiet_fixture s;
  record_fields instance = newcomer();
  if (newer_instance) {
    instance.name = s.part(2)->name();
    instance.epoch = make_epoch(2, 1);
    instance.address = s.part(2)->address;
    s.silence();
  }
  packet item = said_by(s, instance);
  item.updates.push_back(update_of(instance));
  s.datagrams.clear();
  s.give(packet_received{instance.address, item});
  CHECK(s.events.empty());
  CHECK(pings_for(s, instance).size() == 1);
  s.run_for(10ms);
  answer_ping(s, instance);
  REQUIRE(s.events.size() == 1);
  CHECK(s.events.front().kind == (newer_instance ? event_kind::updated : event_kind::joined));
}

TEST_CASE("a candidate that asked by datagram gets our view once it is admitted", "[swim]") {
  quiet_fixture s;
  const record_fields instance = newcomer();
  packet join_request = said_by(s, instance);
  join_request.updates.push_back(update_of(instance));
  join_request.body = view_compare{std::vector<std::uint64_t>(16, 1)};
  s.datagrams.clear();
  s.give(packet_received{instance.address, join_request});
  CHECK(s.with<view_summary>().empty());
  answer_ping(s, instance);
  REQUIRE(s.with<view_summary>().size() == 1);
  const auto told = s.with<view_summary>().front();
  CHECK(told.to == instance.address);
  CHECK(std::get<view_summary>(told.content.body).names.size() == 5);
  CHECK(fixture::mentions(told.content, "m0", update_kind::alive) == 1);
}

TEST_CASE("one stream has us ping one address, and none once it is gone", "[swim]") {
  quiet_fixture s;
  const record_fields instance = newcomer();
  request_by_stream(s, instance);
  record_fields elsewhere = instance;
  elsewhere.address = *endpoint::parse("10.0.0.78:7946");
  s.give(stream_received{accepted_stream, own_row(s, elsewhere)});
  CHECK(pings_for(s, elsewhere).empty());
  s.run_for(1s);
  const auto before = pings_for(s, instance).size();
  CHECK(before > 5);
  s.give(stream_ended{accepted_stream, {}});
  s.run_for(5s);
  CHECK(pings_for(s, instance).size() == before);
}

TEST_CASE("a candidate is refused if the cluster filled up during its admission", "[swim]") {
  config settings = papers();
  settings.limits.members = 5;
  quiet_fixture s(settings);
  const record_fields instance = newcomer();
  request_by_stream(s, instance);
  const record_fields faster = newcomer("faster", "10.0.0.78:7946");
  update item;
  item.subject = make_record(faster);
  item.incarnation = 1;
  s.hear(2, item);
  answer_ping(s, instance);
  REQUIRE(refused(s));
  CHECK(refused(s)->reason == refusal_reason::too_many_members);
}

TEST_CASE("a joiner admits only a reachable seed, and reports an unreachable one", "[swim]") {
  // Does it advertise the address that we connected to, or answer at another one, or neither?
  const std::string how = GENERATE("connected", "answers", "silent");
  fixture s(0);
  s.give(join_command{command_id{1}, {"10.0.0.9:7946"}, 20s});
  s.give(seed_resolved{"10.0.0.9:7946", {*endpoint::parse("10.0.0.9:7946")}, {}});
  REQUIRE(s.streams.size() == 1);
  const stream_id ours = s.streams.front().stream;
  const record_fields seed =
      newcomer("seed", how == "connected" ? "10.0.0.9:7946" : "10.0.1.9:7946");
  packet reply = said_by(s, seed);
  reply.body = sync_reply{};
  s.give(stream_received{ours, reply});
  s.give(stream_received{ours, own_row(s, seed)});
  CHECK(pings_for(s, seed).size() == (how == "connected" ? 0 : 1));
  CHECK(s.count(event_kind::joined) == (how == "connected" ? 1 : 0));
  if (how == "answers") answer_ping(s, seed);
  if (how != "silent") {
    REQUIRE(s.done.size() == 1);
    CHECK_FALSE(s.done.front().error);
    CHECK(s.count(event_kind::joined, "seed") == 1);
    return;
  }
  s.run_for(4999ms);
  CHECK(s.done.empty());
  s.run_for(1ms);
  REQUIRE(s.done.size() == 1);
  CHECK(s.done.front().error == errc::no_seed_answered);
  CHECK(s.done.front().detail.find("we can't reach 10.0.1.9:7946: nobody there answers") !=
        std::string::npos);
  CHECK(s.count(event_kind::joined) == 0);
}

TEST_CASE("members that join each other simultaneously admit all but the unreachable one",
          "[swim]") {
  test_cluster v(4);
  const std::size_t lost = v.add("lost");
  // Its packets arrive, and it hears what is sent to where its streams go; but nobody can send to
  // what it advertises.
  v.filter = [lost](std::size_t, std::size_t to, const packet&) { return to != lost; };
  v.refuses_stream = [lost](std::size_t, std::size_t to) { return to == lost; };
  for (std::size_t member_index = 0; member_index < v.size(); ++member_index) {
    join_command all{command_id{100 + member_index}, {}, 10s};
    for (std::size_t other = 0; other < v.size(); ++other)
      all.seeds.push_back(v.at(other).address.to_string());
    v.command(member_index, all);
  }
  REQUIRE(v.run_until(
      [&] {
        for (std::size_t member_index = 0; member_index < 4; ++member_index) {
          if (v.machine(member_index).present_members() != 4 || v.at(member_index).done.empty())
            return false;
        }
        return true;
      },
      1s));
  v.run_for(60s);
  for (std::size_t member_index = 0; member_index < 4; ++member_index) {
    CHECK_FALSE(v.at(member_index).done.front().error);
    CHECK(v.count(member_index, event_kind::joined, "lost") == 0);
  }
  REQUIRE(v.at(lost).done.size() == 1);
  CHECK(v.at(lost).done.front().error == errc::invalid_address);
  CHECK(v.at(lost).done.front().detail.find("we can't reach " + v.at(lost).address.to_string()) !=
        std::string::npos);
}

TEST_CASE("a seed that can't reach a newcomer doesn't end a join that another one can serve",
          "[swim]") {
  test_cluster v(2);
  v.form();
  const std::size_t third = v.add("third");
  v.filter = [third](std::size_t from, std::size_t to, const packet&) {
    return from != 0 || to != third;
  };
  join_command both{command_id{50}, {}, 10s};
  for (std::size_t seed = 0; seed < 2; ++seed)
    both.seeds.push_back(v.at(seed).address.to_string());
  v.command(third, both);
  REQUIRE(v.run_until([&] { return !v.at(third).done.empty(); }, 1s));
  CHECK_FALSE(v.at(third).done.front().error);
  CHECK(v.run_until([&] { return v.all_see(3); }, 1s));
}

TEST_CASE("at 40 % loss each way no member that can be reached is refused", "[swim]") {
  test_cluster v(1);
  base::rng random(7);
  v.filter = [&random](std::size_t, std::size_t, const packet&) { return !random.chance(2, 5); };
  for (int i = 0; i < 60; ++i)
    v.join(v.add("late-" + std::to_string(i)), 0);
  CHECK(v.run_until([&] { return v.all_see(61); }, 10s));
  for (std::size_t member_index = 1; member_index < v.size(); ++member_index) {
    REQUIRE_FALSE(v.at(member_index).done.empty());
    CHECK_FALSE(v.at(member_index).done.front().error);
  }
}
