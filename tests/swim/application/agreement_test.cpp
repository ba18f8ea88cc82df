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
  test_cluster v(4);
  v.form();
  CHECK(count_peers(v.machine(0), peer_agreement::agrees) == 3);
  v.machine(0).set_ring_fingerprint(7);
  CHECK(count_peers(v.machine(0), peer_agreement::unknown) == 3);
  v.run_for(2s);
  CHECK(count_peers(v.machine(0), peer_agreement::differs) == 3);
  for (std::size_t peer = 1; peer < 4; ++peer)
    v.machine(peer).set_ring_fingerprint(7);
  v.run_for(2s);
  CHECK(count_peers(v.machine(0), peer_agreement::agrees) == 3);
  for (const peer_observation& each : v.machine(0).peers()) {
    CHECK(each.fingerprint == 7);
    CHECK(each.round_trip == 1ms);
    CHECK(each.heard > v.now() - 2s);
  }
}

TEST_CASE("sixty idle members confirm a ring within seconds, and then send only probes", "[swim]") {
  test_cluster v(60);
  v.form();
  for (std::size_t each = 0; each < v.size(); ++each)
    v.machine(each).set_ring_fingerprint(7);
  v.run_for(4s);
  std::size_t pings = 0;
  v.filter = [&pings](std::size_t, std::size_t, const packet& sent) {
    pings += std::holds_alternative<ping>(sent.body);
    return true;
  };
  v.run_for(15s);
  CHECK(pings == 60 * 30);
  for (std::size_t each = 0; each < v.size(); ++each)
    CHECK(count_peers(v.machine(each), peer_agreement::agrees) == 59);
}

TEST_CASE("a wait for agreement ends when the last peer has our ring, or names that peer",
          "[swim]") {
  const bool follows = GENERATE(true, false);
  const bool udp_blocked = GENERATE(false, true);
  test_cluster v(5);
  v.form();
  v.filter = [&](std::size_t from, std::size_t to, const packet&) {
    return !udp_blocked || (from != 4 && to != 4);
  };
  for (std::size_t each = 0; each < 4; ++each)
    v.machine(each).set_ring_fingerprint(7);
  v.command(0, agree_command{command_id{50}, 2s});
  v.run_for(1s);
  CHECK(v.at(0).done.empty());
  if (follows) v.machine(4).set_ring_fingerprint(7);
  v.run_for(follows && !udp_blocked ? 60ms : 999ms);
  CHECK(v.at(0).done.size() == (follows ? 1 : 0));
  v.run_for(1ms);
  REQUIRE(v.at(0).done.size() == 1);
  const completed& result = v.at(0).done.front();
  CHECK(result.error == (follows ? std::error_code() : errc::timed_out));
  CHECK(result.count == (follows ? 4 : 3));
  CHECK(result.names == std::vector<std::string>(follows ? 0 : 1, "m5"));
}

TEST_CASE("a wait for agreement does not outlast a dead peer, or its cancellation", "[swim]") {
  test_cluster v(5);
  v.form();
  v.crash(4);
  for (std::size_t each = 0; each < 4; ++each)
    v.machine(each).set_ring_fingerprint(7);
  v.command(0, agree_command{command_id{50}, 10s});
  v.command(0, agree_command{command_id{51}, 10s});
  v.command(0, cancel_command{command_id{50}});
  v.run_for(1s);
  REQUIRE(v.at(0).done.size() == 2);
  CHECK(v.at(0).done.front().error == errc::canceled);
  CHECK_FALSE(v.at(0).done.back().error);
}

TEST_CASE("peers confirm our record although no two rings are ever equal", "[swim]") {
  const bool udp_blocked = GENERATE(false, true);
  test_cluster v(5);
  v.form();
  v.filter = [&](std::size_t from, std::size_t to, const packet&) {
    return !udp_blocked || (from != 4 && to != 4);
  };
  v.command(0, drain());
  v.command(0, agree_command{command_id{50}, 5s, confirmation::own_record});
  v.command(0, agree_command{command_id{51}, 5s, confirmation::same_rings});
  for (std::uint64_t step = 0; step < 50; ++step) {
    for (std::size_t each = 0; each < v.size(); ++each)
      v.machine(each).set_ring_fingerprint(1 + 10 * step + each);
    v.run_for(100ms);
  }
  const auto& done = v.at(0).done;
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
  test_cluster v(4, settings);
  v.form();
  const record_ptr serving = v.machine(0).self();
  v.command(0, drain());
  const record_ptr draining = v.machine(0).self();
  auto earlier_instance = fields_of(*draining);
  --earlier_instance.epoch;
  v.at(0).done.clear();
  v.command(0, agree_command{command_id{50}, 10s, wanted});
  for (const record_ptr& older :
       {serving, record_ptr(), make_record(earlier_instance),
        with_state(serving, draining->incarnation, member_state::suspect)}) {
    in_rings = older;
    v.run_for(1s);
    CHECK(v.at(0).done.empty());
  }
  in_rings = draining;
  v.run_for(60ms);
  REQUIRE(v.at(0).done.size() == 1);
  CHECK_FALSE(v.at(0).done.front().error);

  // What was confirmed of one change says nothing about the next.
  v.command(0, drain());
  v.at(0).done.clear();
  v.command(0, agree_command{command_id{51}, 1s, wanted});
  v.run_for(1s);
  REQUIRE(v.at(0).done.size() == 1);
  CHECK(v.at(0).done.front().names == std::vector<std::string>{"m2", "m3", "m4"});

  // A wait for a later change doesn't make an earlier wait begin again.
  v.at(0).done.clear();
  const record_ptr awaited = v.machine(0).self();
  v.command(0, agree_command{command_id{52}, 10s, wanted});
  v.command(0, drain());
  v.command(0, agree_command{command_id{53}, 10s, wanted});
  in_rings = awaited;
  v.run_for(1s);
  const auto has_ended = [&](command_id id) {
    return std::ranges::count(v.at(0).done, id, &completed::command) == 1;
  };
  CHECK(has_ended(command_id{52}));
  CHECK_FALSE(has_ended(command_id{53}));
}

TEST_CASE("a member learns of its failure once, before any peer takes it back", "[swim]") {
  const bool loses_buffer = GENERATE(false, true);
  test_cluster v(5, {}, GENERATE(range<std::uint64_t>(1, 6)));
  v.form();
  v.freeze(4);
  REQUIRE(v.run_until([&] { return v.everywhere("m5", member_state::failed); }, 30s));
  if (loses_buffer) v.at(4).held.clear();
  v.thaw(4);
  v.run_for(10s);
  CHECK(v.all_see(5));
  REQUIRE(v.count(4, event_kind::declared_failed, "m5") == 1);
  for (std::size_t peer = 0; peer < 4; ++peer)
    CHECK(v.last(4, event_kind::declared_failed) < v.last(peer, event_kind::joined));
}

TEST_CASE("a suspicion is no failure, and the application's hint is only a probe", "[swim]") {
  fixture s(5);
  s.hear(1, s.suspect(0, 1));
  for (const char* name : {"m3", "m3", "m0", "unknown"})
    s.give(probe_command{name});
  REQUIRE(s.with<ping>().size() == 1);
  CHECK(s.actor_at(s.with<ping>().front().to) == 3);
  s.run_for(10s);
  CHECK(s.events.empty());
}
