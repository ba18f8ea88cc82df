// Ring agreement: which peers have the same ring, waiting for all of them, and learning that they
// had declared this member failed.
#include <algorithm>
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

std::ptrdiff_t count_peers(const protocol& of, peer_agreement wanted) {
  const auto peers = of.peers();
  return std::count_if(peers.begin(), peers.end(),
                       [wanted](const peer_observation& each) { return each.agreement == wanted; });
}

update_command drain() {
  update_command result{};
  result.id = command_id{40};
  result.phase = member_phase::draining;
  return result;
}

}  // namespace

TEST_CASE("ring agreement is based only on packets received since the local ring changed",
          "[swim]") {
  test_cluster cluster(4);
  cluster.form();
  CHECK(count_peers(cluster.machine(0), peer_agreement::agrees) == 3);
  cluster.machine(0).set_ring_fingerprint(7);
  CHECK(count_peers(cluster.machine(0), peer_agreement::unknown) == 3);
  cluster.run_for(2s);
  CHECK(count_peers(cluster.machine(0), peer_agreement::differs) == 3);
  for (std::size_t peer = 1; peer < 4; ++peer)
    cluster.machine(peer).set_ring_fingerprint(7);
  cluster.run_for(2s);
  CHECK(count_peers(cluster.machine(0), peer_agreement::agrees) == 3);
  for (const peer_observation& each : cluster.machine(0).peers()) {
    CHECK(each.fingerprint == 7);
    CHECK(each.round_trip == 1ms);
    CHECK(each.heard > cluster.now() - 2s);
  }
}

TEST_CASE("sixty idle members confirm a ring within seconds, and then send only probes", "[swim]") {
  test_cluster cluster(60);
  cluster.form();
  for (std::size_t each = 0; each < cluster.size(); ++each)
    cluster.machine(each).set_ring_fingerprint(7);
  cluster.run_for(4s);
  std::size_t pings = 0;
  cluster.filter = [&pings](std::size_t, std::size_t, const packet& sent) {
    pings += std::holds_alternative<ping>(sent.body);
    return true;
  };
  cluster.run_for(15s);
  CHECK(pings == 60 * 30);
  for (std::size_t each = 0; each < cluster.size(); ++each)
    CHECK(count_peers(cluster.machine(each), peer_agreement::agrees) == 59);
}

TEST_CASE(
    "a wait for agreement succeeds when all peers have the same ring, or reports those that do not",
    "[swim]") {
  const bool follows = GENERATE(true, false);
  const bool udp_blocked = GENERATE(false, true);
  test_cluster cluster(5);
  cluster.form();
  cluster.filter = [&](std::size_t from, std::size_t to, const packet&) {
    return !udp_blocked || (from != 4 && to != 4);
  };
  for (std::size_t each = 0; each < 4; ++each)
    cluster.machine(each).set_ring_fingerprint(7);
  cluster.command(0, agree_command{command_id{50}, 2s});
  cluster.run_for(1s);
  CHECK(cluster.at(0).completions.empty());
  if (follows) cluster.machine(4).set_ring_fingerprint(7);
  cluster.run_for(follows && !udp_blocked ? 60ms : 999ms);
  CHECK(cluster.at(0).completions.size() == (follows ? 1 : 0));
  cluster.run_for(1ms);
  REQUIRE(cluster.at(0).completions.size() == 1);
  const completed& result = cluster.at(0).completions.front();
  CHECK(result.error == (follows ? std::error_code() : errc::timed_out));
  CHECK(result.count == (follows ? 4 : 3));
  CHECK(result.names == std::vector<std::string>(follows ? 0 : 1, "m5"));
}

TEST_CASE("a wait for agreement ignores a crashed peer, and can be canceled", "[swim]") {
  test_cluster cluster(5);
  cluster.form();
  cluster.crash(4);
  for (std::size_t each = 0; each < 4; ++each)
    cluster.machine(each).set_ring_fingerprint(7);
  cluster.command(0, agree_command{command_id{50}, 10s});
  cluster.command(0, agree_command{command_id{51}, 10s});
  cluster.command(0, cancel_command{command_id{50}});
  cluster.run_for(1s);
  REQUIRE(cluster.at(0).completions.size() == 2);
  CHECK(cluster.at(0).completions.front().error == errc::canceled);
  CHECK_FALSE(cluster.at(0).completions.back().error);
}

TEST_CASE(
    "a wait for peers to confirm a member's drain succeeds even if their ring checksums never "
    "match",
    "[swim]") {
  const bool udp_blocked = GENERATE(false, true);
  test_cluster cluster(5);
  cluster.form();
  cluster.filter = [&](std::size_t from, std::size_t to, const packet&) {
    return !udp_blocked || (from != 4 && to != 4);
  };
  cluster.command(0, drain());
  cluster.command(0, agree_command{command_id{50}, 5s, confirmation::own_record});
  cluster.command(0, agree_command{command_id{51}, 5s, confirmation::same_rings});
  for (std::uint64_t step = 0; step < 50; ++step) {
    for (std::size_t each = 0; each < cluster.size(); ++each)
      cluster.machine(each).set_ring_fingerprint(1 + 10 * step + each);
    cluster.run_for(100ms);
  }
  const auto& done = cluster.at(0).completions;
  REQUIRE(done.size() == 3);
  CHECK((done[1].command == command_id{50} && !done[1].error));
  CHECK((done[2].command == command_id{51} && done[2].error == errc::timed_out));
}

TEST_CASE(
    "a wait for ring agreement continues while the peers' rings have an outdated record of the "
    "waiting member",
    "[swim]") {
  const auto wanted = GENERATE(confirmation::own_record, confirmation::same_rings);
  // The rings of all peers have this record of m1. Their checksums are equal to ours throughout.
  record_ptr in_rings;
  config settings;
  settings.record_in_rings = [&](std::string_view name) {
    return name == "m1" ? in_rings : nullptr;
  };
  test_cluster cluster(4, settings);
  cluster.form();
  const record_ptr serving = cluster.machine(0).self();
  cluster.command(0, drain());
  const record_ptr draining = cluster.machine(0).self();
  auto earlier_epoch = fields_of(*draining);
  --earlier_epoch.epoch;
  cluster.at(0).completions.clear();
  cluster.command(0, agree_command{command_id{50}, 10s, wanted});
  for (const record_ptr& older :
       {serving, record_ptr(), make_record(earlier_epoch),
        with_state(serving, draining->incarnation, member_state::suspect)}) {
    in_rings = older;
    cluster.run_for(1s);
    CHECK(cluster.at(0).completions.empty());
  }
  in_rings = draining;
  cluster.run_for(60ms);
  REQUIRE(cluster.at(0).completions.size() == 1);
  CHECK_FALSE(cluster.at(0).completions.front().error);

  // The confirmation of one change does not count for the next.
  cluster.command(0, drain());
  cluster.at(0).completions.clear();
  cluster.command(0, agree_command{command_id{51}, 1s, wanted});
  cluster.run_for(1s);
  REQUIRE(cluster.at(0).completions.size() == 1);
  CHECK(cluster.at(0).completions.front().names == std::vector<std::string>{"m2", "m3", "m4"});

  // A wait for a later change doesn't restart an earlier wait.
  cluster.at(0).completions.clear();
  const record_ptr awaited = cluster.machine(0).self();
  cluster.command(0, agree_command{command_id{52}, 10s, wanted});
  cluster.command(0, drain());
  cluster.command(0, agree_command{command_id{53}, 10s, wanted});
  in_rings = awaited;
  cluster.run_for(1s);
  const auto has_ended = [&](command_id id) {
    return std::ranges::count(cluster.at(0).completions, id, &completed::command) == 1;
  };
  CHECK(has_ended(command_id{52}));
  CHECK_FALSE(has_ended(command_id{53}));
}

TEST_CASE("a returning member learns that it was declared failed, even if gossip to it is lost",
          "[swim]") {
  test_cluster cluster(5, {}, GENERATE(range<std::uint64_t>(1, 6)));
  cluster.form();
  cluster.freeze(4);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m5", member_state::failed); }, 30s));
  cluster.at(4).buffered_inputs.clear();
  cluster.filter = [](std::size_t, std::size_t to, const packet& sent) {
    return to != 4 || std::holds_alternative<ping>(sent.body);
  };
  cluster.thaw(4);
  cluster.command(4, drain());  // Its new record brings it back without a refutation.
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m5", member_state::alive); }, 5s));
  cluster.filter = nullptr;
  cluster.run_for(10s);
  CHECK(cluster.count(4, event_kind::declared_failed, "m5") == 1);
}

TEST_CASE("a paused member learns once that it was declared failed, before any peer readmits it",
          "[swim]") {
  const bool loses_buffer = GENERATE(false, true);
  test_cluster cluster(5, {}, GENERATE(range<std::uint64_t>(1, 6)));
  cluster.form();
  cluster.freeze(4);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m5", member_state::failed); }, 30s));
  if (loses_buffer) cluster.at(4).buffered_inputs.clear();
  cluster.thaw(4);
  cluster.run_for(10s);
  CHECK(cluster.all_see(5));
  REQUIRE(cluster.count(4, event_kind::declared_failed, "m5") == 1);
  for (std::size_t peer = 0; peer < 4; ++peer)
    CHECK(cluster.last(4, event_kind::declared_failed) < cluster.last(peer, event_kind::joined));
}

TEST_CASE(
    "probe commands ping a known peer only once, and ignore an unknown name and the member's own "
    "name",
    "[swim]") {
  fixture tested(5);
  tested.receive(1, tested.suspect(0, 1));
  for (const char* name : {"m3", "m3", "m0", "unknown"})
    tested.handle(probe_command{name});
  REQUIRE(tested.datagrams_with<ping>().size() == 1);
  CHECK(tested.peer_at(tested.datagrams_with<ping>().front().to) == 3);
  tested.run_for(10s);
  CHECK(tested.events.empty());
}

TEST_CASE(
    "a drain is confirmed about two probe intervals later if the confirming peer has a different "
    "member list",
    "[swim]") {
  fixture tested(1);
  tested.handle(drain());
  tested.completions.clear();
  tested.handle(agree_command{command_id{1}, 10s, confirmation::own_record});
  const bool differs = GENERATE(true, false);
  const auto confirm = [&] {
    packet confirming = tested.packet_with(1, ack{1});
    confirming.from.ring_incarnation = tested.machine.self()->incarnation;
    if (differs) ++confirming.from.view_digest;
    tested.receive(1, confirming);
    return !tested.completions.empty();
  };
  tested.run_for(1999ms);
  CHECK(confirm() == !differs);
  tested.run_for(200ms);  // The wait is two probe intervals and a few round trips.
  CHECK(confirm());
}
