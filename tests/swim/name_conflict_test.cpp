// An instance with our name and a higher epoch: the running instance keeps the name, and if both
// run, the newer one does.
#include <lifering/error.hpp>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// Of a later generation than ours, as one that has replaced us, or was there before us in a
/// cluster that we hadn't met.
record_fields namesake_of(const fixture& s) {
  record_fields made = newcomer(std::string(s.machine.self()->name()));
  made.epoch = make_epoch(generation_of(s.machine.self()->epoch) + 3, 9);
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
std::size_t count_members_seeing(test_cluster& v, const std::string& name, const endpoint& at) {
  std::size_t count = 0;
  for (std::size_t member_index = 0; member_index < v.size(); ++member_index) {
    view_row row;
    count += v.at(member_index).running && v.machine(member_index).find_member(name, row) &&
             row.present() && row.subject->address == at;
  }
  return count;
}

}  // namespace

TEST_CASE("a member stops for a newer instance of its name that answers, once no peer counts it",
          "[swim][namesake]") {
  running_fixture s(GENERATE(3s, 600s));
  const record_fields namesake = namesake_of(s);
  s.hear(1, update_of(namesake));
  REQUIRE(pings_for(s, namesake).size() == 1);
  CHECK(s.count(event_kind::superseded) == 0);
  s.silence();  // The peers have accepted the newer instance.
  answer_ping(s, namesake);
  s.run_for(1s);
  CHECK(s.count(event_kind::superseded) == 0);
  s.run_for(3s);
  CHECK(s.count(event_kind::superseded) == 1);
  CHECK(s.machine.next_deadline() == base::never);
}

TEST_CASE("a member stops for a newer instance of its name that answers others only",
          "[swim][namesake]") {
  running_fixture s(600s);
  const record_fields namesake = namesake_of(s);
  s.hear(1, update_of(namesake));
  s.silence();
  s.run_for(4s);
  auto requests = s.with<ping_request>();
  std::erase_if(requests, [](const auto& each) {
    return std::get<ping_request>(each.content.body).target != "m0";
  });
  REQUIRE(requests.size() > 1);
  const fixture::sent request = requests.back();
  const auto& asked = std::get<ping_request>(request.content.body);
  CHECK(asked.target_address == namesake.address);
  CHECK(asked.target_epoch == namesake.epoch);
  const std::size_t helper = s.actor_at(request.to);
  s.hear(helper, s.saying(helper, ack{asked.sequence}));
  CHECK(s.count(event_kind::superseded) == 1);
}

TEST_CASE("a member raises its epoch above a newer instance of its name that is suspect or gone",
          "[swim][namesake]") {
  running_fixture s(GENERATE(3s, 600s));
  const record_fields namesake = namesake_of(s);
  const bool known = GENERATE(true, false);
  if (known) {
    s.hear(1, update_of(namesake));
    s.run_for(3s);
  }
  update tombstone = GENERATE_REF(s.failed(0, 1, 3), s.left(0), s.suspect(0, 1));
  tombstone.epoch = namesake.epoch;
  s.hear(1, tombstone);
  CHECK(s.count(event_kind::superseded) == 0);
  CHECK(s.machine.self()->epoch > namesake.epoch);
  // An answer that comes after all is that of an instance that counts as older now.
  if (known) answer_ping(s, namesake);
  CHECK(s.count(event_kind::superseded) == 0);
}

TEST_CASE("a member raises its epoch above a newer instance of its name that answers no peer",
          "[swim][namesake]") {
  running_fixture s(600s);
  const record_fields namesake = namesake_of(s);
  const base::time_point told = s.now();
  while (s.machine.self()->epoch < namesake.epoch && s.now() < told + 10min) {
    s.hear(1, update_of(namesake));
    s.run_for(100ms);
  }
  CHECK(s.now() - told >= 10s);
  CHECK(s.now() - told < 11s);
  // Asked once a second, however often it is told of.
  CHECK(pings_for(s, namesake).size() == 10);
  CHECK(s.count(event_kind::superseded) == 0);
}

TEST_CASE("forged newer instances of its name don't make a member ping more often",
          "[swim][namesake]") {
  running_fixture s(600s);
  record_fields namesake = namesake_of(s);
  for (std::uint64_t i = 0; i < 30; ++i) {
    namesake.epoch = make_epoch(generation_of(s.machine.self()->epoch) + 3 + i, i);
    s.hear(1, update_of(namesake));
  }
  CHECK(s.with<ping>().size() == 2);  // One to the namesake, and one to a peer.
  s.run_for(999ms);
  s.datagrams.clear();
  s.run_for(2ms);
  CHECK(pings_for(s, namesake).size() == 1);  // The newest of all.
}

TEST_CASE("a newer instance of its name doesn't keep a member from leaving", "[swim][namesake]") {
  running_fixture s(600s);
  const record_fields namesake = namesake_of(s);
  s.hear(1, update_of(namesake));
  s.give(leave_command{command_id{1}, 5s});
  answer_ping(s, namesake);
  s.run_for(6s);
  CHECK(s.count(event_kind::superseded) == 0);
  REQUIRE(s.done.size() == 1);
  CHECK_FALSE(s.done.front().error);
}

TEST_CASE("an instance that woke while its replacement was failed keeps the name that it serves",
          "[swim][namesake]") {
  test_cluster v(8, {}, GENERATE(range<std::uint64_t>(1, 21)));
  v.form();
  v.freeze(5);
  const std::size_t later = v.add("m6", "10.0.7.7:7946");
  v.join(later, 0);
  REQUIRE(v.run_until([&] { return count_members_seeing(v, "m6", v.at(later).address) == 8; }, 5s));
  v.cut_off(later);
  REQUIRE(v.run_until([&] { return v.state(0, "m6") == member_state::failed; }, 60s));
  v.thaw(5);
  // Till then it is the one that others can reach.
  REQUIRE(v.run_until([&] { return count_members_seeing(v, "m6", v.at(5).address) >= 7; }, 30s));
  v.mend();
  REQUIRE(v.run_until([&] { return v.count(later, event_kind::superseded, "m6") == 1; }, 60s));
  v.run_for(20s);
  CHECK(v.count(5, event_kind::superseded, "m6") == 0);
  CHECK(count_members_seeing(v, "m6", v.at(5).address) >= 8);
}

TEST_CASE("of two with one name, started apart, one stays when they meet", "[swim][namesake]") {
  // Each half of the cluster has heard of its own only.
  test_cluster v(6, {}, GENERATE(range<std::uint64_t>(1, 9)));
  const std::size_t one = v.add("twin", "10.0.7.1:7946");
  const std::size_t other = v.add("twin", "10.0.7.2:7946");
  for (std::size_t member_index = 1; member_index < 3; ++member_index)
    v.join(member_index, 0);
  for (std::size_t member_index = 4; member_index < 6; ++member_index)
    v.join(member_index, 3);
  v.join(one, 0);
  v.join(other, 3);
  v.run_for(10s);
  v.join(0, 3);
  v.run_for(60s);
  CHECK(v.count(one, event_kind::superseded, "twin") +
            v.count(other, event_kind::superseded, "twin") ==
        1);
  const std::size_t stays = v.count(one, event_kind::superseded, "twin") == 0 ? one : other;
  CHECK(count_members_seeing(v, "twin", v.at(stays).address) >= 7);
}

TEST_CASE("a copied configuration is refused at each restart, until the name's holder is gone",
          "[swim][namesake]") {
  test_cluster v(4, {}, GENERATE(range<std::uint64_t>(1, 5)));
  // The seed may be the holder itself, and TCP may be blocked.
  const auto [seed, tcp_blocked] =
      GENERATE(table<std::size_t, bool>({{0, false}, {3, false}, {0, true}}));
  v.form();
  if (tcp_blocked) v.refuses_stream = [](std::size_t, std::size_t) { return true; };
  const std::size_t copy = v.add("m4");
  const std::size_t events = v.count(1, event_kind::updated, "");
  for (int starts = 0; starts < 5; ++starts) {
    v.join(copy, seed);
    v.run_for(2s);
    REQUIRE(v.at(copy).done.size() == 1);
    CHECK(v.at(copy).done.front().error == errc::name_in_use);
    CHECK(v.at(copy).done.front().detail.starts_with(
        "the name \"m4\" is in use by the member at 10.0.0.4:7946"));
    CHECK(v.count(copy, event_kind::superseded, "m4") == 1);
    v.restart(copy);
    v.at(copy).done.clear();
  }
  CHECK(count_members_seeing(v, "m4", v.at(3).address) == 4);
  CHECK(v.count(1, event_kind::updated, "") == events);
  v.vanish(3);
  v.join(copy, 0);
  CHECK(
      v.run_until([&] { return count_members_seeing(v, "m4", v.at(copy).address) == 4; }, 1500ms));
}
