// Admission: an unknown process must answer a ping at its advertised address before it is gossiped.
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

bool welcomed(const fixture& tested) {
  return std::get_if<sync_reply>(first_reply(tested)) != nullptr;
}

}  // namespace

TEST_CASE("an unknown process is admitted once it answers at its advertised address", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  CHECK(pings_for(tested, process).size() == 1);
  CHECK(first_reply(tested) == nullptr);
  CHECK(tested.count(event_kind::joined) == 0);
  tested.run_for(5ms);
  answer_ping(tested, process);
  CHECK(tested.count(event_kind::joined, "newcomer") == 1);
  REQUIRE(welcomed(tested));
  const auto& view = std::get<view_rows>(tested.frames.back().content.body);
  CHECK(view.last);
  CHECK(view.rows.size() == 5);
}

TEST_CASE("a silent candidate is refused with a reason after half the stream timeout", "[swim]") {
  const auto [stream_timeout, patience] = GENERATE(table<base::duration, base::duration>(
      {{10s, 5s}, {2s, 1s}, {30s, 5s}}));  // never longer than a join waits
  config settings = paper_settings();
  settings.timing.stream_timeout =
      std::chrono::duration_cast<std::chrono::milliseconds>(stream_timeout);
  quiet_fixture tested(settings);
  const record_fields process = newcomer();
  const auto start = tested.now();
  request_by_stream(tested, process);
  tested.run_to(start + patience - 1ms);
  CHECK(first_reply(tested) == nullptr);
  tested.run_to(start + patience);
  REQUIRE(refused(tested));
  CHECK(refused(tested)->reason == refusal_reason::invalid_member);
  CHECK(refused(tested)->detail ==
        "the advertised address 10.0.0.77:7946 did not respond over UDP or TCP (host down or "
        "blocked by a firewall). Advertise an address that other members can reach");
  CHECK(pings_for(tested, process).size() == admission::max_tries);
  CHECK(tested.count(event_kind::joined) == 0);
  tested.run_for(10s);
  CHECK(pings_for(tested, process).size() == admission::max_tries);
  CHECK(tested.count(event_kind::joined) == 0);
}

TEST_CASE("a refusal's text fits into a frame, whatever the address", "[swim]") {
  quiet_fixture tested;
  const record_fields process =
      newcomer("newcomer", "[2001:0db8:1111:2222:3333:4444:5555:6666]:65535");
  request_by_stream(tested, process);
  tested.run_for(5s);
  REQUIRE(refused(tested));
  CHECK(refused(tested)->detail.size() <= max_name);
}

TEST_CASE("a candidate whose port is closed is refused after a quarter of the timeout", "[swim]") {
  // The first 14 of the 28 growing pauses between pings take 105/406 of five seconds.
  quiet_fixture tested;
  const record_fields process = newcomer();
  const auto start = tested.now();
  const bool enough = GENERATE(true, false);
  request_by_stream(tested, process);
  for (unsigned i = 0; i < admission::closed_ports_needed - (enough ? 0 : 1); ++i)
    tested.handle(peer_refused{process.address});
  tested.handle(peer_refused{*endpoint::parse("10.0.0.77:1")});  // This is another process's port.
  tested.run_to(start + 1293ms);
  CHECK(first_reply(tested) == nullptr);
  tested.run_to(start + 1294ms);
  REQUIRE((refused(tested) != nullptr) == enough);
  if (!enough) return;
  CHECK(refused(tested)->detail.find("10.0.0.77:7946 refused the connection") != std::string::npos);
}

TEST_CASE("a refusal names the member's transport instead of UDP", "[swim]") {
  config settings = paper_settings();
  settings.transport_name = "TLS";
  quiet_fixture tested(settings);
  const record_fields process = newcomer();
  const bool is_port_closed = GENERATE(false, true);
  request_by_stream(tested, process);
  for (unsigned i = 0; is_port_closed && i < admission::closed_ports_needed; ++i)
    tested.handle(peer_refused{process.address});
  tested.run_for(5s);
  REQUIRE(refused(tested));
  const std::string& detail = refused(tested)->detail;
  CAPTURE(detail);
  CHECK(detail.find(is_port_closed ? "refused the connection over TLS ("
                                   : "did not respond over TLS (") != std::string::npos);
  CHECK(detail.find("UDP") == std::string::npos);
}

TEST_CASE("a candidate that binds late is admitted although its host refused at first", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  for (int i = 0; i < 10; ++i)
    tested.handle(peer_refused{process.address});
  tested.run_for(1200ms);
  CHECK(first_reply(tested) == nullptr);
  answer_ping(tested, process);
  CHECK(welcomed(tested));
  CHECK(tested.count(event_kind::joined, "newcomer") == 1);
}

TEST_CASE("only the process that was asked can answer for itself", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  const auto sequence = pings_for(tested, process).back().sequence;
  packet other = tested.packet_with(2, ack{sequence});
  tested.receive(2, other);
  record_fields later = process;
  later.epoch += 1;
  other = packet_of(tested, later);
  other.body = ack{sequence};
  tested.handle(packet_received{process.address, other});
  other = packet_of(tested, process);
  other.body = ack{sequence + 1};
  tested.handle(packet_received{process.address, other});
  CHECK(first_reply(tested) == nullptr);
  CHECK(tested.count(event_kind::joined) == 0);
}

TEST_CASE("a newer process at an address that doesn't answer replaces nobody", "[swim]") {
  const bool fresh_below = GENERATE(false, true);
  quiet_fixture tested;
  record_fields process = fields_of(*tested.record_of(2));
  process.address = *endpoint::parse("192.0.2.1:7946");
  process.epoch = fresh_below ? process.epoch - 1 : make_epoch(2, 5);
  request_by_stream(tested, process, true);
  tested.run_for(5s);
  REQUIRE(refused(tested));
  CHECK(refused(tested)->reason == refusal_reason::invalid_member);
  CHECK(refused(tested)->detail.find("192.0.2.1:7946") != std::string::npos);
  CHECK(tested.count(event_kind::updated) == 0);
  view_row row;
  REQUIRE(tested.machine.find_member("m2", row));
  CHECK(*row.subject == *tested.record_of(2));
}

TEST_CASE("a new process is pinged before it is told its epoch, and not again after", "[swim]") {
  quiet_fixture tested;
  record_fields process = fields_of(*tested.record_of(2));
  process.epoch -= 1;
  request_by_stream(tested, process, true);
  CHECK(first_reply(tested) == nullptr);
  answer_ping(tested, process);
  REQUIRE(welcomed(tested));
  CHECK(std::get<sync_reply>(tested.frames.front().content.body).remembered_epoch ==
        tested.record_of(2)->epoch);
  CHECK(tested.count(event_kind::updated) == 0);
  record_fields settled = process;
  settled.epoch = make_epoch(2, 9);
  tested.handle(stream_received{accepted_stream, own_row(tested, settled)});
  CHECK(tested.count(event_kind::updated, "m2") == 1);
  CHECK(pings_for(tested, settled).empty());
}

TEST_CASE("a failed member that returns by stream must first answer at its address", "[swim]") {
  const bool moved = GENERATE(false, true);
  quiet_fixture tested;
  tested.receive(1, tested.failed(2, 1, 3));
  REQUIRE(tested.state(2) == member_state::failed);
  record_fields process = fields_of(*tested.record_of(2));
  process.incarnation = 2;
  if (moved) process.address = *endpoint::parse("10.0.0.99:7946");
  request_by_stream(tested, process);
  CHECK(tested.state(2) == member_state::failed);
  CHECK_FALSE(welcomed(tested));
  CHECK(pings_for(tested, process).size() == 1);
  answer_ping(tested, process);
  CHECK(tested.state(2) == member_state::alive);
  CHECK(welcomed(tested));
}

TEST_CASE("a restarted process gets our member list only once it is in that list", "[swim]") {
  quiet_fixture tested;
  const auto has_sent_view = [&] {
    return std::ranges::any_of(tested.frames, [](const fixture::sent& each) {
      return std::holds_alternative<view_rows>(each.content.body);
    });
  };
  record_fields process = fields_of(*tested.record_of(2));
  process.epoch = make_epoch(1, 1);  // Lower than the one that we remember.
  request_by_stream(tested, process, true);
  answer_ping(tested, process);
  REQUIRE(first_reply(tested) != nullptr);
  CHECK(std::get<sync_reply>(*first_reply(tested)).remembered_epoch == tested.record_of(2)->epoch);
  CHECK_FALSE(has_sent_view());
  process.epoch = make_epoch(2, 1);
  tested.handle(stream_received{accepted_stream, own_row(tested, process)});
  CHECK(tested.count(event_kind::updated, "m2") == 1);
  CHECK(has_sent_view());
}

TEST_CASE("a process that another member vouches for needn't answer us", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  tested.run_for(100ms);
  update item;
  item.subject = make_record(process);
  item.incarnation = 1;
  tested.receive(2, item);
  CHECK(tested.count(event_kind::joined, "newcomer") == 1);
  CHECK(welcomed(tested));
}

TEST_CASE("an unknown sender that gossips its own record is pinged before admission", "[swim]") {
  const bool is_restart = GENERATE(false, true);
  quiet_fixture tested;
  record_fields process = newcomer();
  if (is_restart) {
    process.name = tested.record_of(2)->name();
    process.epoch = make_epoch(2, 1);
    process.address = tested.record_of(2)->address;
    tested.silence();
  }
  packet item = packet_of(tested, process);
  item.updates.push_back(update_of(process));
  tested.datagrams.clear();
  tested.handle(packet_received{process.address, item});
  CHECK(tested.events.empty());
  CHECK(pings_for(tested, process).size() == 1);
  tested.run_for(10ms);
  answer_ping(tested, process);
  REQUIRE(tested.events.size() == 1);
  CHECK(tested.events.front().kind == (is_restart ? event_kind::updated : event_kind::joined));
}

TEST_CASE("a candidate that asked by datagram gets our view once it is admitted", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  packet join_request = packet_of(tested, process);
  join_request.updates.push_back(update_of(process));
  join_request.body = view_compare{std::vector<std::uint64_t>(16, 1)};
  tested.datagrams.clear();
  tested.handle(packet_received{process.address, join_request});
  CHECK(tested.with<view_summary>().empty());
  answer_ping(tested, process);
  REQUIRE(tested.with<view_summary>().size() == 1);
  const auto told = tested.with<view_summary>().front();
  CHECK(told.to == process.address);
  CHECK(std::get<view_summary>(told.content.body).names.size() == 5);
  CHECK(fixture::mentions(told.content, "m0", update_kind::alive) == 1);
}

TEST_CASE("a stream makes us ping only one address, and only while it is open", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  record_fields elsewhere = process;
  elsewhere.address = *endpoint::parse("10.0.0.78:7946");
  tested.handle(stream_received{accepted_stream, own_row(tested, elsewhere)});
  CHECK(pings_for(tested, elsewhere).empty());
  tested.run_for(1s);
  const auto before = pings_for(tested, process).size();
  CHECK(before > 5);
  tested.handle(stream_ended{accepted_stream, {}});
  tested.run_for(5s);
  CHECK(pings_for(tested, process).size() == before);
}

TEST_CASE("a candidate is refused if the cluster filled up during its admission", "[swim]") {
  config settings = paper_settings();
  settings.limits.members = 5;
  quiet_fixture tested(settings);
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  const record_fields faster = newcomer("faster", "10.0.0.78:7946");
  update item;
  item.subject = make_record(faster);
  item.incarnation = 1;
  tested.receive(2, item);
  answer_ping(tested, process);
  REQUIRE(refused(tested));
  CHECK(refused(tested)->reason == refusal_reason::too_many_members);
}

TEST_CASE("a joiner admits only a reachable seed, and reports an unreachable one", "[swim]") {
  // Does it advertise the address that we connected to, or answer at another one, or neither?
  const std::string how = GENERATE("connected", "answers", "silent");
  fixture tested(0);
  tested.handle(join_command{command_id{1}, {"10.0.0.9:7946"}, 20s});
  tested.handle(seed_resolved{"10.0.0.9:7946", {*endpoint::parse("10.0.0.9:7946")}, {}});
  REQUIRE(tested.streams.size() == 1);
  const stream_id ours = tested.streams.front().stream;
  const record_fields seed =
      newcomer("seed", how == "connected" ? "10.0.0.9:7946" : "10.0.1.9:7946");
  packet reply = packet_of(tested, seed);
  reply.body = sync_reply{};
  tested.handle(stream_received{ours, reply});
  tested.handle(stream_received{ours, own_row(tested, seed)});
  CHECK(pings_for(tested, seed).size() == (how == "connected" ? 0 : 1));
  CHECK(tested.count(event_kind::joined) == (how == "connected" ? 1 : 0));
  if (how == "answers") answer_ping(tested, seed);
  if (how != "silent") {
    REQUIRE(tested.done.size() == 1);
    CHECK_FALSE(tested.done.front().error);
    CHECK(tested.count(event_kind::joined, "seed") == 1);
    return;
  }
  tested.run_for(4999ms);
  CHECK(tested.done.empty());
  tested.run_for(1ms);
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::no_seed_responded);
  CHECK(tested.done.front().detail.find("address 10.0.1.9:7946 did not respond") !=
        std::string::npos);
  CHECK(tested.count(event_kind::joined) == 0);
}

TEST_CASE("members that join each other simultaneously admit all but the unreachable one",
          "[swim]") {
  test_cluster cluster(4);
  const std::size_t lost = cluster.add("lost");
  // Its packets arrive, and it hears what is sent to where its streams go; but nobody can send to
  // what it advertises.
  cluster.filter = [lost](std::size_t, std::size_t to, const packet&) { return to != lost; };
  cluster.refuses_stream = [lost](std::size_t, std::size_t to) { return to == lost; };
  for (std::size_t member_index = 0; member_index < cluster.size(); ++member_index) {
    join_command all{command_id{100 + member_index}, {}, 10s};
    for (std::size_t other = 0; other < cluster.size(); ++other)
      all.seeds.push_back(cluster.at(other).address.to_string());
    cluster.command(member_index, all);
  }
  REQUIRE(cluster.run_until(
      [&] {
        for (std::size_t member_index = 0; member_index < 4; ++member_index) {
          if (cluster.machine(member_index).present_members() != 4 ||
              cluster.at(member_index).done.empty())
            return false;
        }
        return true;
      },
      1s));
  cluster.run_for(60s);
  for (std::size_t member_index = 0; member_index < 4; ++member_index) {
    CHECK_FALSE(cluster.at(member_index).done.front().error);
    CHECK(cluster.count(member_index, event_kind::joined, "lost") == 0);
  }
  REQUIRE(cluster.at(lost).done.size() == 1);
  CHECK(cluster.at(lost).done.front().error == errc::invalid_address);
  CHECK(cluster.at(lost).done.front().detail.find(
            "the advertised address " + cluster.at(lost).address.to_string()) != std::string::npos);
}

TEST_CASE("a seed that can't reach a newcomer doesn't end a join that another one can serve",
          "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  const std::size_t third = cluster.add("third");
  cluster.filter = [third](std::size_t from, std::size_t to, const packet&) {
    return from != 0 || to != third;
  };
  join_command both{command_id{50}, {}, 10s};
  for (std::size_t seed = 0; seed < 2; ++seed)
    both.seeds.push_back(cluster.at(seed).address.to_string());
  cluster.command(third, both);
  REQUIRE(cluster.run_until([&] { return !cluster.at(third).done.empty(); }, 1s));
  CHECK_FALSE(cluster.at(third).done.front().error);
  CHECK(cluster.run_until([&] { return cluster.all_see(3); }, 1s));
}

TEST_CASE("at 40 % loss each way no member that can be reached is refused", "[swim]") {
  test_cluster cluster(1);
  base::rng random(7);
  cluster.filter = [&random](std::size_t, std::size_t, const packet&) {
    return !random.chance(2, 5);
  };
  for (int i = 0; i < 60; ++i)
    cluster.join(cluster.add("late-" + std::to_string(i)), 0);
  CHECK(cluster.run_until([&] { return cluster.all_see(61); }, 10s));
  for (std::size_t member_index = 1; member_index < cluster.size(); ++member_index) {
    REQUIRE_FALSE(cluster.at(member_index).done.empty());
    CHECK_FALSE(cluster.at(member_index).done.front().error);
  }
}
