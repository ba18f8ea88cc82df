// The balancer's state machine on the real protocol, in virtual time.
#include <algorithm>
#include <set>

#include "sim/balancing/balanced_cluster.hpp"
#include "sim/balancing/faults.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace lifering;
using namespace lifering::sim;

namespace {

balancing_setup small_cluster(std::uint32_t max_width, std::uint64_t seed = 1) {
  return {.members = 8,
          .tenants = 1000,
          .skew = 1.1,
          .seed = seed,
          .segment_bits = 14,
          .options = balancer_options{.max_width = max_width}};
}

std::size_t greatest_fan_out(const balanced_cluster& simulation) {
  std::size_t fan_out = 0;
  for (std::size_t tenant = 0; tenant < simulation.tenants().size(); ++tenant)
    fan_out = std::max(fan_out, simulation.assignees(tenant).size());
  return fan_out;
}

}  // namespace

TEST_CASE("the load is balanced within a minute of a start, a load spike, a crash and a restart",
          "[balancer]") {
  const std::uint32_t fan_out = GENERATE(1u, 8u);
  auto setup = small_cluster(fan_out, GENERATE(1u, 2u));
  CAPTURE(fan_out, setup.seed);
  balanced_cluster simulation(setup);
  CHECK(simulation.run(1).busiest > 1.8);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
  simulation.jump(simulation.tenants().size() - 1, 1);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
  const member_id crashed = simulation.assignees(0)[0];
  simulation.net.stop(crashed, presence::unreachable);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
  simulation.net.start(crashed);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
  CHECK(simulation.net.broken.count() == 0);
}

TEST_CASE(
    "the load is balanced within three minutes with the wan profile and round trips of up to 1 s",
    "[balancer]") {
  auto setup = small_cluster(8);
  setup.spans_continents = true;
  balanced_cluster simulation(setup);
  CHECK(simulation.run(1).busiest > 1.8);
  CHECK(simulation.seconds_until_balanced(300) <= 180);
}

TEST_CASE("at constant request rates, almost no load moves once the cluster is balanced",
          "[balancer]") {
  balanced_cluster simulation(small_cluster(GENERATE(1u, 8u)));
  simulation.run(300);
  const double before = simulation.load_moved;
  simulation.run(900);
  CHECK(before > 0.05);
  CHECK(simulation.load_moved - before < 0.0025);
}

TEST_CASE("a shared tenant that becomes idle leaves no claim and no stale load", "[balancer]") {
  auto setup = small_cluster(8, GENERATE(range(1u, 6u)));
  setup.members = GENERATE(5u, 8u);
  balanced_cluster simulation(setup);
  const std::size_t tenant = simulation.tenants().size() - 1;
  simulation.jump(tenant, 2);
  simulation.run(100);
  CHECK(simulation.assignees(tenant).size() > 3);
  simulation.jump(tenant, 0);
  simulation.run(100);
  CHECK(simulation.assignees(tenant).size() > 3);  // Another burst may follow.
  simulation.run(100);
  CHECK(lifering_test::held(simulation.ring_of(1)).claim_of(simulation.tenants()[tenant].segment) ==
        nullptr);
  double reported_load = 0;
  for (member_id at = 1; at <= setup.members; ++at)
    reported_load += simulation.machine(at).load();
  CHECK(reported_load < 1.05 * setup.rate * setup.members);
}

TEST_CASE("members carry load in proportion to their weights, also at 10 % loss", "[balancer]") {
  auto setup = small_cluster(8, GENERATE(1u, 2u));
  setup.weights = {1, 2, 4};
  setup.loss = certain / 10;
  balanced_cluster simulation(setup);
  CHECK(simulation.run(1).busiest > 1.4);
  CHECK(simulation.seconds_until_balanced(200) <= 90);
}

TEST_CASE("the load is balanced during a partition, and max_width still holds after it heals",
          "[balancer]") {
  const std::uint32_t fan_out = GENERATE(1u, 4u);
  balanced_cluster simulation(small_cluster(fan_out));
  simulation.run(60);
  member_set left(1, 4), right(5, 8);
  left.add(9);
  right.add(10);
  simulation.net.faults.cut(simulation.net.world.now(), left, right);
  simulation.net.faults.cut(simulation.net.world.now(), right, left);
  simulation.run(120);
  CHECK(std::ranges::max(simulation.assignees(0)) <= 4);
  CHECK(simulation.run(10).busiest < 1.25);
  simulation.net.faults.heal(simulation.net.world.now());
  simulation.run(150);
  CHECK(simulation.ring_of(9).size() == 10);
  CHECK(greatest_fan_out(simulation) == fan_out);
  const auto end = simulation.run(10);
  CHECK(end.busiest < 1.2 * (fan_out == 1 ? end.bound : 1));
}

TEST_CASE("the members that share a tenant are in different zones", "[balancer]") {
  auto setup = small_cluster(3, GENERATE(1u, 2u, 3u));
  setup.members = 9;
  setup.zones = {"a", "a", "a", "b", "b", "b", "c", "c", "c"};
  balanced_cluster simulation(setup);
  simulation.run(120);
  std::set<member_id> zones;
  for (const member_id at : simulation.assignees(0))
    zones.insert((at - 1) / 3);
  CHECK(zones.size() == 3);
}

TEST_CASE("below the minimum load, no tenant moves and no tenant stays shared", "[balancer]") {
  auto setup = small_cluster(8);
  setup.rate = 10;
  balanced_cluster simulation(setup);
  CHECK(simulation.run(300).busiest > 1.8);
  CHECK(simulation.load_moved == 0);
  simulation.jump(simulation.tenants().size() - 1, 100);
  simulation.run(60);
  CHECK_FALSE(lifering_test::held(simulation.ring_of(1)).claims().empty());
  simulation.jump(simulation.tenants().size() - 1, 0);
  simulation.run(300);
  CHECK(greatest_fan_out(simulation) == 1);
}

TEST_CASE("paused balancers move no tenants until they resume", "[balancer]") {
  balanced_cluster simulation(small_cluster(8));
  simulation.run(100);
  for (member_id at = 1; at <= 8; ++at)
    simulation.machine(at).set_paused(true);
  simulation.run(2);
  const auto frozen = simulation.ring_of(1).fingerprint();
  simulation.jump(simulation.tenants().size() - 1, 2);
  CHECK(simulation.run(120).busiest > 1.5);
  CHECK(simulation.ring_of(1).fingerprint() == frozen);
  for (member_id at = 1; at <= 8; ++at)
    simulation.machine(at).set_paused(false);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
}

TEST_CASE("a pinned tenant stays on its member, and the member's other tenants move away",
          "[balancer]") {
  balanced_cluster simulation(small_cluster(8));
  simulation.set_claims(3, {.pins = {{simulation.tenants()[0].key, 0}}});
  simulation.run(120);
  const auto end = simulation.run(10);
  CHECK(simulation.assignees(0) == std::vector<member_id>{3});
  CHECK(end.bound > 1.3);
  CHECK(end.busiest < 1.05 * end.bound);
  for (member_id at = 1; at <= 8; ++at)
    CHECK(std::ranges::count(simulation.machine(at).claims().segments,
                             simulation.tenants()[0].segment) == 0);
}

TEST_CASE(
    "a member accepts no tenants from peers if it is draining or dedicated, or its balancer is "
    "paused",
    "[balancer]") {
  balanced_cluster simulation(small_cluster(8));
  simulation.net.set_phase(2, member_phase::draining);
  simulation.machine(3).set_paused(true);
  simulation.set_claims(4, {.dedicated = true});
  simulation.run(120);
  for (member_id at = 2; at <= 4; ++at)
    CHECK(simulation.machine(at).accepted_offers() == 0);
  CHECK(simulation.machine(5).accepted_offers() + simulation.machine(6).accepted_offers() > 0);
}

TEST_CASE(
    "with may_shed, a member that is overloaded for two minutes sheds its small tenants until the "
    "load drops",
    "[balancer]") {
  auto setup = small_cluster(1);
  setup.tenants = 4000;
  setup.skew = 0;
  const bool may_shed = setup.options->may_shed = GENERATE(false, true);
  balanced_cluster simulation(setup);
  simulation.jump(0, 2);
  simulation.run(110);
  const member_id assignee = simulation.assignees(0)[0];
  CHECK_FALSE(simulation.machine(assignee).claims().claims_only);
  simulation.run(50);
  CHECK(simulation.machine(assignee).claims().claims_only == may_shed);
  simulation.jump(0, 0);
  simulation.run(60);
  CHECK_FALSE(simulation.machine(assignee).claims().claims_only);
  CHECK(simulation.machine(assignee).load() > 0.9 * setup.rate);
}

TEST_CASE(
    "if several members are overloaded, only the one with the largest tenant sheds its small "
    "tenants",
    "[balancer]") {
  auto setup = small_cluster(1, GENERATE(1u, 2u));
  setup.tenants = 4000;
  setup.skew = 0;
  balanced_cluster simulation(setup);
  const auto run_with_one_evacuating = [&](int seconds) {
    for (int second = 0; second < seconds; second += 5) {
      simulation.run(5);
      int evacuating = 0;
      for (member_id at = 1; at <= setup.members; ++at)
        evacuating += simulation.machine(at).claims().claims_only ? 1 : 0;
      REQUIRE(evacuating <= 1);
    }
  };
  simulation.jump(0, 2);
  simulation.jump(1, 1.2);
  run_with_one_evacuating(240);
  CHECK(simulation.machine(simulation.assignees(0)[0]).claims().claims_only);
  simulation.jump(2, 4);
  run_with_one_evacuating(300);
  CHECK(simulation.machine(simulation.assignees(2)[0]).claims().claims_only);
}

TEST_CASE("a member does not shed its small tenants while a peer is busier", "[balancer]") {
  auto setup = small_cluster(1);
  setup.tenants = 4000;
  setup.skew = 0;
  balanced_cluster simulation(setup);
  simulation.jump(1, 1.2);
  simulation.run(30);
  simulation.jump(0, 2);
  for (int second = 0; second < 200; second += 5) {
    simulation.run(5);
    REQUIRE_FALSE(simulation.machine(simulation.assignees(1)[0]).claims().claims_only);
  }
}

TEST_CASE("an hour after repeated bursts, a member sheds its small tenants sooner again",
          "[balancer]") {
  auto setup = small_cluster(1);
  setup.members = 5;
  setup.tenants = 2500;
  setup.skew = 0;
  balanced_cluster simulation(setup);
  const auto is_shedding = [&] {
    return simulation.machine(simulation.assignees(0)[0]).claims().claims_only;
  };
  // Each burst doubles the wait, which is eight minutes in the end.
  for (const int seconds : {170, 290}) {
    simulation.jump(0, 2);
    simulation.run(seconds);
    REQUIRE(is_shedding());
    simulation.jump(0, 0);
    simulation.run(60);
  }
  simulation.run(3700);
  simulation.jump(0, 2);
  simulation.run(300);
  CHECK(is_shedding());
}

TEST_CASE("a faulty member that counts a quarter of its load does not attract tenants",
          "[balancer]") {
  auto setup = small_cluster(1);
  setup.members = 5;
  setup.skew = 0.6;
  balanced_cluster simulation(setup);
  simulation.run(60);
  simulation.set_cost(1, 0.25);
  CHECK(simulation.run(400).busiest < 1.4);
}

TEST_CASE("the load settles even if caches take almost seven minutes to warm", "[balancer]") {
  auto setup = small_cluster(1);
  setup.members = 5;
  setup.skew = 0.9;
  setup.cold_seconds = 400;
  balanced_cluster simulation(setup);
  simulation.run(1200);
  CHECK(simulation.run(1200).busiest < 2);
}

TEST_CASE(
    "in every fault case, the busiest member's load is at most 1.15 times that without a balancer",
    "[balancer]") {
  const fault_case kind = GENERATE(from_range(fault_cases().begin(), fault_cases().end()));
  const double ring = run_fault_case(kind, 5, 1, std::nullopt).p95;
  for (const std::uint32_t fan_out : {1u, 5u}) {
    CAPTURE(kind.name, fan_out);
    CHECK(run_fault_case(kind, 5, 1, balancer_options{.max_width = fan_out}).p95 <= 1.15 * ring);
  }
}

TEST_CASE("in a rollout with warm-up, the busiest member stays below three times the mean load",
          "[balancer]") {
  const auto all = fault_cases();
  const fault_case& rollout =
      *std::ranges::find(all, std::string_view("rollout"), &fault_case::name);
  // The weights alone give it 2.5 times the mean in the worst second, so single runs come close.
  double sum = 0;
  for (const std::uint64_t seed : {1u, 2u, 3u, 4u})
    sum += run_fault_case(rollout, 8, seed, balancer_options{.max_width = 8}).worst;
  CHECK(sum / 4 < 2.9);
}

TEST_CASE("tenants stop moving even if each move temporarily makes a tenant ten times as expensive",
          "[balancer]") {
  auto setup = small_cluster(GENERATE(1u, 8u));
  setup.cold_seconds = GENERATE(20, 120);
  CAPTURE(setup.options->max_width, setup.cold_seconds);
  balanced_cluster simulation(setup);
  const double ring = simulation.run(1).busiest;
  simulation.run(1200);
  const double before = simulation.load_moved;
  CHECK(simulation.run(300).busiest < ring);
  CHECK(simulation.load_moved - before < 0.005);
}

TEST_CASE("a cluster-wide pause survives a rolling restart, and any member can end it",
          "[balancer]") {
  balanced_cluster simulation(small_cluster(8));
  simulation.machine(1).set_cluster_paused(true);
  simulation.run(10);
  for (member_id at = 1; at <= 8; ++at) {
    simulation.restart(at, 1);
    simulation.run(15);
  }
  CHECK(simulation.run(60).busiest > 1.8);
  CHECK(lifering_test::held(simulation.ring_of(1)).claims().empty());
  simulation.machine(5).set_cluster_paused(false);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
}

TEST_CASE("two large tenants on the same member are moved to different members", "[balancer]") {
  auto setup = small_cluster(1, GENERATE(1u, 2u));
  setup.skew = 0.3;
  balanced_cluster simulation(setup);
  simulation.run(30);
  std::size_t neighbour = 1;
  while (simulation.assignees(neighbour) != simulation.assignees(0))
    ++neighbour;
  simulation.jump(0, 1.1);
  simulation.jump(neighbour, 0.9);
  CHECK(simulation.seconds_until_balanced(100) <= 60);
  CHECK(simulation.assignees(neighbour) != simulation.assignees(0));
}

TEST_CASE("a small cluster with large tenants rebalances after a crash, and then stays stable",
          "[balancer]") {
  balancing_setup setup{
      .members = 5, .skew = 1.2, .seed = GENERATE(range(1u, 7u)), .segment_bits = 14};
  CAPTURE(setup.seed);
  balanced_cluster simulation(setup);
  simulation.jump(simulation.tenants().size() - 1, 1);
  simulation.run(120);
  simulation.net.stop(simulation.assignees(0)[0], presence::port_closed);
  CHECK(simulation.seconds_until_balanced(240) <= 60);
  const double before = simulation.load_moved;
  simulation.run(300);
  CHECK(simulation.load_moved - before <
        0.05);  // A member at the edge of the tolerance may act once.
}

TEST_CASE("if a hot tenant can be shared among all members, no member sheds its small tenants",
          "[balancer]") {
  auto setup = small_cluster(8, GENERATE(range(1u, 7u)));
  setup.skew = 1.5;
  setup.drifts = true;
  CAPTURE(setup.seed);
  balanced_cluster simulation(setup);
  for (int round = 0; round < 100; ++round) {
    simulation.run(5);
    for (member_id at = 1; at <= setup.members; ++at)
      REQUIRE_FALSE(simulation.machine(at).claims().claims_only);
  }
}

TEST_CASE("a large tenant is not shared with a member whose weight is too low for its share",
          "[balancer]") {
  auto setup = small_cluster(8, GENERATE(range(1u, 7u)));
  setup.members = 5;
  setup.tenants = 200;
  setup.weights = {2, 2, 4, 8, 1};
  CAPTURE(setup.seed);
  balanced_cluster simulation(setup);
  simulation.run(100);
  simulation.jump(simulation.tenants().size() - 1, 3.3);
  CHECK(simulation.seconds_until_balanced(200) <= 60);
  CHECK(std::ranges::count(simulation.assignees(simulation.tenants().size() - 1), 5U) == 0);
}

TEST_CASE("the load stays balanced during and after a temporary drop in all traffic",
          "[balancer]") {
  const double factor = GENERATE(0.0001, 0.25);
  const int seconds = GENERATE(12, 120);
  CAPTURE(factor, seconds);
  balanced_cluster simulation(small_cluster(8));
  simulation.run(120);
  simulation.scale(factor);
  CHECK(simulation.run(seconds).busiest < 1.15);
  simulation.scale(1 / factor);
  for (int second = 0; second < 60; second += 10)
    CHECK(simulation.run(10).busiest < 1.2);
}
