// Which members start a cluster, and which keep serving with a quorum.
#include <set>

#include "sim/simulation.hpp"
#include "support/assertions/catch.hpp"

namespace start_and_quorum_test {
namespace {

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

using members = std::set<member_id>;

/// Follows the readiness that the members show to their applications.
struct readiness_history final : observer {
  void on_published(member_id at) override {
    const published_view& shown = all->at(at).published();
    if (shown.is_ready()) {
      ready.insert(at);
      if (all->world.now() > since) fewest_known = std::min(fewest_known, shown.members->size());
    } else if (ready.erase(at) > 0 && !all->at(at).lifecycle().status().is_leaving) {
      stopped.insert(at);
    }
  }
  void on_stopped(member_id which) override { ready.erase(which); }

  sim::cluster* all = nullptr;
  time_point since{};
  members ready;    ///< At present.
  members stopped;  ///< These have become unready without leaving.
  /// The shortest member list with which any member was ready after `since`.
  std::size_t fewest_known = SIZE_MAX;
};

/// Runs the scenario with several seeds, and passes the history of each run to `check`.
void run(const std::string& text, duration since, const auto& check) {
  const scenario given = parse_scenario(text, "test");
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    INFO(text << "\nwith --seed " << seed);
    readiness_history history;
    simulation simulated(given, seed);
    history.all = &simulated.of();
    history.since = world_begin + since;
    simulated.of().watch(history);
    CHECK(simulated.run().passed());
    check(history);
  }
}

members range(member_id first, member_id last) {
  const auto listed = member_set(first, last).members(last);
  return {listed.begin(), listed.end()};
}

TEST_CASE("newcomers that can't reach the running cluster wait, and join it later") {
  const auto [size, seeds, running, fault] = GENERATE(
      table<member_id, std::string, member_id, std::string>({{4, "1-2", 3, "cut 4 | 1-3"},
                                                             {4, "1-2", 3, "unroute 4 -> *"},
                                                             {4, "1-4", 3, "refuse 4 -> *"},
                                                             {4, "1-4", 2, "cut 3-4 | 1-2"},
                                                             {10, "1-10", 7, "cut 8-10 | 1-7"}}));
  const std::string newcomers = std::to_string(running + 1) + '-' + std::to_string(size);
  const std::string text = "nodes " + std::to_string(size) + "\nseeds " + seeds + "\nat 5s leave " +
                           newcomers + "\nat 20s " + fault + " for 30s\nat 20s restart " +
                           newcomers;
  run(text + "\nuntil 49s", 0s,
      [last = running](const auto& seen) { CHECK(seen.ready == range(1, last)); });
  run(text + "\nuntil 70s", 0s,
      [last = size](const auto& seen) { CHECK(seen.ready == range(1, last)); });
}

TEST_CASE("the only seed joins its cluster after a restart, before it serves") {
  const std::string text = GENERATE("nodes 3\nat 10s leave 1", "nodes 10\nat 10s power-off 1",
                                    "nodes 3\nset quorum 1\nat 10s crash 1");
  run(text + "\nencrypted\nat 70s restart 1\nuntil 80s", 70s, [](const auto& seen) {
    CHECK(seen.ready.contains(1));
    CHECK(seen.fewest_known > 1);
  });
}

TEST_CASE("a cold start succeeds if and only if the members outnumber the missing seeds") {
  const auto [text, ready] = GENERATE(table<std::string, members>({
      {"nodes 1", {1}},
      {"nodes 5", range(1, 5)},
      {"nodes 10\nseeds 1-10", range(1, 10)},
      {"nodes 10\nseeds 1-10\nstart 1s apart", range(1, 10)},
      {"nodes 3\nseeds 1-3\nabsent 3", {1, 2}},
      {"nodes 5\nseeds 1-2\nabsent 1", range(2, 5)},
      {"nodes 2\nseeds 1-2\nabsent 2", {}},
      {"nodes 5\nseeds 1-5\nabsent 3-5", {}},
      {"nodes 5\nseeds 1-5\nabsent 3-5\nat 20s uncordon 2", {1, 2}},
      {"nodes 2\nseeds 1-2\nabsent 2\nset quorum 1", {1}},
  }));
  run(text + "\nuntil 40s", 0s,
      [expected = ready](const auto& seen) { CHECK(seen.ready == expected); });
}

TEST_CASE("with a majority as the quorum, exactly the minority stops, within 15 s") {
  const auto [size, text, minority] = GENERATE(table<member_id, std::string, members>({
      {3, "cut 1 | 2-3", {1}},
      {5, "cut 1-2 | 3-5", {1, 2}},
      {21, "cut 1-10 | 11-21", range(1, 10)},
      {21, "cut 1 | 2-21", {1}},
      {21, "cut 1-2 | 3-21", {1, 2}},
      {3, "cut 1 | 2-3\nloss 0.1", {1}},
      {5, "cut 1-2 | 3-5\nloss 0.1", {1, 2}},
      {21, "cut 1-10 | 11-21\nloss 0.1", range(1, 10)},
      {3, "cut 1 -> 2-3", {1}},
      {3, "cut 2-3 -> 1", {1}},
      {5, "cut 1-2 -> 3-5", {1, 2}},
      {5, "cut 3-5 -> 1-2", {1, 2}},
      {3, "refuse 1 -> 2-3\nat 10s refuse 2-3 -> 1", {1}},
      {5, "refuse 1-2 -> 3-5\nat 10s refuse 3-5 -> 1-2", {1, 2}},
      {5, "cut 1-2 | 3-5\nat 10s cut 3-4 | 5", range(1, 5)},
      {3, "cut 1 | 2-3\nat 10s cut 2 | 3", range(1, 3)},
      {3, "cut 1 | 3", {}},
      {5, "cut 1-2 | 4-5", {}},
      {5, "cut datagrams 1-2 | 3-5", {}},
      {3, "cut 1 | 2-3 for 2s", {}},
      {3, "loss 1 out 0.3\nat 3s leave 3", {}},
      {3, "pause 1 for 1.9s\nat 3s leave 3", {}},
  }));
  const std::string split = "nodes " + std::to_string(size) + "\nseeds 1-3\nset quorum " +
                            std::to_string(size / 2 + 1) + "\nat 10s " + text;
  run(split + "\nuntil 25s", 0s, [expected = minority](const auto& seen) {
    CHECK(seen.stopped == expected);
    CHECK(std::ranges::none_of(expected, [&](member_id at) { return seen.ready.contains(at); }));
  });
  run(split + "\nat 50s heal\nuntil 120s or settled", 0s,
      [expected = minority](const auto& seen) { CHECK(seen.stopped == expected); });
}

TEST_CASE("a faulty member doesn't stop the majority") {
  const std::string fault =
      GENERATE("pause 1 for 40s", "loss 1 out 0.8 for 40s\nat 10s loss 1 in 0.8 for 40s");
  run("nodes 3\nseeds 1-3\nset quorum 2\nat 10s " + fault + "\nuntil 120s or settled", 0s,
      [](const auto& seen) { CHECK(seen.stopped.size() == seen.stopped.count(1)); });
}

TEST_CASE("a rolling restart with a quorum stops no member, with or without a surge") {
  const bool has_surge = GENERATE(false, true);
  std::string text = "nodes 6\nseeds 1-3\nabsent 4-6\nset quorum 2\nserve-when-joined 1-6\n";
  for (int member = 1; member <= 3; ++member) {
    const auto at = [&](int offset) { return "at " + std::to_string(10 * member + offset) + "s "; };
    text += at(3) + "leave " + std::to_string(member) + '\n';
    text += has_surge ? at(0) + "start " + std::to_string(member + 3) + '\n'
                      : at(6) + "restart " + std::to_string(member) + '\n';
  }
  run(text + "until 50s", 0s, [](const auto& seen) {
    CHECK(seen.stopped.empty());
    CHECK(seen.ready.size() == 3);
  });
}

}  // namespace
}  // namespace start_and_quorum_test
