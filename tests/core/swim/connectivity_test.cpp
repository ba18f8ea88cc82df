// A member's connectivity (alone, joined, rejected, isolated), and its ring while it isn't
// admitted.
#include <algorithm>
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("a member reports whether it is alone, joined or isolated", "[swim][connectivity]") {
  test_cluster cluster(4);
  CHECK(cluster.machine(3).connectivity() == connectivity::alone);
  cluster.form();
  for (std::size_t member_index = 0; member_index < 4; ++member_index)
    CHECK(cluster.machine(member_index).connectivity() == connectivity::joined);
  cluster.isolate(3);
  CHECK(cluster.run_until(
      [&] { return cluster.machine(3).connectivity() == connectivity::isolated; }, 30s));
  cluster.run_for(10s);
  CHECK(cluster.machine(0).connectivity() == connectivity::joined);
  cluster.heal();
  CHECK(cluster.run_until([&] { return cluster.machine(3).connectivity() == connectivity::joined; },
                          30s));
}

TEST_CASE("a rejected member follows the cluster's view, and joins once its address is corrected",
          "[swim][connectivity]") {
  test_cluster cluster(5);
  cluster.form();
  cluster.crash(4);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m5") == member_state::failed; }, 30s));
  // It listens at the same address, but advertises another.
  cluster.restart(4, "", "10.0.0.5:9999");
  cluster.at(4).completions.clear();
  cluster.join(4, 0);
  cluster.run_for(20s);
  REQUIRE(cluster.at(4).completions.size() == 1);
  CHECK(cluster.at(4).completions.front().error == errc::invalid_address);
  CHECK(cluster.machine(4).connectivity() == connectivity::rejected);
  CHECK(cluster.machine(4).is_rejected());
  const auto agrees = [&] {
    return cluster.machine(4).view_digest() == cluster.machine(0).view_digest();
  };
  CHECK(agrees());
  CHECK(cluster.machine(0).present_members() == 4);
  // It continues to learn of joins and leaves.
  cluster.leave(3);
  cluster.run_for(5s);
  CHECK(cluster.machine(0).present_members() == 3);
  CHECK(cluster.run_until(agrees, 10s));  // Each exchange waits until its address has been checked.
  // Correct its address.
  update_command move_command{};
  move_command.id = command_id{77};
  move_command.address = cluster.at(4).address;
  cluster.command(4, move_command);
  CHECK(cluster.run_until([&] { return cluster.machine(4).connectivity() == connectivity::joined; },
                          20s));
  cluster.run_for(5s);
  CHECK(cluster.machine(0).present_members() == 4);
  CHECK(agrees());
  CHECK(cluster.count(4, event_kind::joined, "m5") == 1);
}

TEST_CASE("the ack to a ping from a failed member tells the sender that it is no longer a member",
          "[swim][connectivity]") {
  fixture tested(3);
  tested.fail(3, 1);
  for (const std::size_t by : {std::size_t{2}, std::size_t{3}}) {
    tested.datagrams.clear();
    tested.ping_machine(by, 9);
    REQUIRE(tested.datagrams_with<ack>().size() == 1);
    CHECK(std::get<ack>(tested.datagrams_with<ack>().front().content.body).not_a_member ==
          (by == 3));
  }
}

TEST_CASE("a seed whose port is closed is reported with the reason until the join succeeds",
          "[swim][connectivity]") {
  test_cluster cluster(2);
  cluster.crash(0);
  cluster.join(1, 0);
  cluster.run_for(10s);
  const auto reports = cluster.machine(1).seed_reports();
  REQUIRE(reports.size() == 1);
  CHECK(reports.front().seed == cluster.at(0).address.to_string());
  CHECK_FALSE(reports.front().why.empty());
  cluster.restart(0);
  CHECK(cluster.run_until([&] { return cluster.all_see(2); }, 60s));
  cluster.run_for(60s);
  CHECK(cluster.machine(1).seed_reports().empty());
}

TEST_CASE("a peer reachable by only one protocol is reported, with the blocked protocol",
          "[swim][connectivity]") {
  const bool datagrams = GENERATE(true, false);
  test_cluster cluster(3);
  cluster.form();
  if (datagrams)
    cluster.filter = [](std::size_t from, std::size_t to, const packet&) {
      return from != 2 && to != 2;
    };
  else
    cluster.rejects_stream = [](std::size_t, std::size_t to) { return to == 2; };
  if (!datagrams) {
    send_command reliable{command_id{70}, "m3", true, "hello"};
    cluster.command(0, reliable);
  }
  cluster.run_for(10s);
  const auto closed = cluster.machine(0).blocked_paths();
  REQUIRE(closed.size() == 1);
  CHECK(closed.front().peer->name() == "m3");
  CHECK(closed.front().protocol == (datagrams ? transport_protocol::udp : transport_protocol::tcp));
  CHECK(closed.front().is_certain);
  CHECK(cluster.count(0, event_kind::failed, "m3") == 0);
}

TEST_CASE("a past isolation is not reported as blocked TCP", "[swim][connectivity]") {
  test_cluster cluster(30);
  cluster.form();
  cluster.isolate(29);
  cluster.run_for(1s * GENERATE(range(15, 45, 2)));
  cluster.heal();
  cluster.run_for(15s);
  for (const blocked_path& each : cluster.machine(29).blocked_paths())
    CHECK_FALSE((each.is_certain && each.protocol == transport_protocol::tcp));
}

TEST_CASE("a crashed member is not reported as a blocked path", "[swim][connectivity]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.crash(2);
  cluster.command(0, probe_command{"m3"});
  cluster.run_for(10s);
  REQUIRE_FALSE(cluster.machine(0).blocked_paths().empty());
  for (const blocked_path& each : cluster.machine(0).blocked_paths())
    CHECK_FALSE(each.is_certain);
}

TEST_CASE(
    "a member that can send but is unreachable at its address fails once, and reports the "
    "rejection",
    "[swim][connectivity]") {
  test_cluster cluster(GENERATE(std::size_t{2}, std::size_t{3}, std::size_t{8}));
  cluster.form();
  cluster.at(1).address = *endpoint::parse("10.9.9.9:7946");
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m2", member_state::failed); }, 15s));
  cluster.run_for(120s);
  CHECK(cluster.count(0, event_kind::joined, "m2") == 1);
  CHECK(cluster.machine(1).connectivity() == connectivity::rejected);
}
