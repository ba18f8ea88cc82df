// cluster::owned_since() in a simulated service, whose members keep a write-through copy of the
// value of each key that they own.
#include <array>
#include <map>

#include "cluster/lifecycle/owned_keys.hpp"
#include "sim/simulation.hpp"
#include "support/assertions/catch.hpp"

namespace {

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

constexpr std::uint64_t seed_count = 5;

/// What the members use to detect stale copies. The first three are the controls.
enum class detection { none, ring_only, never_settling, owned_since };

class stateful_service final : public observer {
 public:
  stateful_service(sim::cluster& all, detection used) : cluster_(all), detection_(used) {
    all.watch(*this);
  }

  /// Each member writes the keys that it owns. In a partition, each side writes some keys last.
  void write() {
    for_each_owner([&](member_id at, std::size_t key, std::uint64_t token) {
      processes_[at].copies[key] = {token, ++database_[key]};
    });
  }

  /// The worst traffic for a move: every owner loads its keys, and a key is then written elsewhere
  /// if any member's ring names another owner.
  void serve_overlapping_requests() {
    for_each_owner([&](member_id at, std::size_t key, std::uint64_t token) {
      copy& kept = processes_[at].copies[key];
      if (kept.token != token) kept = {token, database_[key]};
      for (const auto& [id, other] : processes_) {
        const ring_snapshot ring = other.ring->keep();
        if (cluster_.at(id).published().is_ready() && !ring.owns(name_of(at), std::to_string(key)))
          ++database_[key];
      }
    });
  }

  struct reads {
    std::size_t stale = 0;
    std::size_t reloads_at_first_member = 0;
  };
  reads read() {
    reads found;
    for_each_owner([&](member_id at, std::size_t key, std::uint64_t token) {
      const copy& kept = processes_[at].copies[key];
      if (kept.token == token && kept.value != database_[key]) ++found.stale;
      if (kept.token != token && at == 1) ++found.reloads_at_first_member;
    });
    return found;
  }

  void on_started(member_id which) override { on_published(which); }
  void on_stopped(member_id which) override { processes_.erase(which); }
  void on_published(member_id at) override {
    std::vector<ring_node> nodes;
    for (const swim::record_ptr& each : *cluster_.at(at).published().ring_members)
      if (share_of(*each) != 0) nodes.push_back(ring_node_of(*each));
    process& own = processes_[at];
    own.ring = own.ring->successor(std::move(nodes), 0);
    own.keys = {own.keys, own.ring, cluster_.at(at).options().name,
                cluster_.at(at).published().revision};
  }

 private:
  static constexpr std::size_t key_count = 64;

  struct copy {
    std::optional<std::uint64_t> token;
    std::uint64_t value = 0;
  };
  struct process {
    std::shared_ptr<const ring_detail::snapshot> ring =
        ring_detail::snapshot::make_empty(placement_options::slots(10));
    cluster_detail::owned_keys keys;
    std::array<copy, key_count> copies;
  };

  void for_each_owner(auto visit) {
    for (std::size_t key = 0; key < key_count; ++key) {
      for (member_id i = 0; i < cluster_.size(); ++i) {
        const auto at = static_cast<member_id>(1 + (key + i) % cluster_.size());
        if (!cluster_.running(at) || cluster_.hosts.paused(at)) continue;
        cluster_detail::token_state tokens = cluster_.at(at).published().tokens;
        if (detection_ < detection::owned_since) tokens.settled = 0;
        if (detection_ < detection::never_settling) tokens.interrupted = 0;
        if (const auto token = processes_[at].keys.since(std::to_string(key), tokens))
          visit(at, key, detection_ == detection::none ? 0 : *token);
      }
    }
  }

  sim::cluster& cluster_;
  const detection detection_;
  std::map<member_id, process> processes_;
  std::array<std::uint64_t, key_count> database_{};
};

/// Writes all keys at 9 s and just before 30 s, and reads them when the members agree again.
stateful_service::reads run(const std::string& text, std::uint64_t seed, detection used) {
  const scenario parsed = parse_scenario(text + "\nuntil 70s\n", "test");
  simulation simulated(parsed, seed);
  stateful_service service(simulated.of(), used);
  for (const auto time : {9000ms, 29'999ms})
    simulated.of().world.at(world_begin + time, [&] { service.write(); });
  REQUIRE(simulated.run().converged);
  return service.read();
}

/// Checks that no seed yields a stale value, and that the control does.
void check_never_stale(const std::string& text, detection control) {
  std::vector<std::uint64_t> stale_seeds;
  for (std::uint64_t seed = 1; seed <= seed_count; ++seed)
    if (run(text, seed, detection::owned_since).stale > 0) stale_seeds.push_back(seed);
  INFO(text);
  CHECK(stale_seeds == std::vector<std::uint64_t>{});
  CHECK(run(text, 1, control).stale > 0);
}

TEST_CASE("a key that moves away and returns is reloaded") {
  check_never_stale(GENERATE(as<std::string>{}, "nodes 4\nabsent 4\nat 10s start 4\nat 30s leave 4",
                             "nodes 3 formed\nat 1s crash 3\nat 10s restart 3\nat 30s crash 3",
                             "nodes 3 formed\nat 10s drain 2\nat 30s uncordon 2"),
                    detection::none);
}

TEST_CASE("state that is loaded during a move is reloaded when the move has settled") {
  const std::string steps =
      GENERATE("start 6", "leave 2", "drain 2", "crash 2", "weight 2 3",
               "leave 2\nat 12s restart 2\nat 13s leave 3\nat 15s restart 3", "pause 2 for 6s");
  const scenario parsed = parse_scenario(
      "nodes 6\nabsent 6\nlatency 10ms..40ms\nat 10s " + steps + "\nuntil 25s", "test");
  const auto stale_keys = [&](detection used) {
    std::size_t stale = 0;
    for (std::uint64_t seed = 1; seed <= seed_count; ++seed) {
      simulation simulated(parsed, seed);
      stateful_service service(simulated.of(), used);
      for (duration time = 9s; time < 25s; time += 10ms)
        simulated.of().world.at(world_begin + time, [&] { service.serve_overlapping_requests(); });
      REQUIRE(simulated.run().passed());
      stale += service.read().stale;
    }
    return stale;
  };
  INFO(steps);
  CHECK(stale_keys(detection::owned_since) == 0);
  CHECK(stale_keys(detection::never_settling) > 0);
}

TEST_CASE("a member that never saw its keys move reloads them after a pause or a partition") {
  const std::string nodes = "nodes " + std::to_string(GENERATE(2, 3, 5)) + " formed\n";
  const int seconds = GENERATE(10, 20);
  const std::string fault = GENERATE("pause 2", "block 2", "cut 2 | *", "cut 2 -> *", "cut * -> 2");
  check_never_stale(nodes + "at " + std::to_string(30 - seconds) + "s " + fault + " for " +
                        std::to_string(seconds) + 's',
                    detection::none);
}

TEST_CASE("both sides of a healed partition reload their keys") {
  const std::string start = GENERATE("10s", "22s");
  for (const auto& [nodes, sides] :
       {std::pair{"4", "1-2 | 3-4"}, {"5", "1-2 | 3-5"}, {"9", "1-4 | 5-9"}})
    check_never_stale(
        std::string("nodes ") + nodes + " formed\nat " + start + " cut " + sides + "\nat 30s heal",
        detection::ring_only);
}

TEST_CASE("a member reloads its keys if its own link is the last one to heal") {
  const std::string delay = GENERATE("100ms", "500ms", "3s");
  check_never_stale(
      "nodes 4 formed\nat 24s cut 1-2 | 3-4\nat 30s heal\nat 30s cut 1-2 -> 4 for " + delay,
      detection::ring_only);
}

TEST_CASE(
    "a member that learns of its failure while it can't send reloads its keys when it returns") {
  check_never_stale("nodes 20 formed\nat 10s loss 2 in 0.2 for 19s\nat 10s cut 2 -> * for 20s",
                    detection::ring_only);
}

TEST_CASE("a member reloads its keys if another process has served them under its name") {
  check_never_stale(
      "nodes 4\nseeds 1\nabsent 4\nat 10s pause 2 for 30s\nat 20s start 4 as 2\nat 31s leave 4",
      detection::ring_only);
}

TEST_CASE("a member reloads nothing when only other keys move, or after a brief pause") {
  const std::string steps = GENERATE("at 31s crash 3\nat 40s restart 3", "at 31s pause 3 for 15s",
                                     "at 31s drain 2\nat 40s uncordon 2", "at 31s pause 1 for 1s");
  for (std::uint64_t seed = 1; seed <= seed_count; ++seed) {
    CAPTURE(steps, seed);
    CHECK(run("nodes 4 formed\n" + steps, seed, detection::owned_since).reloads_at_first_member ==
          0);
  }
  CHECK(run("nodes 4 formed\nat 31s pause 1 for 15s", 1, detection::owned_since)
            .reloads_at_first_member > 0);
}

}  // namespace
