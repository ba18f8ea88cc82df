// Faults and races while a newcomer's advertised address is being verified.
#include <lifering/error.hpp>

#include "support/assertions/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

bool has_joined(test_cluster& cluster, std::size_t member_index) {
  return !cluster.at(member_index).completions.empty() &&
         !cluster.at(member_index).completions.front().error;
}

/// Three members that know each other.
struct formed_cluster : test_cluster {
  explicit formed_cluster(std::uint64_t seed = 1) : test_cluster(3, {}, seed) { form(); }

  std::size_t count_members(event_kind kind, const std::string& about) const {
    return count(0, kind, about) + count(1, kind, about) + count(2, kind, about);
  }
};

}  // namespace

TEST_CASE("a newcomer whose address changes during admission is admitted at its new address",
          "[swim]") {
  formed_cluster cluster;
  const std::size_t late = cluster.add("late");
  bool reachable = false;
  cluster.filter = [&](std::size_t, std::size_t to, const packet&) {
    return reachable || to != late;
  };
  cluster.rejects_stream = [&](std::size_t, std::size_t to) { return !reachable && to == late; };
  cluster.join(late, 0);
  cluster.run_for(2s);
  REQUIRE(cluster.at(late).completions.empty());
  update_command move_command;
  move_command.id = command_id{77};
  move_command.address = cluster.at(late).address = *endpoint::parse("10.9.9.9:7946");
  cluster.command(late, move_command);
  reachable = true;
  CHECK(cluster.run_until([&] { return cluster.all_see(4) && cluster.same_view(); }, 2s));
  CHECK(cluster.at(late).completions.size() == 2);  // the move and the join
  for (const auto& each : cluster.at(late).completions)
    CHECK_FALSE(each.error);
  CHECK(cluster.count_members(event_kind::joined, "late") == 3);
  CHECK(cluster.machine(late).self()->incarnation == 2);
}

TEST_CASE("a burst of unreachable newcomers does not delay other joins", "[swim][long]") {
  test_cluster cluster(1);
  const std::size_t unreachable_count = 200;  // More than a seed has streams for.
  for (std::size_t i = 0; i < 200 + unreachable_count; ++i)
    cluster.add("late-" + std::to_string(i));
  const auto is_unreachable = [](std::size_t member_index) { return member_index % 2 == 1; };
  cluster.filter = [&](std::size_t, std::size_t to, const packet&) { return !is_unreachable(to); };
  cluster.rejects_stream = [&](std::size_t, std::size_t to) { return is_unreachable(to); };
  for (std::size_t member_index = 1; member_index < cluster.size(); ++member_index)
    cluster.join(member_index, 0);
  const auto reachable_members_see = [&](std::size_t count) {
    for (std::size_t member_index = 0; member_index < cluster.size(); ++member_index) {
      if (!is_unreachable(member_index) && cluster.machine(member_index).present_members() != count)
        return false;
    }
    return true;
  };
  CHECK(cluster.run_until([&] { return reachable_members_see(cluster.size() - unreachable_count); },
                          2s));
  cluster.run_for(11s);
  CHECK(reachable_members_see(cluster.size() - unreachable_count));
  for (std::size_t member_index = 1; member_index < cluster.size(); ++member_index) {
    REQUIRE(cluster.at(member_index).completions.size() == 1);
    CHECK(has_joined(cluster, member_index) == !is_unreachable(member_index));
    CHECK(cluster.at(member_index).completions.front().detail.empty() ==
          !is_unreachable(member_index));
  }
}

TEST_CASE("of two simultaneous newcomers with one name, one is admitted and the other waits",
          "[swim]") {
  formed_cluster cluster(GENERATE(range<std::uint64_t>(1, 12)));
  const std::size_t one = cluster.add("late");
  const std::size_t other = cluster.add("late");
  cluster.join(one, 0);
  cluster.join(other, GENERATE(std::size_t{0}, std::size_t{1}));
  cluster.run_for(20s);
  CHECK(!cluster.machine(one).incumbent() != !cluster.machine(other).incumbent());
  CHECK(cluster.count_members(event_kind::joined, "late") == 3);
  CHECK(cluster.count_members(event_kind::failed, "late") == 0);
  for (std::size_t member_index = 0; member_index < 3; ++member_index)
    CHECK(cluster.machine(member_index).present_members() == 4);
}

TEST_CASE("a newcomer that stalls during admission is not rejected as unreachable", "[swim]") {
  const auto pause =
      GENERATE(6s, 9s);  // Longer than the admission timeout, shorter than the join's.
  formed_cluster cluster;
  const std::size_t late = cluster.add("late");
  cluster.join(late, 0);
  cluster.run_for(1100us);
  REQUIRE(cluster.machine(0).present_members() == 3);
  cluster.freeze(late);
  cluster.run_for(pause);
  REQUIRE(cluster.machine(0).present_members() == 3);
  cluster.thaw(late);
  CHECK(cluster.run_until([&] { return cluster.all_see(4); }, 2s));
  CHECK(has_joined(cluster, late));
}

TEST_CASE("if a seed stops during admission, another seed admits the newcomer", "[swim]") {
  const std::string how = GENERATE("leaves", "crashes", "powers off", "freezes");
  const auto when = GENERATE(500us, 1100us, 1600us, 2100us, 2600us, 3100us, 4100us, 5100us);
  const bool has_another = GENERATE(false, true);
  INFO(how << " after " << when.count() << " us, "
           << (has_another ? "one of two" : "the only one"));
  formed_cluster cluster;
  const std::size_t late = cluster.add("late");
  join_command request{command_id{50}, {cluster.at(0).address.to_string()}, 10s};
  if (has_another) request.seeds.push_back(cluster.at(1).address.to_string());
  cluster.command(late, request);
  cluster.run_for(when);
  if (how == "leaves") {
    cluster.leave(0);
    cluster.run_for(20ms);
  }
  if (how == "crashes") cluster.crash(0);
  if (how == "freezes") cluster.freeze(0);
  if (how == "powers off" || how == "leaves") cluster.power_off(0);
  cluster.run_for(25s);

  // The newcomer and the members agree on whether it has joined.
  REQUIRE(cluster.at(late).completions.size() == 1);
  const bool is_admitted = has_joined(cluster, late);
  if (has_another) CHECK(is_admitted);
  CHECK(cluster.at(late).completions.front().detail.empty() == is_admitted);
  for (const std::size_t member_index : {std::size_t{1}, std::size_t{2}})
    CHECK(cluster.machine(member_index).present_members() == (is_admitted ? 3 : 2));
  CHECK(cluster.machine(late).present_members() == (is_admitted ? 3 : 1));
}

TEST_CASE("a newcomer that restarts repeatedly during admission is admitted once", "[swim]") {
  formed_cluster cluster(GENERATE(range<std::uint64_t>(1, 20)));
  const auto lifetime = GENERATE(1100us, 2100us, 3100us);
  const std::size_t late = cluster.add("late");
  for (int starts = 0; starts < 4; ++starts) {
    cluster.join(late, 0);
    cluster.run_for(lifetime);
    // As if its host had been powered off: no peer sees its streams end.
    cluster.restart(late, starts == 2 ? "10.77.0.1:7946" : "");
    cluster.at(late).completions.clear();
  }
  cluster.join(late, 0);
  CHECK(cluster.run_until([&] { return has_joined(cluster, late); }, 1s));
  cluster.run_for(3s);
  CHECK(cluster.all_see(4));
  CHECK(cluster.same_view());
  CHECK(cluster.count_members(event_kind::joined, "late") == 3);
  CHECK(cluster.count_members(event_kind::failed, "late") == 0);
}

TEST_CASE("a newcomer that cannot receive datagrams is admitted over TCP after one second",
          "[swim]") {
  formed_cluster cluster;
  const std::size_t late = cluster.add("late");
  cluster.filter = [late](std::size_t, std::size_t to, const packet&) { return to != late; };
  cluster.join(late, 0);
  cluster.run_for(900ms);
  CHECK(cluster.machine(0).present_members() == 3);
  cluster.run_for(100ms);
  CHECK(has_joined(cluster, late));
  cluster.run_for(30s);
  CHECK(cluster.all_see(4));
  CHECK(cluster.count_members(event_kind::suspected, "late") == 0);
}

TEST_CASE("members on other hosts never learn of a member on loopback, regardless of join order",
          "[swim]") {
  const bool local_first = GENERATE(true, false);
  test_cluster cluster(2);
  const std::size_t local = cluster.add("local", "127.0.0.1:7947");
  cluster.cut(1, local);
  cluster.cut(local, 1);
  cluster.join(local_first ? local : 1, 0);
  cluster.run_for(2s);
  CHECK(cluster.machine(0).present_members() == 2);
  cluster.join(local_first ? 1 : local, 0);
  cluster.run_for(60s);
  CHECK(cluster.count(1, event_kind::joined, "local") == 0);
  CHECK(cluster.count(0, event_kind::joined, "local") == (local_first ? 1 : 0));
  CHECK(cluster.machine(0).view_digest() == cluster.machine(1).view_digest());
  CHECK(cluster.machine(local).connectivity() ==
        (local_first ? connectivity::rejected : connectivity::alone));
  const auto reports = cluster.machine(local).seed_reports();
  const auto report =
      std::ranges::find(reports, cluster.at(0).address.to_string(), &seed_report::seed);
  REQUIRE(report != reports.end());
  CHECK(report->why.find("loopback") != std::string::npos);
}

TEST_CASE("a cluster that is older than tombstone_time admits a partially reachable newcomer",
          "[swim]") {
  config settings;
  settings.timing.tombstone_time = 10s;
  test_cluster cluster(8, settings, GENERATE(range<std::uint64_t>(1, 5)));
  cluster.form();
  cluster.run_for(11s);
  const std::size_t late = cluster.add("late");
  SECTION("only the seed can reach the newcomer") {
    for (std::size_t other = 1; other < late; ++other) {
      cluster.cut(other, late);
      cluster.cut(late, other);
    }
  }
  SECTION("the newcomer is reachable only over TCP") {
    cluster.filter = [late](std::size_t, std::size_t to, const packet&) { return to != late; };
  }
  cluster.join(late, 0);
  // Each member must happen to learn of the newcomer from the seed, which can relay its ping.
  CHECK(cluster.run_until([&] { return cluster.all_see(9); }, 3min));
}

TEST_CASE("joining an unreachable seed fails even if the member already has peers", "[swim]") {
  formed_cluster cluster;
  const std::size_t gone = cluster.add("gone");
  cluster.power_off(gone);
  cluster.at(1).completions.clear();
  cluster.join(1, gone);
  REQUIRE(cluster.run_until([&] { return !cluster.at(1).completions.empty(); }, 60s));
  CHECK(cluster.at(1).completions.front().error == errc::no_seed_responded);
}

TEST_CASE("dead peers from the last run do not prevent a member from bootstrapping a cluster",
          "[swim]") {
  test_cluster cluster(2);
  const bool is_remembered = GENERATE(true, false);
  GENERATE(true, false) ? cluster.crash(1) : cluster.power_off(1);
  cluster.resolver = [&](const std::string& text) {
    return seed_resolved{text, {cluster.at(1).address}, {}, is_remembered};
  };
  cluster.join(0, 1);
  REQUIRE(cluster.run_until([&] { return !cluster.at(0).completions.empty(); }, 60s));
  CHECK(has_joined(cluster, 0) == is_remembered);
}

TEST_CASE("peers from the last run are no longer contacted after the member has joined", "[swim]") {
  test_cluster cluster(3);
  const bool is_remembered = GENERATE(true, false);
  std::size_t at_that_address = 1;
  cluster.resolver = [&](const std::string& text) {
    return seed_resolved{text, {cluster.at(at_that_address).address}, {}, is_remembered};
  };
  cluster.join(0, 1);
  cluster.run_for(5s);
  REQUIRE(has_joined(cluster, 0));
  at_that_address = 2;  // A process that is not in our cluster.
  cluster.run_for(300s);
  view_entry entry;
  CHECK(cluster.machine(0).find_member("m3", entry) == !is_remembered);
}

TEST_CASE("without TCP, a member that is missing most of the view catches up within 1.5 s",
          "[swim]") {
  test_cluster cluster(8, {}, GENERATE(range<std::uint64_t>(1, 5)));
  cluster.rejects_stream = [](std::size_t, std::size_t) { return true; };
  cluster.join(1, 0);
  cluster.run_for(1s);
  cluster.filter = [](std::size_t, std::size_t to, const packet& sent) {
    return to != 1 || (sent.updates.empty() && (std::holds_alternative<ping>(sent.body) ||
                                                std::holds_alternative<ack>(sent.body)));
  };
  for (std::size_t late = 2; late < cluster.size(); ++late)
    cluster.join(late, 0);
  cluster.run_for(3s);
  REQUIRE(cluster.machine(1).present_members() == 2);
  cluster.filter = nullptr;
  CHECK(cluster.run_until([&] { return cluster.all_see(8); }, 1500ms));
}
