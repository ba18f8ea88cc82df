// Another process with our name: the running process keeps the name. If both run, the one that has
// been serving longer does, unless its peers have replaced it.
#include <lifering/error.hpp>

#include "support/catch.hpp"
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

/// The seniority of a process that a long-running cluster accepts.
process_rank serving_for(base::duration age) {
  return {base::to_milliseconds(age), base::to_milliseconds(24h), true, true};
}

/// A peer reports the rival in an encrypted datagram, which cannot be forged.
void report_rival(fixture& tested, const record_fields& rival) {
  packet content = tested.packet_with(1, std::monostate{});
  content.updates.push_back(update_of(rival));
  view_entry peer;
  REQUIRE(tested.machine.find_member(content.from.name, peer));
  tested.handle(packet_received{peer.record->address, content, true});
}

}  // namespace

TEST_CASE(
    "in a name conflict, a member that its peers accept stops only if the other process has served "
    "longer",
    "[swim][name_conflict]") {
  running_fixture tested(60s);
  const record_fields rival = rival_of(tested);
  report_rival(tested, rival);
  for (int pings = 0; pings < 20; ++pings) {
    ack_ping(tested, rival, serving_for(30s));
    tested.run_for(1s);
  }
  CHECK(tested.count(event_kind::superseded) == 0);
  ack_ping(tested, rival, serving_for(90s));
  CHECK(tested.count(event_kind::superseded) == 1);
  CHECK(tested.machine.next_deadline() == base::never);
}

TEST_CASE(
    "in a name conflict, a member that its peers no longer respond to stops if the newer process "
    "is serving",
    "[swim][name_conflict]") {
  running_fixture tested(GENERATE(3s, 600s));
  const bool is_serving = GENERATE(true, false);
  const record_fields rival = rival_of(tested);
  tested.make_all_unresponsive();  // The peers have accepted the newer process.
  report_rival(tested, rival);
  for (int pings = 0; pings < 4; ++pings) {
    CHECK(tested.count(event_kind::superseded) == 0);
    for (int copies = 0; copies < 2; ++copies)
      ack_ping(tested, rival, is_serving ? serving_for(1s) : process_rank{});
    tested.run_for(1s);
  }
  CHECK(tested.count(event_kind::superseded) == (is_serving ? 1 : 0));
}

TEST_CASE(
    "in a name conflict, the older process keeps running if it is isolated just after the newer "
    "one responds",
    "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  report_rival(tested, rival);
  ack_ping(tested, rival, serving_for(1s));
  tested.make_all_unresponsive();
  tested.run_for(30s);
  CHECK(tested.count(event_kind::superseded) == 0);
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
  content.body = ack{pings_for(tested, rival).back().sequence, true, serving_for(60s)};
  endpoint forger = rival.address;
  ++forger.port;
  tested.handle(packet_received{forger, content});
  CHECK(tested.count(event_kind::superseded) == 0);
  tested.handle(packet_received{rival.address, content});
  CHECK(tested.count(event_kind::superseded) == 1);
}

TEST_CASE(
    "in a name conflict, the newer process stops even if it can reach the older one only through a "
    "peer",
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
  tested.receive(relay, tested.packet_with(relay, ack{request.sequence, true, serving_for(60s)}));
  CHECK(tested.count(event_kind::superseded) == 1);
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
  CHECK(tested.count(event_kind::superseded) == 0);
  CHECK(tested.machine.self()->epoch > rival.epoch);
  // A late ack comes from a process that now counts as older.
  if (known) ack_ping(tested, rival, serving_for(1h));
  CHECK(tested.count(event_kind::superseded) == 0);
}

TEST_CASE("a member increases its epoch if a newer process with its name is unresponsive for 10 s",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  const base::time_point notified_at = tested.now();
  while (tested.machine.self()->epoch < rival.epoch && tested.now() < notified_at + 10min) {
    report_rival(tested, rival);
    tested.run_for(100ms);
  }
  CHECK(tested.now() - notified_at >= 10s);
  CHECK(tested.now() - notified_at < 11s);
  // It is pinged once a second, however often its record arrives.
  CHECK(pings_for(tested, rival).size() == 10);
  CHECK(tested.count(event_kind::superseded) == 0);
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
  CHECK(tested.datagrams_with<ping>().size() == 2);  // One to the rival, and one to a peer.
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
  ack_ping(tested, rival, serving_for(1h));
  tested.run_for(6s);
  CHECK(tested.count(event_kind::superseded) == 0);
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
  REQUIRE(cluster.run_until([&] { return cluster.count(later, event_kind::superseded, "m6") == 1; },
                            60s));
  cluster.run_for(20s);
  CHECK(cluster.count(5, event_kind::superseded, "m6") == 0);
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
  CHECK(cluster.count(one, event_kind::superseded, "twin") +
            cluster.count(other, event_kind::superseded, "twin") ==
        1);
  const std::size_t stays = cluster.count(one, event_kind::superseded, "twin") == 0 ? one : other;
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
    CHECK(cluster.at(copy).completions.front().detail.starts_with(
        "the name \"m4\" is in use by the member at 10.0.0.4:7946"));
    CHECK(cluster.count(copy, event_kind::superseded, "m4") == 1);
    cluster.restart(copy);
    cluster.at(copy).completions.clear();
  }
  CHECK(count_members_seeing(cluster, "m4", cluster.at(3).address) == 4);
  CHECK(cluster.count(1, event_kind::updated, "") == events);
  cluster.power_off(3);
  cluster.join(copy, 0);
  CHECK(cluster.run_until(
      [&] { return count_members_seeing(cluster, "m4", cluster.at(copy).address) == 4; }, 1500ms));
}
