// Joining and leaving: which joins are refused and why, and what counts as an acknowledged leave.
#include <lifering/error.hpp>
#include <set>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// A stream on which that peer asks for our view; what the tested member answers is in `frames`.
void ask(fixture& tested, std::size_t peer, std::uint64_t epoch, sync_request request) {
  tested.frames.clear();
  packet asked = tested.packet_with(peer, request);
  asked.from.epoch = epoch;
  tested.handle(stream_accepted{accepted_stream, tested.record_of(peer)->address});
  tested.handle(stream_received{accepted_stream, asked});
  view_rows none;
  none.last = true;
  asked.body = none;
  tested.handle(stream_received{accepted_stream, asked});
}

/// Has the tested member join through a seed; returns the stream that it opens there.
stream_id join_through_seed(fixture& tested) {
  const endpoint seed = endpoint::v4({10, 0, 0, 9}, 7946);
  tested.streams.clear();
  tested.handle(join_command{command_id{1}, {seed.to_string()}, 4s});
  tested.handle(seed_resolved{seed.to_string(), {seed}, {}});
  REQUIRE(tested.streams.size() == 1);
  return tested.streams.front().stream;
}

config expecting_join() {
  config settings = paper_settings();
  settings.expects_join = true;
  return settings;
}

}  // namespace

TEST_CASE("an established older process is refused, and told which process has its name",
          "[swim]") {
  fixture tested(3);
  const auto held = tested.record_of(2)->epoch;
  ask(tested, 2, held - 1, {true, false});
  REQUIRE(refused(tested));
  CHECK(refused(tested)->reason == refusal_reason::name_in_use);
  CHECK(refused(tested)->detail.find(tested.record_of(2)->address.to_string()) !=
        std::string::npos);
}

TEST_CASE("a new process is told which process of its name is remembered, present or gone",
          "[swim]") {
  const bool gone = GENERATE(false, true);
  fixture tested(3);
  if (gone) tested.receive(1, tested.failed(2, 1, 3));
  const auto held = tested.record_of(2)->epoch;
  ask(tested, 2, held - 1, {true, true});
  REQUIRE_FALSE(tested.frames.empty());
  const auto* reply = std::get_if<sync_reply>(&tested.frames.front().content.body);
  REQUIRE(reply);
  CHECK(reply->remembered_epoch == held);
}

TEST_CASE("a join is refused when the cluster is full or the seed is leaving", "[swim]") {
  config settings = paper_settings();
  settings.limits.members = 4;
  fixture full(3, settings);
  full.receive(1, full.alive(1, 2));
  packet asked = full.packet_from(1);
  asked.from.name = "newcomer";
  asked.body = sync_request{true, true};
  full.handle(stream_accepted{accepted_stream, full.record_of(1)->address});
  full.handle(stream_received{accepted_stream, asked});
  REQUIRE(refused(full));
  CHECK(refused(full)->reason == refusal_reason::too_many_members);

  fixture leaving(3);
  leaving.silence();
  leaving.handle(leave_command{command_id{1}, 5s});
  ask(leaving, 2, leaving.record_of(2)->epoch, {false, false});
  REQUIRE(refused(leaving));
  CHECK(refused(leaving)->reason == refusal_reason::busy);
}

TEST_CASE("a newcomer with an unusable address is refused with a reason", "[swim]") {
  const auto [address, why] =
      GENERATE(table<std::string, std::string>({{"0.0.0.0:7946", "wildcard"},
                                                {"[ff02::1]:7946", "multicast"},
                                                {"127.0.0.1:7946", "loopback"},
                                                {"[::1]:7946", "loopback"},
                                                {"10.0.0.77:0", "has port 0"}}));
  fixture tested(3);
  record_fields process = fields_of(*tested.record_of(1));
  process.name = "newcomer";
  process.address = endpoint::parse(address).value_or(endpoint::v4({10, 0, 0, 77}, 0));
  packet asked = tested.packet_from(1);
  asked.from.name = process.name;
  asked.body = sync_request{true, true};
  tested.handle(stream_accepted{accepted_stream, *endpoint::parse("10.0.0.77:50000")});
  tested.handle(stream_received{accepted_stream, asked});
  view_rows own;
  own.rows.push_back({make_record(process), process.incarnation, member_state::alive});
  own.last = true;
  asked.from.epoch = process.epoch;
  asked.body = own;
  tested.handle(stream_received{accepted_stream, asked});
  view_row row;
  CHECK_FALSE(tested.machine.find_member("newcomer", row));
  REQUIRE(refused(tested));
  CHECK(refused(tested)->reason == refusal_reason::invalid_member);
  CHECK(refused(tested)->detail.find(process.address.to_string()) != std::string::npos);
  CHECK(refused(tested)->detail.find(why) != std::string::npos);
}

TEST_CASE("a join that is refused for our address fails for that reason", "[swim]") {
  fixture tested(1);
  tested.streams.clear();
  tested.handle(join_command{command_id{1}, {"10.0.0.9:7946"}, 4s});
  tested.handle(seed_resolved{"10.0.0.9:7946", {*endpoint::parse("10.0.0.9:7946")}, {}});
  REQUIRE(tested.streams.size() == 1);
  const refusal no{refusal_reason::invalid_member, "cannot reach member at 127.0.0.1:7946"};
  tested.handle(stream_received{tested.streams.front().stream, tested.packet_with(1, no)});
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::invalid_address);
  CHECK(tested.done.front().detail.find("cannot reach") != std::string::npos);
}

TEST_CASE("a restarted process joins without a refusal, whatever its first guess of an epoch",
          "[swim]") {
  const auto seed = GENERATE(range(1u, 9u));  // half of the guesses are below the process before
  test_cluster cluster(4, {}, seed);
  cluster.form();
  cluster.crash(3);
  cluster.restart(3);
  cluster.at(3).done.clear();
  cluster.join(3, 0);
  REQUIRE(cluster.run_until([&] { return !cluster.at(3).done.empty(); }, 5s));
  CHECK_FALSE(cluster.at(3).done.front().error);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(4) && cluster.same_view(); }, 2s));
}

TEST_CASE("a leave counts each peer once, however often it acknowledges", "[swim]") {
  fixture tested(9);
  tested.run_for(2s);
  tested.silence();
  tested.datagrams.clear();
  tested.handle(leave_command{command_id{1}, 20s});
  std::set<std::size_t> acknowledged;
  for (int round = 0; round < 400 && tested.done.empty(); ++round) {
    // Two of nine answer, twice each time.
    const auto pings = tested.with<ping>();
    tested.datagrams.clear();
    for (const auto& sent : pings) {
      const std::size_t peer = tested.peer_at(sent.to);
      if (peer > 2 || sent.content.updates.empty()) continue;
      acknowledged.insert(peer);
      for (int twice = 0; twice < 2; ++twice)
        tested.receive(peer,
                       tested.packet_with(peer, ack{std::get<ping>(sent.content.body).sequence}));
    }
    tested.run_for(100ms);
  }
  CHECK(acknowledged.size() == 2);
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::timed_out);
  CHECK(tested.done.front().count == 2);
}

TEST_CASE("a leave counts only the acks of peers that are still running", "[swim]") {
  fixture tested(4);
  tested.run_for(2s);
  tested.silent = {3, 4};
  tested.handle(leave_command{command_id{1}, 20s});
  tested.run_for(10ms);
  const std::string departure = GENERATE("left", "failed", "port closed");
  CAPTURE(departure);
  if (departure == "left") tested.receive(1, tested.left(1));
  if (departure == "failed") tested.receive(2, tested.failed(1, 2, 3));
  if (departure == "port closed") tested.handle(peer_refused{tested.record_of(1)->address});
  tested.silent = {1, 4};
  tested.run_for(3s);
  CHECK(tested.done.empty());

  tested.silent = {1};
  REQUIRE(tested.run_until([&] { return !tested.done.empty(); }, 3s));
  CHECK_FALSE(tested.done.front().error);
}

TEST_CASE("a leave ends at its deadline, not before, when nobody answers", "[swim]") {
  fixture tested(9);
  tested.run_for(2s);
  tested.silence();
  const auto start = tested.now();
  tested.handle(leave_command{command_id{1}, 3s});
  tested.run_to(start + 2999ms);
  CHECK(tested.done.empty());
  tested.run_to(start + 3s);
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::timed_out);
  CHECK(tested.done.front().count == 0);
  CHECK(tested.machine.next_deadline() == base::never);
}

TEST_CASE("a join without a seed that answers fails at its deadline, with a reason", "[swim]") {
  fixture tested(0);
  const auto start = tested.now();
  tested.handle(join_command{command_id{1}, {"10.0.0.9:7946", "nowhere"}, 4s});
  REQUIRE(tested.resolving.size() == 2);
  tested.handle(seed_resolved{"10.0.0.9:7946", {*endpoint::parse("10.0.0.9:7946")}, {}});
  tested.handle(seed_resolved{"nowhere", {}, errc::unreachable});
  tested.run_to(start + 3999ms);
  CHECK(tested.done.empty());
  tested.run_to(start + 4s);
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::no_seed_responded);
  CHECK(tested.done.front().lookups.starts_with("seed nowhere: "));
  CHECK(tested.done.front().detail == "10.0.0.9:7946: timed out waiting for a response");
}

TEST_CASE("a seed that has neither answered nor refused is awaited beyond its join", "[swim]") {
  fixture tested(0, expecting_join());
  const auto start = tested.now();
  const stream_id to_seed = join_through_seed(tested);
  const bool had_no_route = GENERATE(false, true);
  tested.handle(stream_ended{to_seed, errc::unreachable, {}, had_no_route});
  if (!had_no_route) tested.handle(peer_refused{endpoint::v4({10, 0, 0, 9}, 7946)});
  tested.run_to(start + 5s);
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.machine.is_claiming() == had_no_route);
  tested.run_to(start + 11s);
  CHECK(tested.machine.is_established());
}

TEST_CASE("a connection that a proxy has accepted says nothing about the seed", "[swim]") {
  fixture tested(0, expecting_join());
  const auto start = tested.now();
  const stream_id to_seed = join_through_seed(tested);
  tested.handle(stream_opened{to_seed});
  SECTION("it is reset, and the host reports a closed port or doesn't") {
    const bool is_closed = GENERATE(false, true);
    tested.handle(stream_ended{to_seed, {}});
    if (is_closed) tested.handle(peer_refused{endpoint::v4({10, 0, 0, 9}, 7946)});
    CHECK(tested.machine.is_claiming() == !is_closed);
  }
  SECTION("it stays open") {
    tested.run_to(start + 11s);
    CHECK(tested.machine.is_established());
  }
}

TEST_CASE("a join whose seeds are still being looked up at its deadline says so", "[swim]") {
  fixture tested(0);
  tested.handle(join_command{command_id{1}, {"slow.example.com"}, 4s});
  tested.run_for(4s);
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::no_seed_responded);
  CHECK(tested.done.front().detail == "the seed addresses have not been resolved yet");
}

TEST_CASE(
    "a joiner asks the members that it has heard of too, while its seed's answer is on its way",
    "[swim]") {
  // At 40 % packet loss, the view would take long to arrive if only the seed sent it.
  config settings = paper_settings();
  fixture tested(8, settings);
  tested.silence();
  tested.handle(join_command{command_id{1}, {"10.9.9.9:7946"}, 30s});
  tested.handle(seed_resolved{"10.9.9.9:7946", {endpoint::v4({10, 9, 9, 9}, 7946)}, {}});
  tested.datagrams.clear();
  tested.run_for(3s);
  std::set<std::string> asked;
  for (const auto& sent : tested.with<view_compare>())
    asked.insert(sent.to.to_string());
  CHECK(asked.contains("10.9.9.9:7946"));
  CHECK(asked.size() >= 3);
}

TEST_CASE("a join can be cancelled, and only one is under way at a time", "[swim]") {
  fixture tested(0);
  tested.handle(join_command{command_id{1}, {"10.0.0.9:7946"}, 4s});
  tested.handle(join_command{command_id{2}, {"10.0.0.8:7946"}, 4s});
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.back().command == command_id{2});
  CHECK(tested.done.back().error == errc::busy);
  tested.handle(cancel_command{command_id{7}});
  CHECK(tested.done.size() == 1);
  tested.handle(cancel_command{command_id{1}});
  REQUIRE(tested.done.size() == 2);
  CHECK(tested.done.back().command == command_id{1});
  CHECK(tested.done.back().error == errc::canceled);
}

TEST_CASE("a member whose only seed is itself starts alone", "[swim]") {
  const bool has_another = GENERATE(false, true);
  test_cluster cluster(2);
  const std::string alias = "192.0.2.7:7946";  // As behind a router that translates addresses.
  cluster.member_at = [&](const endpoint& address) {
    return address == *endpoint::parse(alias) ? std::size_t{0} : cluster.size();
  };
  join_command asked{command_id{50}, {alias}, 10s};
  if (has_another) asked.seeds.push_back(cluster.at(1).address.to_string());
  cluster.command(0, asked);
  REQUIRE(cluster.run_until([&] { return !cluster.at(0).done.empty(); }, 100ms));
  CHECK_FALSE(cluster.at(0).done.front().error);
  CHECK(cluster.at(0).done.front().count == (has_another ? 1 : 0));
  CHECK(cluster.at(0).done.front().detail.empty());
  CHECK(cluster.machine(0).present_members() == (has_another ? 2 : 1));
}

TEST_CASE("a join ends only when the seed's whole view has arrived", "[swim]") {
  fixture tested(1);
  const stream_id to_seed = join_through_seed(tested);
  const auto says = [&](const body& content) {
    tested.handle(stream_received{to_seed, tested.packet_with(1, content)});
  };
  says(ack{0});
  says(query_reply{});
  says(view_rows{{}, true});  // before the reply
  says(sync_reply{});
  says(view_rows{{}, false});
  says(sync_reply{});
  CHECK(tested.done.empty());
  says(view_rows{{}, true});
  REQUIRE(tested.done.size() == 1);
  CHECK_FALSE(tested.done.front().error);
}

TEST_CASE("a seed whose firewall refuses streams is joined by datagrams", "[swim]") {
  test_cluster cluster(3);
  cluster.form();
  const std::size_t late = cluster.add("late");
  cluster.refuses_stream = [&](std::size_t, std::size_t) { return true; };
  cluster.join(late, 0);
  CHECK(
      cluster.run_until([&] { return cluster.all_see(4) && !cluster.at(late).done.empty(); }, 1s));
  CHECK_FALSE(cluster.at(late).done.front().error);
}

TEST_CASE("a seed that refuses streams and datagrams fails the join at once", "[swim]") {
  test_cluster cluster(2);
  cluster.crash(0);
  cluster.join(1, 0);
  REQUIRE(cluster.run_until([&] { return !cluster.at(1).done.empty(); }, 20ms));
  CHECK(cluster.at(1).done.front().error == errc::no_seed_responded);
  CHECK(cluster.at(1).done.front().detail ==
        cluster.at(0).address.to_string() + ": connection refused");
}

TEST_CASE("a peer's claim to be ourselves doesn't count as a seed's answer", "[swim]") {
  fixture tested(1);
  const stream_id to_seed = join_through_seed(tested);
  const refusal forged_item{refusal_reason::ourselves, "you are me"};
  tested.handle(stream_received{to_seed, tested.packet_with(1, forged_item)});
  REQUIRE(tested.done.size() == 1);
  CHECK(tested.done.front().error == errc::no_seed_responded);
  CHECK(tested.done.front().detail == "10.0.0.9:7946: you are me");
}

TEST_CASE("many silent seeds don't delay a join through a working one", "[swim]") {
  const int silent = GENERATE(31, 32, 40, 100);
  test_cluster cluster(2);
  join_command asked{command_id{50}, {}, 10s};
  for (int i = 1; i <= silent; ++i)
    asked.seeds.push_back("192.0.2." + std::to_string(i) + ":7946");
  asked.seeds.push_back(cluster.at(0).address.to_string());
  cluster.command(1, asked);
  REQUIRE(cluster.run_until([&] { return !cluster.at(1).done.empty(); }, 2s));
  CHECK_FALSE(cluster.at(1).done.front().error);
  CHECK(cluster.all_see(2));
}
