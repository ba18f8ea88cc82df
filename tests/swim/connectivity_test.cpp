// A member's connectivity (alone, joined, refused, isolated), and its ring while it isn't admitted.
#include <algorithm>
#include <lifering/error.hpp>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("a member knows whether it is alone, joined or isolated", "[swim][connectivity]") {
  test_cluster v(4);
  CHECK(v.machine(3).connectivity() == connectivity::alone);
  v.form();
  for (std::size_t member_index = 0; member_index < 4; ++member_index)
    CHECK(v.machine(member_index).connectivity() == connectivity::joined);
  v.cut_off(3);
  CHECK(v.run_until([&] { return v.machine(3).connectivity() == connectivity::isolated; }, 30s));
  v.run_for(10s);
  CHECK(v.machine(0).connectivity() == connectivity::joined);
  v.mend();
  CHECK(v.run_until([&] { return v.machine(3).connectivity() == connectivity::joined; }, 30s));
}

TEST_CASE("a member that the others refuse holds their ring, which is without it",
          "[swim][connectivity]") {
  test_cluster v(5);
  v.form();
  v.crash(4);
  REQUIRE(v.run_until([&] { return v.state(0, "m5") == member_state::failed; }, 30s));
  // It listens at the same address, but advertises another.
  v.restart(4, "", "10.0.0.5:9999");
  v.at(4).done.clear();
  v.join(4, 0);
  v.run_for(20s);
  REQUIRE(v.at(4).done.size() == 1);
  CHECK(v.at(4).done.front().error == errc::invalid_address);
  CHECK(v.machine(4).connectivity() == connectivity::refused);
  CHECK(v.machine(4).out_of_ring());
  const auto agrees = [&] { return v.machine(4).view_digest() == v.machine(0).view_digest(); };
  CHECK(agrees());
  CHECK(v.machine(0).present_members() == 4);
  // It goes on to learn of joins and leaves.
  v.leave(3);
  v.run_for(5s);
  CHECK(v.machine(0).present_members() == 3);
  CHECK(agrees());
  // Its address is put right.
  update_command there{};
  there.id = command_id{77};
  there.address = v.at(4).address;
  v.command(4, there);
  CHECK(v.run_until([&] { return v.machine(4).connectivity() == connectivity::joined; }, 20s));
  v.run_for(5s);
  CHECK(v.machine(0).present_members() == 4);
  CHECK(agrees());
  CHECK(v.count(4, event_kind::joined, "m5") == 1);
}

TEST_CASE("an ack says whether the asker is a member", "[swim][connectivity]") {
  fixture s(3);
  s.hear(1, s.failed(3, 1, 3));
  for (const std::size_t by : {std::size_t{2}, std::size_t{3}}) {
    s.datagrams.clear();
    s.ping_machine(by, 9);
    REQUIRE(s.with<ack>().size() == 1);
    CHECK(std::get<ack>(s.with<ack>().front().content.body).not_a_member == (by == 3));
  }
}

TEST_CASE("a seed that refuses is reported with its reason until it lets us in",
          "[swim][connectivity]") {
  test_cluster v(2);
  v.crash(0);
  v.join(1, 0);
  v.run_for(10s);
  const auto reports = v.machine(1).seed_reports();
  REQUIRE(reports.size() == 1);
  CHECK(reports.front().seed == v.at(0).address.to_string());
  CHECK_FALSE(reports.front().why.empty());
  v.restart(0);
  CHECK(v.run_until([&] { return v.all_see(2); }, 60s));
  v.run_for(60s);
  CHECK(v.machine(1).seed_reports().empty());
}

TEST_CASE("a peer reachable by only one protocol is reported, with the blocked protocol",
          "[swim][connectivity]") {
  const bool datagrams = GENERATE(true, false);
  test_cluster v(3);
  v.form();
  if (datagrams)
    v.filter = [](std::size_t from, std::size_t to, const packet&) { return from != 2 && to != 2; };
  else
    v.refuses_stream = [](std::size_t, std::size_t to) { return to == 2; };
  if (!datagrams) {
    send_command reliable{command_id{70}, "m3", true, "hello"};
    v.command(0, reliable);
  }
  v.run_for(10s);
  const auto closed = v.machine(0).blocked_paths();
  REQUIRE(closed.size() == 1);
  CHECK(closed.front().peer->name() == "m3");
  CHECK(closed.front().protocol == (datagrams ? transport_protocol::udp : transport_protocol::tcp));
  CHECK(closed.front().is_certain);
  CHECK(v.count(0, event_kind::failed, "m3") == 0);
}

TEST_CASE("a crashed member is not reported as a blocked path", "[swim][connectivity]") {
  test_cluster v(3);
  v.form();
  v.crash(2);
  v.command(0, probe_command{"m3"});
  v.run_for(10s);
  REQUIRE_FALSE(v.machine(0).blocked_paths().empty());
  for (const blocked_path& each : v.machine(0).blocked_paths())
    CHECK_FALSE(each.is_certain);
}

TEST_CASE("a member that still sends, but is gone from its address, fails once and knows it",
          "[swim][connectivity]") {
  test_cluster v(GENERATE(std::size_t{2}, std::size_t{3}, std::size_t{8}));
  v.form();
  v.at(1).address = *endpoint::parse("10.9.9.9:7946");
  REQUIRE(v.run_until([&] { return v.everywhere("m2", member_state::failed); }, 15s));
  v.run_for(120s);
  CHECK(v.count(0, event_kind::joined, "m2") == 1);
  CHECK(v.machine(1).connectivity() == connectivity::refused);
}
