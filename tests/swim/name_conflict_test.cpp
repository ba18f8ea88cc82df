// A process with our name and a higher epoch: the running process keeps the name, and if both run,
// the newer one does.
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
  record_fields made = newcomer(std::string(tested.machine.self()->name()));
  made.epoch = make_epoch(generation_of(tested.machine.self()->epoch) + 3, 9);
  return made;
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
    view_row row;
    count += cluster.at(member_index).running &&
             cluster.machine(member_index).find_member(name, row) && row.present() &&
             row.subject->address == at;
  }
  return count;
}

}  // namespace

TEST_CASE("a member stops for a newer process of its name that answers, once no peer counts it",
          "[swim][name_conflict]") {
  running_fixture tested(GENERATE(3s, 600s));
  const record_fields rival = rival_of(tested);
  tested.receive(1, update_of(rival));
  REQUIRE(pings_for(tested, rival).size() == 1);
  CHECK(tested.count(event_kind::superseded) == 0);
  tested.silence();  // The peers have accepted the newer process.
  answer_ping(tested, rival);
  tested.run_for(1s);
  CHECK(tested.count(event_kind::superseded) == 0);
  tested.run_for(3s);
  CHECK(tested.count(event_kind::superseded) == 1);
  CHECK(tested.machine.next_deadline() == base::never);
}

TEST_CASE("a member stops for a newer process of its name that answers others only",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  tested.receive(1, update_of(rival));
  tested.silence();
  tested.run_for(4s);
  auto requests = tested.with<ping_request>();
  std::erase_if(requests, [](const auto& each) {
    return std::get<ping_request>(each.content.body).target != "m0";
  });
  REQUIRE(requests.size() > 1);
  const fixture::sent request = requests.back();
  const auto& asked = std::get<ping_request>(request.content.body);
  CHECK(asked.target_address == rival.address);
  CHECK(asked.target_epoch == rival.epoch);
  const std::size_t indirect_prober = tested.peer_at(request.to);
  tested.receive(indirect_prober, tested.packet_with(indirect_prober, ack{asked.sequence}));
  CHECK(tested.count(event_kind::superseded) == 1);
}

TEST_CASE("a member raises its epoch above a newer process of its name that is suspect or gone",
          "[swim][name_conflict]") {
  running_fixture tested(GENERATE(3s, 600s));
  const record_fields rival = rival_of(tested);
  const bool known = GENERATE(true, false);
  if (known) {
    tested.receive(1, update_of(rival));
    tested.run_for(3s);
  }
  update tombstone = GENERATE_REF(tested.failed(0, 1, 3), tested.left(0), tested.suspect(0, 1));
  tombstone.epoch = rival.epoch;
  tested.receive(1, tombstone);
  CHECK(tested.count(event_kind::superseded) == 0);
  CHECK(tested.machine.self()->epoch > rival.epoch);
  // An answer that comes after all is that of a process that counts as older now.
  if (known) answer_ping(tested, rival);
  CHECK(tested.count(event_kind::superseded) == 0);
}

TEST_CASE("a member raises its epoch above a newer process of its name that answers no peer",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  const base::time_point told = tested.now();
  while (tested.machine.self()->epoch < rival.epoch && tested.now() < told + 10min) {
    tested.receive(1, update_of(rival));
    tested.run_for(100ms);
  }
  CHECK(tested.now() - told >= 10s);
  CHECK(tested.now() - told < 11s);
  // Asked once a second, however often it is told of.
  CHECK(pings_for(tested, rival).size() == 10);
  CHECK(tested.count(event_kind::superseded) == 0);
}

TEST_CASE("a member stays in the ring while its peers still list its dead predecessor",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields predecessor = rival_of(tested);
  const bool is_listed = GENERATE(true, false);
  if (is_listed) tested.receive(1, update_of(predecessor));
  tested.denies_membership = true;
  tested.run_for(9s);
  // Without a predecessor to explain them, the same denials take the member out of the ring.
  CHECK(tested.machine.out_of_ring() == !is_listed);
}

TEST_CASE("forged newer processes of its name don't make a member ping more often",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  record_fields rival = rival_of(tested);
  for (std::uint64_t i = 0; i < 30; ++i) {
    rival.epoch = make_epoch(generation_of(tested.machine.self()->epoch) + 3 + i, i);
    tested.receive(1, update_of(rival));
  }
  CHECK(tested.with<ping>().size() == 2);  // One to the namesake, and one to a peer.
  tested.run_for(999ms);
  tested.datagrams.clear();
  tested.run_for(2ms);
  CHECK(pings_for(tested, rival).size() == 1);  // The newest of all.
}

TEST_CASE("a newer process of its name doesn't keep a member from leaving",
          "[swim][name_conflict]") {
  running_fixture tested(600s);
  const record_fields rival = rival_of(tested);
  tested.receive(1, update_of(rival));
  tested.handle(leave_command{command_id{1}, 5s});
  answer_ping(tested, rival);
  tested.run_for(6s);
  CHECK(tested.count(event_kind::superseded) == 0);
  REQUIRE(tested.done.size() == 1);
  CHECK_FALSE(tested.done.front().error);
}

TEST_CASE("a process that woke while its replacement was failed keeps the name that it serves",
          "[swim][name_conflict]") {
  test_cluster cluster(8, {}, GENERATE(range<std::uint64_t>(1, 21)));
  cluster.form();
  cluster.freeze(5);
  const std::size_t later = cluster.add("m6", "10.0.7.7:7946");
  cluster.join(later, 0);
  REQUIRE(cluster.run_until(
      [&] { return count_members_seeing(cluster, "m6", cluster.at(later).address) == 8; }, 5s));
  cluster.cut_off(later);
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
  // Each half of the cluster has heard of its own only.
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

TEST_CASE(
    "a copied configuration is refused at each restart, until the member with that name is gone",
    "[swim][name_conflict]") {
  test_cluster cluster(4, {}, GENERATE(range<std::uint64_t>(1, 5)));
  // The seed may be the member that has the name, and TCP may be blocked.
  const auto [seed, tcp_blocked] =
      GENERATE(table<std::size_t, bool>({{0, false}, {3, false}, {0, true}}));
  cluster.form();
  if (tcp_blocked) cluster.refuses_stream = [](std::size_t, std::size_t) { return true; };
  const std::size_t copy = cluster.add("m4");
  const std::size_t events = cluster.count(1, event_kind::updated, "");
  for (int starts = 0; starts < 5; ++starts) {
    cluster.join(copy, seed);
    cluster.run_for(2s);
    REQUIRE(cluster.at(copy).done.size() == 1);
    CHECK(cluster.at(copy).done.front().error == errc::name_in_use);
    CHECK(cluster.at(copy).done.front().detail.starts_with(
        "the name \"m4\" is in use by the member at 10.0.0.4:7946"));
    CHECK(cluster.count(copy, event_kind::superseded, "m4") == 1);
    cluster.restart(copy);
    cluster.at(copy).done.clear();
  }
  CHECK(count_members_seeing(cluster, "m4", cluster.at(3).address) == 4);
  CHECK(cluster.count(1, event_kind::updated, "") == events);
  cluster.vanish(3);
  cluster.join(copy, 0);
  CHECK(cluster.run_until(
      [&] { return count_members_seeing(cluster, "m4", cluster.at(copy).address) == 4; }, 1500ms));
}
