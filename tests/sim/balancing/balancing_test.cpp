// The balancer's machine on the real protocol, in virtual time.
#include <algorithm>
#include <set>

#include "sim/balancing/balanced_cluster.hpp"
#include "sim/balancing/hardships.hpp"
#include "support/catch.hpp"

using namespace lifering;
using namespace lifering::sim;

namespace {

balancing_setup small_cluster(std::uint32_t max_width, std::uint64_t seed = 1) {
  return {.members = 8,
          .tenants = 1000,
          .skew = 1.1,
          .seed = seed,
          .segments = 14,
          .options = balancer_options{.max_width = max_width}};
}

std::size_t greatest_width(const balanced_cluster& all) {
  std::size_t width = 0;
  for (std::size_t tenant = 0; tenant < all.tenants().size(); ++tenant)
    width = std::max(width, all.holders(tenant).size());
  return width;
}

}  // namespace

TEST_CASE("balance comes within a minute of a start, a jump, a crash and a return", "[balancer]") {
  const std::uint32_t width = GENERATE(1u, 8u);
  auto setup = small_cluster(width, GENERATE(1u, 2u));
  CAPTURE(width, setup.seed);
  balanced_cluster all(setup);
  CHECK(all.run(1).busiest > 1.8);
  CHECK(all.seconds_until_balanced(100) <= 60);
  all.jump(all.tenants().size() - 1, 1);
  CHECK(all.seconds_until_balanced(100) <= 60);
  const node_id crashed = all.holders(0)[0];
  all.net.stop(crashed, presence::silent);
  CHECK(all.seconds_until_balanced(100) <= 60);
  all.net.start(crashed);
  CHECK(all.seconds_until_balanced(100) <= 60);
  CHECK(all.net.broken.count() == 0);
}

TEST_CASE("balance also comes with the profile wan and round trips of up to a second",
          "[balancer]") {
  auto setup = small_cluster(8);
  setup.spans_continents = true;
  balanced_cluster all(setup);
  CHECK(all.run(1).busiest > 1.8);
  CHECK(all.seconds_until_balanced(300) <= 180);
}

TEST_CASE("nothing moves at constant rates once the load is even", "[balancer]") {
  balanced_cluster all(small_cluster(GENERATE(1u, 8u)));
  all.run(300);
  const double before = all.load_moved;
  all.run(900);
  CHECK(before > 0.05);
  CHECK(all.load_moved - before < 0.0025);
}

TEST_CASE("a shared tenant that goes quiet leaves no claim and no imagined load", "[balancer]") {
  auto setup = small_cluster(8, GENERATE(range(1u, 6u)));
  setup.members = GENERATE(5u, 8u);
  balanced_cluster all(setup);
  const std::size_t tenant = all.tenants().size() - 1;
  all.jump(tenant, 2);
  all.run(100);
  CHECK(all.holders(tenant).size() > 3);
  all.jump(tenant, 0);
  all.run(100);
  CHECK(all.holders(tenant).size() > 3);  // Another burst may follow.
  all.run(100);
  CHECK(all.ring_of(1).claim_of(all.tenants()[tenant].segment) == nullptr);
  double believed = 0;
  for (node_id at = 1; at <= setup.members; ++at)
    believed += all.machine(at).load();
  CHECK(believed < 1.05 * setup.rate * setup.members);
}

TEST_CASE("members carry load in proportion to their weights, also at 10 % loss", "[balancer]") {
  auto setup = small_cluster(8, GENERATE(1u, 2u));
  setup.weights = {1, 2, 4};
  setup.loss = certain / 10;
  balanced_cluster all(setup);
  CHECK(all.run(1).busiest > 1.4);
  CHECK(all.seconds_until_balanced(200) <= 90);
}

TEST_CASE("both parts of a partition balance, and the greatest width holds after it",
          "[balancer]") {
  const std::uint32_t width = GENERATE(1u, 4u);
  balanced_cluster all(small_cluster(width));
  all.run(60);
  node_set left(1, 4), right(5, 8);
  left.add(9);
  right.add(10);
  all.net.faults.cut(all.net.world.now(), left, right);
  all.net.faults.cut(all.net.world.now(), right, left);
  all.run(120);
  CHECK(std::ranges::max(all.holders(0)) <= 4);
  CHECK(all.run(10).busiest < 1.25);
  all.net.faults.heal(all.net.world.now());
  all.run(150);
  CHECK(all.ring_of(9).size() == 10);
  CHECK(greatest_width(all) == width);
  const auto end = all.run(10);
  CHECK(end.busiest < 1.2 * (width == 1 ? end.bound : 1));
}

TEST_CASE("the members that share a tenant are in different zones", "[balancer]") {
  auto setup = small_cluster(3, GENERATE(1u, 2u, 3u));
  setup.members = 9;
  setup.zones = {"a", "b", "c"};
  balanced_cluster all(setup);
  all.run(120);
  std::set<node_id> zones;
  for (const node_id at : all.holders(0))
    zones.insert(at % 3);
  CHECK(zones.size() == 3);
}

TEST_CASE("nothing moves below the least load, and no tenant stays shared there", "[balancer]") {
  auto setup = small_cluster(8);
  setup.rate = 10;
  balanced_cluster all(setup);
  CHECK(all.run(300).busiest > 1.8);
  CHECK(all.load_moved == 0);
  all.jump(all.tenants().size() - 1, 100);
  all.run(60);
  CHECK_FALSE(all.ring_of(1).claims().empty());
  all.jump(all.tenants().size() - 1, 0);
  all.run(300);
  CHECK(greatest_width(all) == 1);
}

TEST_CASE("paused members move nothing until they resume", "[balancer]") {
  balanced_cluster all(small_cluster(8));
  all.run(100);
  for (node_id at = 1; at <= 8; ++at)
    all.machine(at).set_paused(true);
  all.run(2);
  const auto frozen = all.ring_of(1).fingerprint();
  all.jump(all.tenants().size() - 1, 2);
  CHECK(all.run(120).busiest > 1.5);
  CHECK(all.ring_of(1).fingerprint() == frozen);
  for (node_id at = 1; at <= 8; ++at)
    all.machine(at).set_paused(false);
  CHECK(all.seconds_until_balanced(100) <= 60);
}

TEST_CASE("a pinned tenant stays, and its neighbours move away from it", "[balancer]") {
  balanced_cluster all(small_cluster(8));
  all.set_claims(3, {.pins = {{all.tenants()[0].key, 0}}});
  all.run(120);
  const auto end = all.run(10);
  CHECK(all.holders(0) == std::vector<node_id>{3});
  CHECK(end.bound > 1.3);
  CHECK(end.busiest < 1.05 * end.bound);
  for (node_id at = 1; at <= 8; ++at)
    CHECK(std::ranges::count(all.machine(at).claims().segments, all.tenants()[0].segment) == 0);
}

TEST_CASE("members that drain, pause or are dedicated take nothing", "[balancer]") {
  balanced_cluster all(small_cluster(8));
  all.net.update(
      2, {.id = {}, .weight = {}, .phase = member_phase::draining, .metadata = {}, .service = {}});
  all.machine(3).set_paused(true);
  all.set_claims(4, {.dedicated = true});
  all.run(120);
  for (node_id at = 2; at <= 4; ++at)
    CHECK(all.machine(at).offers_taken() == 0);
  CHECK(all.machine(5).offers_taken() + all.machine(6).offers_taken() > 0);
}

TEST_CASE("a member sheds only after minutes, only if it may, and takes its tenants back",
          "[balancer]") {
  auto setup = small_cluster(1);
  setup.tenants = 4000;
  setup.skew = 0;
  const bool may_shed = setup.options->may_shed = GENERATE(false, true);
  balanced_cluster all(setup);
  all.jump(0, 2);
  all.run(110);
  const node_id holder = all.holders(0)[0];
  CHECK_FALSE(all.machine(holder).claims().claims_only);
  all.run(50);
  CHECK(all.machine(holder).claims().claims_only == may_shed);
  all.jump(0, 0);
  all.run(60);
  CHECK_FALSE(all.machine(holder).claims().claims_only);
  CHECK(all.machine(holder).load() > 0.9 * setup.rate);
}

TEST_CASE("only one member sheds, and it is the one with the largest tenant", "[balancer]") {
  auto setup = small_cluster(1, GENERATE(1u, 2u));
  setup.tenants = 4000;
  setup.skew = 0;
  balanced_cluster all(setup);
  const auto run_with_one_shedding = [&](int seconds) {
    for (int second = 0; second < seconds; second += 5) {
      all.run(5);
      int shedding = 0;
      for (node_id at = 1; at <= setup.members; ++at)
        shedding += all.machine(at).claims().claims_only ? 1 : 0;
      REQUIRE(shedding <= 1);
    }
  };
  all.jump(0, 2);
  all.jump(1, 1.2);
  run_with_one_shedding(240);
  CHECK(all.machine(all.holders(0)[0]).claims().claims_only);
  all.jump(2, 4);
  run_with_one_shedding(300);
  CHECK(all.machine(all.holders(2)[0]).claims().claims_only);
}

TEST_CASE("no hardship leaves the busiest member worse off than the ring alone", "[balancer]") {
  const hardship kind = GENERATE(from_range(hardships().begin(), hardships().end()));
  const double ring = endure(kind, 5, 1, std::nullopt).p95;
  for (const std::uint32_t width : {1u, 5u}) {
    CAPTURE(kind.name, width);
    CHECK(endure(kind, 5, 1, balancer_options{.max_width = width}).p95 <= 1.15 * ring);
  }
}

TEST_CASE("a rollout with a slow start leaves the last old member under three times the mean",
          "[balancer]") {
  const auto all = hardships();
  const hardship& rollout = *std::ranges::find(all, std::string_view("rollout"), &hardship::name);
  // The weights alone give it 2.5 times the mean in the worst second, so single runs come close.
  double sum = 0;
  for (const std::uint64_t seed : {1u, 2u, 3u, 4u})
    sum += endure(rollout, 8, seed, balancer_options{.max_width = 8}).worst;
  CHECK(sum / 4 < 2.9);
}

TEST_CASE("the moves end although each makes its tenant ten times as costly", "[balancer]") {
  auto setup = small_cluster(GENERATE(1u, 8u));
  setup.cold_seconds = GENERATE(20, 120);
  CAPTURE(setup.options->max_width, setup.cold_seconds);
  balanced_cluster all(setup);
  const double ring = all.run(1).busiest;
  all.run(1200);
  const double before = all.load_moved;
  CHECK(all.run(300).busiest < ring);
  CHECK(all.load_moved - before < 0.001);
}

TEST_CASE("a pause reaches members that restart, and so does the resumption", "[balancer]") {
  balanced_cluster all(small_cluster(8));
  all.machine(1).order_pause(true);
  all.run(10);
  for (node_id at = 1; at <= 8; ++at) {
    all.restart(at, 1);
    all.run(15);
  }
  CHECK(all.run(60).busiest > 1.8);
  CHECK(all.ring_of(1).claims().empty());
  all.machine(5).order_pause(false);
  CHECK(all.seconds_until_balanced(100) <= 60);
}

TEST_CASE("two large tenants of one member are parted", "[balancer]") {
  auto setup = small_cluster(1, GENERATE(1u, 2u));
  setup.skew = 0.3;
  balanced_cluster all(setup);
  all.run(30);
  std::size_t neighbour = 1;
  while (all.holders(neighbour) != all.holders(0))
    ++neighbour;
  all.jump(0, 1.1);
  all.jump(neighbour, 0.9);
  CHECK(all.seconds_until_balanced(100) <= 60);
  CHECK(all.holders(neighbour) != all.holders(0));
}

TEST_CASE("few members with large tenants come to rest after a crash", "[balancer]") {
  balancing_setup setup{.members = 5, .skew = 1.2, .seed = GENERATE(range(1u, 7u)), .segments = 14};
  CAPTURE(setup.seed);
  balanced_cluster all(setup);
  all.jump(all.tenants().size() - 1, 1);
  all.run(120);
  all.net.stop(all.holders(0)[0], presence::refusing);
  CHECK(all.seconds_until_balanced(240) <= 60);
  const double before = all.load_moved;
  all.run(300);
  CHECK(all.load_moved - before < 0.05);  // A member at the edge of the tolerance may act once.
}

TEST_CASE("a tenant that all members share makes none of them shed", "[balancer]") {
  auto setup = small_cluster(8, GENERATE(range(1u, 7u)));
  setup.skew = 1.5;
  setup.drifts = true;
  CAPTURE(setup.seed);
  balanced_cluster all(setup);
  for (int round = 0; round < 100; ++round) {
    all.run(5);
    for (node_id at = 1; at <= setup.members; ++at)
      REQUIRE_FALSE(all.machine(at).claims().claims_only);
  }
}

TEST_CASE("a tenant whose part is too large for light members ends on heavy ones", "[balancer]") {
  auto setup = small_cluster(8, GENERATE(range(1u, 7u)));
  setup.members = 5;
  setup.tenants = 200;
  setup.weights = {2, 2, 4, 8, 1};
  CAPTURE(setup.seed);
  balanced_cluster all(setup);
  all.run(100);
  all.jump(all.tenants().size() - 1, 3.3);
  CHECK(all.seconds_until_balanced(200) <= 60);
  CHECK(std::ranges::count(all.holders(all.tenants().size() - 1), 5U) == 0);
}

TEST_CASE("the balance outlasts a lull in all traffic", "[balancer]") {
  const double factor = GENERATE(0.0001, 0.25);
  const int seconds = GENERATE(12, 120);
  CAPTURE(factor, seconds);
  balanced_cluster all(small_cluster(8));
  all.run(120);
  all.scale(factor);
  CHECK(all.run(seconds).busiest < 1.15);
  all.scale(1 / factor);
  for (int second = 0; second < 60; second += 10)
    CHECK(all.run(10).busiest < 1.2);
}
