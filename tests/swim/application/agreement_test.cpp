// Which peers have our ring, waiting until all have it, and learning that they had failed us.
#include <algorithm>
#include <lifering/error.hpp>

#include "support/catch.hpp"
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
  update_command made{};
  made.id = command_id{40};
  made.phase = member_phase::draining;
  return made;
}

}  // namespace

TEST_CASE("agreement counts only packets that came after our own ring changed", "[swim]") {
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

TEST_CASE("a wait for agreement ends when the last peer has our ring, or names that peer",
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
  CHECK(cluster.at(0).done.empty());
  if (follows) cluster.machine(4).set_ring_fingerprint(7);
  cluster.run_for(follows && !udp_blocked ? 60ms : 999ms);
  CHECK(cluster.at(0).done.size() == (follows ? 1 : 0));
  cluster.run_for(1ms);
  REQUIRE(cluster.at(0).done.size() == 1);
  const completed& result = cluster.at(0).done.front();
  CHECK(result.error == (follows ? std::error_code() : errc::timed_out));
  CHECK(result.count == (follows ? 4 : 3));
  CHECK(result.names == std::vector<std::string>(follows ? 0 : 1, "m5"));
}

TEST_CASE("a wait for agreement does not outlast a dead peer, or its cancellation", "[swim]") {
  test_cluster cluster(5);
  cluster.form();
  cluster.crash(4);
  for (std::size_t each = 0; each < 4; ++each)
    cluster.machine(each).set_ring_fingerprint(7);
  cluster.command(0, agree_command{command_id{50}, 10s});
  cluster.command(0, agree_command{command_id{51}, 10s});
  cluster.command(0, cancel_command{command_id{50}});
  cluster.run_for(1s);
  REQUIRE(cluster.at(0).done.size() == 2);
  CHECK(cluster.at(0).done.front().error == errc::canceled);
  CHECK_FALSE(cluster.at(0).done.back().error);
}

TEST_CASE("peers confirm our record although no two rings are ever equal", "[swim]") {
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
  const auto& done = cluster.at(0).done;
  REQUIRE(done.size() == 3);
  CHECK((done[1].command == command_id{50} && !done[1].error));
  CHECK((done[2].command == command_id{51} && done[2].error == errc::timed_out));
}

TEST_CASE("no wait ends while a peer's rings have an older record of ours", "[swim]") {
  const auto wanted = GENERATE(confirmation::own_record, confirmation::same_rings);
  // The rings of all peers have this record of m1. Their fingerprints are equal to ours throughout.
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
  cluster.at(0).done.clear();
  cluster.command(0, agree_command{command_id{50}, 10s, wanted});
  for (const record_ptr& older :
       {serving, record_ptr(), make_record(earlier_epoch),
        with_state(serving, draining->incarnation, member_state::suspect)}) {
    in_rings = older;
    cluster.run_for(1s);
    CHECK(cluster.at(0).done.empty());
  }
  in_rings = draining;
  cluster.run_for(60ms);
  REQUIRE(cluster.at(0).done.size() == 1);
  CHECK_FALSE(cluster.at(0).done.front().error);

  // What was confirmed of one change says nothing about the next.
  cluster.command(0, drain());
  cluster.at(0).done.clear();
  cluster.command(0, agree_command{command_id{51}, 1s, wanted});
  cluster.run_for(1s);
  REQUIRE(cluster.at(0).done.size() == 1);
  CHECK(cluster.at(0).done.front().names == std::vector<std::string>{"m2", "m3", "m4"});

  // A wait for a later change doesn't make an earlier wait begin again.
  cluster.at(0).done.clear();
  const record_ptr awaited = cluster.machine(0).self();
  cluster.command(0, agree_command{command_id{52}, 10s, wanted});
  cluster.command(0, drain());
  cluster.command(0, agree_command{command_id{53}, 10s, wanted});
  in_rings = awaited;
  cluster.run_for(1s);
  const auto has_ended = [&](command_id id) {
    return std::ranges::count(cluster.at(0).done, id, &completed::command) == 1;
  };
  CHECK(has_ended(command_id{52}));
  CHECK_FALSE(has_ended(command_id{53}));
}

TEST_CASE("a member learns of its failure once, before any peer takes it back", "[swim]") {
  const bool loses_buffer = GENERATE(false, true);
  test_cluster cluster(5, {}, GENERATE(range<std::uint64_t>(1, 6)));
  cluster.form();
  cluster.freeze(4);
  REQUIRE(cluster.run_until([&] { return cluster.everywhere("m5", member_state::failed); }, 30s));
  if (loses_buffer) cluster.at(4).held.clear();
  cluster.thaw(4);
  cluster.run_for(10s);
  CHECK(cluster.all_see(5));
  REQUIRE(cluster.count(4, event_kind::declared_failed, "m5") == 1);
  for (std::size_t peer = 0; peer < 4; ++peer)
    CHECK(cluster.last(4, event_kind::declared_failed) < cluster.last(peer, event_kind::joined));
}

TEST_CASE("a suspicion is no failure, and the application's probe command only starts a probe",
          "[swim]") {
  fixture tested(5);
  tested.receive(1, tested.suspect(0, 1));
  for (const char* name : {"m3", "m3", "m0", "unknown"})
    tested.handle(probe_command{name});
  REQUIRE(tested.with<ping>().size() == 1);
  CHECK(tested.peer_at(tested.with<ping>().front().to) == 3);
  tested.run_for(10s);
  CHECK(tested.events.empty());
}

TEST_CASE("a draining member waits a moment for a peer that may know a newcomer", "[swim]") {
  fixture tested(1);
  tested.handle(drain());
  tested.done.clear();
  tested.handle(agree_command{command_id{1}, 10s, confirmation::own_record});
  const bool differs = GENERATE(true, false);
  const auto confirm = [&] {
    packet confirming = tested.packet_with(1, ack{1});
    confirming.from.ring_incarnation = tested.machine.self()->incarnation;
    if (differs) ++confirming.from.view_digest;
    tested.receive(1, confirming);
    return !tested.done.empty();
  };
  tested.run_for(1999ms);
  CHECK(confirm() == !differs);
  tested.run_for(200ms);  // The wait is two probe intervals and a few round trips.
  CHECK(confirm());
}
