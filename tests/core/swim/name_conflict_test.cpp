// Another process with our name: the higher generation has the name, and within one generation the
// older process does. The other process waits until the winner is gone.
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// A record with our name and a higher generation, as of a process that has replaced us, or that
/// ran before us in a cluster that we had not met.
record_fields rival_of(const fixture& tested) {
  record_fields result = newcomer(std::string(tested.machine.self()->name()));
  result.epoch = make_epoch(generation_of(tested.machine.self()->epoch) + 3, 9);
  return result;
}

/// A fixture whose machine has run for that long.
struct running_fixture : fixture {
  explicit running_fixture(base::duration time) : fixture(5) {
    run_for(time);
    datagrams.clear();
  }
};

/// The members of a cluster that see that name at that address.
std::size_t count_members_seeing(test_cluster& cluster, const std::string& name,
                                 const endpoint& at) {
  std::size_t count = 0;
  for (std::size_t member_index = 0; member_index < cluster.size(); ++member_index) {
    view_entry entry;
    count += cluster.at(member_index).running &&
             cluster.machine(member_index).find_member(name, entry) && entry.present() &&
             entry.record->address == at;
  }
  return count;
}

/// A peer reports the rival in an encrypted datagram, which cannot be forged.
void report_rival(fixture& tested, const record_fields& rival) {
  packet content = tested.packet_with(1, std::monostate{});
  content.updates.push_back(update_of(rival));
  view_entry peer;
  REQUIRE(tested.machine.find_member(content.from.name, peer));
  tested.handle(packet_received{peer.record->address, content, true});
}

/// A member that has lost its name to `rival`, whose cluster has that many members.
struct waiting_fixture : running_fixture {
  explicit waiting_fixture(std::uint32_t members = 5) : running_fixture(60s) {
    report_rival(*this, rival);
    packet content = packet_of(*this, rival);
    content.from.known_members = members;
    content.body = ack{pings_for(*this, rival).back().sequence, true, 1};
    handle(packet_received{rival.address, content});
    REQUIRE(machine.incumbent());
  }

  void report(update about_rival) {
    about_rival.epoch = rival.epoch;
    receive(1, about_rival);
  }

  const record_fields rival = rival_of(*this);
};

}  // namespace

TEST_CASE("the higher generation has the name, whatever its age", "[swim][name_conflict]") {
  running_fixture tested(60s);
  const record_fields rival = rival_of(tested);
  report_rival(tested, rival);
  CHECK_FALSE(tested.machine.incumbent());
  ack_ping(tested, rival, GENERATE(1s, 90s));
  REQUIRE(tested.machine.incumbent());
  CHECK(tested.machine.incumbent()->address == rival.address);
  CHECK(tested.machine.is_rejected());
}

TEST_CASE("within one generation, the older process has the name", "[swim][name_conflict]") {
  running_fixture tested(60s);
  record_fields rival = rival_of(tested);
  rival.epoch = make_epoch(generation_of(tested.machine.self()->epoch), 9);
  const bool is_rival_older = GENERATE(true, false);
  report_rival(tested, rival);
  ack_ping(tested, rival, is_rival_older ? 90s : 30s);
  CHECK(static_cast<bool>(tested.machine.incumbent()) == is_rival_older);
  CHECK(excludes(rival.epoch, tested.machine.self()->epoch) == is_rival_older);
}

TEST_CASE("a waiting process takes the name only when the winner is gone",
          "[swim][name_conflict]") {
  waiting_fixture tested;
  SECTION("it has left") {
    tested.report(tested.left(0));
  }
  SECTION("it is unresponsive, and a member lists it as failed") {
    tested.report(tested.failed(0, 1, 3));
    tested.run_for(60s);
    tested.report(tested.suspect(0, 1));
    REQUIRE(tested.machine.incumbent());
    tested.report(tested.failed(0, 1, 3));
  }
  CHECK_FALSE(tested.machine.incumbent());
  CHECK(generation_of(tested.machine.self()->epoch) > generation_of(tested.rival.epoch));
}

TEST_CASE("a process that stops waiting without a member's report cannot displace the winner",
          "[swim][name_conflict]") {
  const bool is_port_closed = GENERATE(true, false);
  waiting_fixture tested(is_port_closed ? 5 : 1);
  tested.run_for(12s);
  if (is_port_closed) tested.handle(port_closed{tested.rival.address});
  CHECK_FALSE(tested.machine.incumbent());
  CHECK(tested.machine.self()->epoch < tested.rival.epoch);
}

TEST_CASE("a waiting process leaves immediately, and sends nothing", "[swim][name_conflict]") {
  waiting_fixture tested;
  tested.datagrams.clear();
  tested.handle(leave_command{command_id{1}, 5s});
  REQUIRE(tested.completions.size() == 1);
  CHECK_FALSE(tested.completions.front().error);
  CHECK(tested.datagrams.empty());
}

TEST_CASE("a forged report of a duplicate causes no pings in a stable cluster",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  packet content = tested.packet_with(1, std::monostate{});
  if (GENERATE(false, true)) content.body = swim::rejection{rejection_reason::name_in_use, ""};
  content.updates.push_back(update_of(rival));
  tested.receive(1, content);
  CHECK(pings_for(tested, rival).empty());
  // The same datagram is credible once the peers no longer accept the member.
  tested.make_all_unresponsive();
  tested.run_for(3s);
  tested.receive(1, content);
  CHECK(pings_for(tested, rival).size() == 1);
}

TEST_CASE("an ack from an unknown address cannot decide a name conflict", "[swim][name_conflict]") {
  running_fixture tested(3s);
  const record_fields rival = rival_of(tested);
  report_rival(tested, rival);
  packet content = packet_of(tested, rival);
  content.body = ack{pings_for(tested, rival).back().sequence, true, 60'000};
  endpoint forger = rival.address;
  ++forger.port;
  tested.handle(packet_received{forger, content});
  CHECK_FALSE(tested.machine.incumbent());
  tested.handle(packet_received{rival.address, content});
  CHECK(tested.machine.incumbent());
}

TEST_CASE("a process loses its name even if it can reach the winner only through a peer",
          "[swim][name_conflict]") {
  running_fixture tested(3s);
  const record_fields rival = rival_of(tested);
  report_rival(tested, rival);
  const auto requests = tested.datagrams_with<ping_request>();
  REQUIRE(requests.size() == 1);
  const auto& request = std::get<ping_request>(requests.front().content.body);
  CHECK(request.target_address == rival.address);
  CHECK(request.target_epoch == rival.epoch);
  const std::size_t relay = tested.peer_at(requests.front().to);
  tested.receive(relay, tested.packet_with(relay, ack{request.sequence, true, 60'000}));
  CHECK(tested.machine.incumbent());
}

TEST_CASE(
    "a member increases its epoch if a newer process with its name is suspected, failed or left",
    "[swim][name_conflict]") {
  running_fixture tested(GENERATE(3s, 600s));
  const record_fields rival = rival_of(tested);
  const bool known = GENERATE(true, false);
  if (known) {
    report_rival(tested, rival);
    tested.run_for(3s);
  }
  update tombstone = GENERATE_REF(tested.failed(0, 1, 3), tested.left(0), tested.suspect(0, 1));
  tombstone.epoch = rival.epoch;
  tested.receive(1, tombstone);
  CHECK_FALSE(tested.machine.incumbent());
  CHECK(tested.machine.self()->epoch > rival.epoch);
  // A late ack comes from a process that now counts as older.
  if (known) ack_ping(tested, rival, 1h);
  CHECK_FALSE(tested.machine.incumbent());
}

TEST_CASE("a member neither waits for an unresponsive rival nor displaces it",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  for (int reports = 0; reports < 50; ++reports) {
    report_rival(tested, rival);
    tested.run_for(100ms);
  }
  tested.run_for(60s);
  // It is pinged ten times, however often its record arrives meanwhile.
  CHECK(pings_for(tested, rival).size() == 10);
  CHECK(tested.machine.self()->epoch < rival.epoch);
  CHECK_FALSE(tested.machine.incumbent());
}

TEST_CASE(
    "a restarted member stays in its own ring if peers reject it because they still list its "
    "previous process",
    "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields predecessor = rival_of(tested);
  const bool is_listed = GENERATE(true, false);
  if (is_listed) report_rival(tested, predecessor);
  tested.rejects_membership = true;
  tested.run_for(9s);
  // Without a predecessor to explain them, the same rejections take the member out of the ring.
  CHECK(tested.machine.is_rejected() == !is_listed);
}

TEST_CASE("many records with a member's name and higher epochs do not increase its ping rate",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  record_fields rival = rival_of(tested);
  for (std::uint64_t i = 0; i < 30; ++i) {
    rival.epoch = make_epoch(generation_of(tested.machine.self()->epoch) + 3 + i, i);
    report_rival(tested, rival);
  }
  CHECK(tested.datagrams_with<ping>().size() == 1);
  tested.run_for(999ms);
  tested.datagrams.clear();
  tested.run_for(2ms);
  CHECK(pings_for(tested, rival).size() == 1);  // The newest of all.
}

TEST_CASE("a name conflict with a newer process does not prevent a member from leaving",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  report_rival(tested, rival);
  tested.handle(leave_command{command_id{1}, 5s});
  ack_ping(tested, rival, 1h);
  tested.run_for(6s);
  CHECK_FALSE(tested.machine.incumbent());
  REQUIRE(tested.completions.size() == 1);
  CHECK_FALSE(tested.completions.front().error);
}

TEST_CASE("a paused process that resumes after its replacement was declared failed keeps the name",
          "[swim][name_conflict]") {
  test_cluster cluster(8, {}, GENERATE(range<std::uint64_t>(1, 21)));
  cluster.form();
  cluster.freeze(5);
  const std::size_t later = cluster.add("m6", "10.0.7.7:7946");
  cluster.join(later, 0);
  REQUIRE(cluster.run_until(
      [&] { return count_members_seeing(cluster, "m6", cluster.at(later).address) == 8; }, 5s));
  cluster.isolate(later);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m6") == member_state::failed; }, 60s));
  cluster.thaw(5);
  // Until the partition ends, the woken process is the one that the others can reach.
  REQUIRE(cluster.run_until(
      [&] { return count_members_seeing(cluster, "m6", cluster.at(5).address) >= 7; }, 30s));
  cluster.heal();
  REQUIRE(cluster.run_until([&] { return cluster.machine(later).incumbent() != nullptr; }, 60s));
  cluster.run_for(20s);
  CHECK_FALSE(cluster.machine(5).incumbent());
  CHECK(count_members_seeing(cluster, "m6", cluster.at(5).address) >= 8);
}

TEST_CASE("of two processes with one name in separate clusters, one stays when the clusters merge",
          "[swim][name_conflict]") {
  // Each half of the cluster knows only one of the two.
  test_cluster cluster(6, {}, GENERATE(range<std::uint64_t>(1, 9)));
  const std::size_t one = cluster.add("twin", "10.0.7.1:7946");
  const std::size_t other = cluster.add("twin", "10.0.7.2:7946");
  for (std::size_t member_index = 1; member_index < 3; ++member_index)
    cluster.join(member_index, 0);
  for (std::size_t member_index = 4; member_index < 6; ++member_index)
    cluster.join(member_index, 3);
  cluster.join(one, 0);
  cluster.join(other, 3);
  cluster.run_for(10s);
  cluster.join(0, 3);
  cluster.run_for(60s);
  CHECK(!cluster.machine(one).incumbent() != !cluster.machine(other).incumbent());
  const std::size_t stays = cluster.machine(one).incumbent() ? other : one;
  CHECK(count_members_seeing(cluster, "twin", cluster.at(stays).address) >= 7);
}

TEST_CASE("a process with a duplicate name is rejected at each restart, until the original is gone",
          "[swim][name_conflict]") {
  test_cluster cluster(4, {}, GENERATE(range<std::uint64_t>(1, 5)));
  // The seed may be the member that has the name, and TCP may be blocked.
  const auto [seed, tcp_blocked] =
      GENERATE(table<std::size_t, bool>({{0, false}, {3, false}, {0, true}}));
  cluster.form();
  if (tcp_blocked) cluster.rejects_stream = [](std::size_t, std::size_t) { return true; };
  const std::size_t copy = cluster.add("m4");
  const std::size_t events = cluster.count(1, event_kind::updated, "");
  for (int starts = 0; starts < 5; ++starts) {
    cluster.join(copy, seed);
    cluster.run_for(2s);
    REQUIRE(cluster.at(copy).completions.size() == 1);
    CHECK(cluster.at(copy).completions.front().error == errc::name_in_use);
    CHECK(cluster.at(copy).completions.front().detail.ends_with(
        "the name \"m4\" is in use by the member at 10.0.0.4:7946"));
    CHECK(cluster.machine(copy).incumbent());
    cluster.restart(copy);
    cluster.at(copy).completions.clear();
  }
  CHECK(count_members_seeing(cluster, "m4", cluster.at(3).address) == 4);
  CHECK(cluster.count(1, event_kind::updated, "") == events);
  cluster.power_off(3);
  cluster.join(copy, 0);
  CHECK(cluster.run_until(
      [&] { return count_members_seeing(cluster, "m4", cluster.at(copy).address) == 4; },
      tcp_blocked ? 10000ms : 1500ms));
}
