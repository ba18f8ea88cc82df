// Admission: an unknown process must ack a ping at its advertised address before it is gossiped.
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/membership/candidates.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

bool is_admitted(const fixture& tested) {
  return std::get_if<sync_reply>(first_reply(tested)) != nullptr;
}

}  // namespace

TEST_CASE("an unknown process is admitted once it acks a ping at its advertised address",
          "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  CHECK(pings_for(tested, process).size() == 1);
  CHECK(first_reply(tested) == nullptr);
  CHECK(tested.count(event_kind::joined) == 0);
  tested.run_for(5ms);
  ack_ping(tested, process);
  CHECK(tested.count(event_kind::joined, "newcomer") == 1);
  REQUIRE(is_admitted(tested));
  const auto& view = std::get<view_entries>(tested.frames.back().content.body);
  CHECK(view.last);
  CHECK(view.entries.size() == 5);
}

TEST_CASE("an unresponsive candidate is rejected with a reason after half the stream timeout",
          "[swim]") {
  const auto [stream_timeout, rejection_delay] = GENERATE(table<base::duration, base::duration>(
      {{10s, 5s}, {2s, 1s}, {30s, 5s}}));  // never longer than a join waits
  config settings = paper_settings();
  settings.timing.stream_timeout =
      std::chrono::duration_cast<std::chrono::milliseconds>(stream_timeout);
  quiet_fixture tested(settings);
  const record_fields process = newcomer();
  const auto start = tested.now();
  request_by_stream(tested, process);
  tested.run_to(start + rejection_delay - 1ms);
  CHECK(first_reply(tested) == nullptr);
  tested.run_to(start + rejection_delay);
  REQUIRE(sent_rejection(tested));
  CHECK(sent_rejection(tested)->reason == rejection_reason::invalid_member);
  CHECK(sent_rejection(tested)->detail ==
        "the advertised address 10.0.0.77:7946 did not respond over UDP or TCP (host down or "
        "blocked by a firewall). Advertise an address that other members can reach");
  CHECK(pings_for(tested, process).size() == candidate_list::max_tries);
  CHECK(tested.count(event_kind::joined) == 0);
  tested.run_for(10s);
  CHECK(pings_for(tested, process).size() == candidate_list::max_tries);
  CHECK(tested.count(event_kind::joined) == 0);
}

TEST_CASE("a member that has raised its epoch is not rejected for a request with its first epoch",
          "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  record_fields listed = process;
  const bool is_same_process = GENERATE(true, false);
  listed.epoch = make_epoch(generation_of(process.epoch) + 1,
                            salt_of(process.epoch) + (is_same_process ? 0 : 1));
  tested.machine.adopt_view(tested.now(), std::vector{make_record(listed)});
  request_by_stream(tested, process, true);
  tested.run_for(6s);
  CHECK(is_admitted(tested) == is_same_process);
}

TEST_CASE("a rejection message fits in a frame even if it contains the longest address", "[swim]") {
  quiet_fixture tested;
  const record_fields process =
      newcomer("newcomer", "[2001:0db8:1111:2222:3333:4444:5555:6666]:65535");
  request_by_stream(tested, process);
  tested.run_for(5s);
  REQUIRE(sent_rejection(tested));
  CHECK(sent_rejection(tested)->detail.size() <= max_name);
}

TEST_CASE("a candidate whose port is closed is rejected after a quarter of the timeout", "[swim]") {
  // The first 14 of the 28 growing pauses between pings take 105/406 of five seconds.
  quiet_fixture tested;
  const record_fields process = newcomer();
  const auto start = tested.now();
  const bool enough = GENERATE(true, false);
  request_by_stream(tested, process);
  for (unsigned i = 0; i < candidate_list::closed_ports_needed - (enough ? 0 : 1); ++i)
    tested.handle(port_closed{process.address});
  tested.handle(port_closed{*endpoint::parse("10.0.0.77:1")});  // This is another process's port.
  tested.run_to(start + 1293ms);
  CHECK(first_reply(tested) == nullptr);
  tested.run_to(start + 1294ms);
  REQUIRE((sent_rejection(tested) != nullptr) == enough);
  if (!enough) return;
  CHECK(sent_rejection(tested)->detail.find("10.0.0.77:7946 refused the connection") !=
        std::string::npos);
}

TEST_CASE("with a custom transport, a rejection message mentions that transport instead of UDP",
          "[swim]") {
  config settings = paper_settings();
  settings.transport_name = "TLS";
  quiet_fixture tested(settings);
  const record_fields process = newcomer();
  const bool is_port_closed = GENERATE(false, true);
  request_by_stream(tested, process);
  for (unsigned i = 0; is_port_closed && i < candidate_list::closed_ports_needed; ++i)
    tested.handle(port_closed{process.address});
  tested.run_for(5s);
  REQUIRE(sent_rejection(tested));
  const std::string& detail = sent_rejection(tested)->detail;
  CAPTURE(detail);
  CHECK(detail.find(is_port_closed ? "refused the connection over TLS ("
                                   : "did not respond over TLS (") != std::string::npos);
  CHECK(detail.find("UDP") == std::string::npos);
}

TEST_CASE("a joining member that opens its port late is still admitted", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  for (int i = 0; i < 10; ++i)
    tested.handle(port_closed{process.address});
  tested.run_for(1200ms);
  CHECK(first_reply(tested) == nullptr);
  ack_ping(tested, process);
  CHECK(is_admitted(tested));
  CHECK(tested.count(event_kind::joined, "newcomer") == 1);
}

TEST_CASE("an ack with the wrong sender, epoch or sequence number does not admit a candidate",
          "[swim]") {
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

TEST_CASE(
    "a restarted process that is unreachable at its address does not replace the existing member",
    "[swim]") {
  const bool fresh_below = GENERATE(false, true);
  quiet_fixture tested;
  record_fields process = fields_of(*tested.record_of(2));
  process.address = *endpoint::parse("192.0.2.1:7946");
  process.epoch = fresh_below ? process.epoch - 1 : make_epoch(2, 5);
  request_by_stream(tested, process, true);
  tested.run_for(5s);
  REQUIRE(sent_rejection(tested));
  CHECK(sent_rejection(tested)->reason == rejection_reason::invalid_member);
  CHECK(sent_rejection(tested)->detail.find("192.0.2.1:7946") != std::string::npos);
  CHECK(tested.count(event_kind::updated) == 0);
  view_entry entry;
  REQUIRE(tested.machine.find_member("m2", entry));
  CHECK(*entry.record == *tested.record_of(2));
}

TEST_CASE(
    "a seed pings a restarted member before admission, but not again when that member increases "
    "its epoch",
    "[swim]") {
  quiet_fixture tested;
  record_fields process = fields_of(*tested.record_of(2));
  process.epoch -= 1;
  request_by_stream(tested, process, true);
  CHECK(first_reply(tested) == nullptr);
  ack_ping(tested, process);
  REQUIRE(is_admitted(tested));
  CHECK(std::get<sync_reply>(tested.frames.front().content.body).remembered_epoch ==
        tested.record_of(2)->epoch);
  CHECK(tested.count(event_kind::updated) == 0);
  record_fields settled = process;
  settled.epoch = make_epoch(2, 9);
  tested.handle(stream_received{accepted_stream, own_entry_packet(tested, settled)});
  CHECK(tested.count(event_kind::updated, "m2") == 1);
  CHECK(pings_for(tested, settled).empty());
}

TEST_CASE("a failed member that rejoins over a stream must first ack a ping at its address",
          "[swim]") {
  const bool moved = GENERATE(false, true);
  quiet_fixture tested;
  tested.fail(2, 1);
  REQUIRE(tested.state(2) == member_state::failed);
  record_fields process = fields_of(*tested.record_of(2));
  process.incarnation = 2;
  if (moved) process.address = *endpoint::parse("10.0.0.99:7946");
  request_by_stream(tested, process);
  CHECK(tested.state(2) == member_state::failed);
  CHECK_FALSE(is_admitted(tested));
  CHECK(pings_for(tested, process).size() == 1);
  ack_ping(tested, process);
  CHECK(tested.state(2) == member_state::alive);
  CHECK(is_admitted(tested));
}

TEST_CASE("a restarted process receives the member list only after it has been added to that list",
          "[swim]") {
  quiet_fixture tested;
  const auto has_sent_view = [&] {
    return std::ranges::any_of(tested.frames, [](const fixture::sent& each) {
      return std::holds_alternative<view_entries>(each.content.body);
    });
  };
  record_fields process = fields_of(*tested.record_of(2));
  process.epoch = make_epoch(1, 1);  // Lower than the one that we remember.
  request_by_stream(tested, process, true);
  ack_ping(tested, process);
  REQUIRE(first_reply(tested) != nullptr);
  CHECK(std::get<sync_reply>(*first_reply(tested)).remembered_epoch == tested.record_of(2)->epoch);
  CHECK_FALSE(has_sent_view());
  process.epoch = make_epoch(2, 1);
  tested.handle(stream_received{accepted_stream, own_entry_packet(tested, process)});
  CHECK(tested.count(event_kind::updated, "m2") == 1);
  CHECK(has_sent_view());
}

TEST_CASE("a candidate is admitted without an ack if another member gossips its record", "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  tested.run_for(100ms);
  update item;
  item.record = make_record(process);
  item.incarnation = 1;
  tested.receive(2, item);
  CHECK(tested.count(event_kind::joined, "newcomer") == 1);
  CHECK(is_admitted(tested));
}

TEST_CASE("an unknown sender that gossips its own record is pinged before admission", "[swim]") {
  const bool is_restart = GENERATE(false, true);
  quiet_fixture tested;
  record_fields process = newcomer();
  if (is_restart) {
    process.name = tested.record_of(2)->name();
    process.epoch = make_epoch(2, 1);
    process.address = tested.record_of(2)->address;
    tested.make_all_unresponsive();
  }
  packet item = packet_of(tested, process);
  item.updates.push_back(update_of(process));
  tested.datagrams.clear();
  tested.handle(packet_received{process.address, item});
  CHECK(tested.events.empty());
  CHECK(pings_for(tested, process).size() == 1);
  tested.run_for(10ms);
  ack_ping(tested, process);
  REQUIRE(tested.events.size() == 1);
  CHECK(tested.events.front().kind == (is_restart ? event_kind::updated : event_kind::joined));
}

TEST_CASE(
    "a candidate that sent its join request by datagram receives the view once it is admitted",
    "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  packet join_request = packet_of(tested, process);
  join_request.updates.push_back(update_of(process));
  join_request.body = view_compare{std::vector<std::uint64_t>(16, 1)};
  tested.datagrams.clear();
  tested.handle(packet_received{process.address, join_request});
  CHECK(tested.datagrams_with<view_summary>().empty());
  ack_ping(tested, process);
  REQUIRE(tested.datagrams_with<view_summary>().size() == 1);
  const auto summary = tested.datagrams_with<view_summary>().front();
  CHECK(summary.to == process.address);
  CHECK(std::get<view_summary>(summary.content.body).names.size() == 5);
  CHECK(fixture::mentions(summary.content, "m0", update_kind::alive) == 1);
}

TEST_CASE(
    "a seed pings only the first address in a join request, and stops when the request's stream "
    "closes",
    "[swim]") {
  quiet_fixture tested;
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  record_fields elsewhere = process;
  elsewhere.address = *endpoint::parse("10.0.0.78:7946");
  tested.handle(stream_received{accepted_stream, own_entry_packet(tested, elsewhere)});
  CHECK(pings_for(tested, elsewhere).empty());
  tested.run_for(1s);
  const auto before = pings_for(tested, process).size();
  CHECK(before > 5);
  tested.handle(stream_ended{accepted_stream, {}});
  tested.run_for(5s);
  CHECK(pings_for(tested, process).size() == before);
}

TEST_CASE("a candidate is rejected if the cluster reaches its member limit during admission",
          "[swim]") {
  config settings = paper_settings();
  settings.limits.members = 5;
  quiet_fixture tested(settings);
  const record_fields process = newcomer();
  request_by_stream(tested, process);
  const record_fields faster = newcomer("faster", "10.0.0.78:7946");
  update item;
  item.record = make_record(faster);
  item.incarnation = 1;
  tested.receive(2, item);
  ack_ping(tested, process);
  REQUIRE(sent_rejection(tested));
  CHECK(sent_rejection(tested)->reason == rejection_reason::too_many_members);
}

TEST_CASE("a join succeeds only if the seed is reachable at its advertised address", "[swim]") {
  // Does it advertise the address that we connected to, or respond at another one, or neither?
  const std::string how = GENERATE("connected", "responsive", "unresponsive");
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
  tested.handle(stream_received{ours, own_entry_packet(tested, seed)});
  CHECK(pings_for(tested, seed).size() == (how == "connected" ? 0 : 1));
  CHECK(tested.count(event_kind::joined) == (how == "connected" ? 1 : 0));
  if (how == "responsive") ack_ping(tested, seed);
  if (how != "unresponsive") {
    REQUIRE(tested.completions.size() == 1);
    CHECK_FALSE(tested.completions.front().error);
    CHECK(tested.count(event_kind::joined, "seed") == 1);
    return;
  }
  tested.run_for(4999ms);
  CHECK(tested.completions.empty());
  tested.run_for(1ms);
  REQUIRE(tested.completions.size() == 1);
  CHECK(tested.completions.front().error == errc::no_seed_responded);
  CHECK(tested.completions.front().detail.find("address 10.0.1.9:7946 did not respond") !=
        std::string::npos);
  CHECK(tested.count(event_kind::joined) == 0);
}

TEST_CASE("members that join each other simultaneously admit all but the unreachable one",
          "[swim]") {
  test_cluster cluster(4);
  const std::size_t unreachable = cluster.add("lost");
  // It can send packets and use the streams that it opens, but its advertised address is
  // unreachable.
  cluster.filter = [unreachable](std::size_t, std::size_t to, const packet&) {
    return to != unreachable;
  };
  cluster.rejects_stream = [unreachable](std::size_t, std::size_t to) { return to == unreachable; };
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
              cluster.at(member_index).completions.empty())
            return false;
        }
        return true;
      },
      1s));
  cluster.run_for(60s);
  for (std::size_t member_index = 0; member_index < 4; ++member_index) {
    CHECK_FALSE(cluster.at(member_index).completions.front().error);
    CHECK(cluster.count(member_index, event_kind::joined, "lost") == 0);
  }
  REQUIRE(cluster.at(unreachable).completions.size() == 1);
  CHECK(cluster.at(unreachable).completions.front().error == errc::invalid_address);
  CHECK(cluster.at(unreachable)
            .completions.front()
            .detail.find("the advertised address " + cluster.at(unreachable).address.to_string()) !=
        std::string::npos);
}

TEST_CASE("if one seed cannot reach a newcomer, the join succeeds through another seed", "[swim]") {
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
  REQUIRE(cluster.run_until([&] { return !cluster.at(third).completions.empty(); }, 1s));
  CHECK_FALSE(cluster.at(third).completions.front().error);
  CHECK(cluster.run_until([&] { return cluster.all_see(3); }, 1s));
}

TEST_CASE("at 40 % packet loss in each direction, no reachable newcomer is rejected", "[swim]") {
  test_cluster cluster(1);
  base::rng random(7);
  cluster.filter = [&random](std::size_t, std::size_t, const packet&) {
    return !random.chance(2, 5);
  };
  for (int i = 0; i < 60; ++i)
    cluster.join(cluster.add("late-" + std::to_string(i)), 0);
  CHECK(cluster.run_until([&] { return cluster.all_see(61); }, 10s));
  for (std::size_t member_index = 1; member_index < cluster.size(); ++member_index) {
    REQUIRE_FALSE(cluster.at(member_index).completions.empty());
    CHECK_FALSE(cluster.at(member_index).completions.front().error);
  }
}
