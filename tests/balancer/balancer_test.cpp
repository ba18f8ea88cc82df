// lifering::balancer on real members, with its thread, on a network in memory.
#include <algorithm>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <lifering/ownership.hpp>
#include <lifering/testing.hpp>
#include <limits>
#include <optional>
#include <system_error>

#include "balancer/machine.hpp"
#include "support/catch.hpp"

namespace balancer_test {

using namespace lifering;
using namespace std::chrono_literals;

options with_few_segments(options given) {
  given.placement.segments = 10;
  return given;
}

std::optional<double> value_of(cluster& member, const std::string& name,
                               const std::string& label = "") {
  for (const metric& each : extension(member).service_metrics()) {
    if (each.name == name && (label.empty() || each.labels[0].second == label)) return each.value;
  }
  return std::nullopt;
}

TEST_CASE("a hot tenant is named, shared after a pause, and given back at the end", "[balancer]") {
  testing::network network;
  cluster a(with_few_segments(network.options("a"))), b(with_few_segments(network.options("b")));
  const balancer_options settings{.max_width = 2, .interval = 50ms};
  std::optional<balancer> of_a(std::in_place, a, settings), of_b(std::in_place, b, settings);
  of_a->pause();
  a.start();
  b.start();
  REQUIRE(testing::eventually([&] { return a.ring().size() == 2 && b.ring().size() == 2; }, 120s));

  const auto serve_until = [&](auto condition) {
    return testing::eventually(
        [&] {
          for (std::uint64_t i = 0; i < 2; ++i) {
            const auto ring = a.ring();
            (ring.route("acme", i)->name == "a" ? of_a : of_b)->count("acme", 1'000'000);
          }
          return condition();
        },
        120s);
  };
  const std::string home_name = a.ring().with({"b"}).owner("acme")->name;
  cluster& home = home_name == "a" ? a : b;
  cluster& other = home_name == "a" ? b : a;
  CHECK(serve_until([&] { return value_of(home, "balancer_tenant_load", "acme") > 0.0; }));
  CHECK(serve_until([&] { return value_of(other, "balancer_load", home_name) > 0.0; }));
  CHECK(value_of(a, "balancer_paused") == 1.0);
  CHECK(value_of(a, "balancer_offers_taken") == 0.0);

  of_a->resume();
  CHECK(serve_until([&] {
    const auto ring = b.ring();
    return ring.route("acme", 0) != ring.route("acme", 1);
  }));
  of_a.reset();
  of_b.reset();
  CHECK_FALSE(value_of(a, "balancer_paused"));
  CHECK(testing::eventually([&] { return a.ring().claims().empty(); }, 120s));
}

TEST_CASE("peers are told of the load per second, of a slow start and of a pause", "[balancer]") {
  testing::network network;
  options given = with_few_segments(network.options("a"));
  const bool warms_up = GENERATE(false, true);
  if (warms_up) given.warm_up = 24h;
  cluster member(given);
  balancer own(member.start(), {.interval = 20ms});
  const auto tells = [&](auto is_expected) {
    return testing::eventually([&] {
      own.count("acme", 1000);  // Every few milliseconds.
      const auto replies = messenger(member).query({std::string(balancer_detail::topic)}).value;
      return !replies.answers.empty() &&
             is_expected(balancer_detail::decode_reply(replies.answers.at("a")).value());
    });
  };
  CHECK(tells([&](const auto& reply) {
    return reply.is_typical && reply.takes_offers && reply.is_warming_up == warms_up;
  }));
  CHECK(tells([](const auto& reply) { return reply.load > 2e4 && reply.load < 2e6; }));
  own.pause();
  CHECK(tells([](const auto& reply) { return !reply.takes_offers; }));
}

TEST_CASE("the operator's pause reaches a balancer that starts later", "[balancer]") {
  testing::network network;
  cluster a(with_few_segments(network.options("a"))), b(with_few_segments(network.options("b")));
  const balancer of_a(a, {.interval = 10ms});
  a.start();
  b.start();
  REQUIRE(testing::eventually([&] { return a.ring().size() == 2 && b.ring().size() == 2; }, 120s));
  const auto order = [&](const char* what, const char* whom) {
    return messenger(b).query({"lifering.balancer.operator", what, {whom}}, 120s).or_throw();
  };
  CHECK(order("pause", "a").answers.at("a") == "is paused until lifering balancer resume");
  const balancer of_b(b, {.interval = 10ms});
  CHECK(testing::eventually([&] { return value_of(b, "balancer_paused") == 1.0; }, 120s));
  CHECK(order("resume", "b").answers.at("b").empty());
  CHECK(testing::eventually([&] { return value_of(a, "balancer_paused") == 0.0; }, 120s));
  CHECK(order("nonsense", "a").answers.empty());
}

TEST_CASE("a new member learns of a pause before its first round, as a fast rollout needs",
          "[balancer]") {
  struct instance {
    instance(testing::network& network, const std::string& name)
        : member(with_few_segments(network.options(name))), load(member, {.interval = 10min}) {
      member.start();
    }
    cluster member;
    balancer load;
  };
  testing::network network;
  instance old(network, "old");
  messenger(old.member).query({"lifering.balancer.operator", "pause", {"old"}}, 120s).or_throw();
  instance next(network, "new");
  CHECK(testing::eventually([&] { return value_of(next.member, "balancer_paused") == 1.0; }, 120s));
}

TEST_CASE("a balancer may outlast its member's stop, or see no start", "[balancer]") {
  testing::network network;
  cluster member(with_few_segments(network.options("a")));
  balancer own(member, {.interval = 10ms});
  if (GENERATE(false, true)) {
    member.start();
    member.stop();
  }
  CHECK(testing::eventually(
      [&] {
        own.count("acme");
        return value_of(member, "balancer_tenant_load", "acme").has_value();
      },
      120s));
}

TEST_CASE("a balancer refuses invalid options and other placements", "[balancer]") {
  CHECK_FALSE(balancer_options{}.validate());
  CHECK(balancer_options{.tolerance = 2}.validate()->text ==
        "tolerance is 2; it must be 0.02 to 1");
  testing::network network;
  cluster member(network.options("a"));
  for (const balancer_options& wrong :
       std::vector<balancer_options>{{.max_width = 0},
                                     {.tolerance = std::numeric_limits<double>::quiet_NaN()},
                                     {.least_load = 0},
                                     {.interval = 0ms}}) {
    CHECK_THROWS_AS(balancer(member, wrong), std::system_error);
  }
  auto classic = network.options("b");
  classic.placement = placement_options::classic();
  cluster other(classic);
  CHECK_THROWS_WITH(balancer(other),
                    "a balancer needs the placement slots, but the cluster has classic");
}

#if defined(LIFERING_OWNERSHIP)
TEST_CASE("with ownership, the balancer moves held tenants and shares none", "[balancer][long]") {
  testing::network network;
  const auto store = std::make_shared<testing::memory_lease_store>();
  struct instance {
    instance(const options& given, const std::shared_ptr<lease_store>& store)
        : member(given),
          loads(member, {.max_width = 2, .interval = 200ms}),
          keys((member.start(), member), store, {.pause = [](const tenure&) {}}) {}
    cluster member;
    balancer loads;
    ownership keys;
  };
  instance a(network.options("a"), store), b(network.options("b"), store);
  REQUIRE(testing::eventually([&] { return a.member.ring("ownership").size() == 2; }, 120s));
  std::vector<std::string> tenants;  // The hash gives all of them to a.
  for (int i = 0; tenants.size() < 6; ++i) {
    if (a.member.ring("ownership").owns("a", std::to_string(i)))
      tenants.push_back(std::to_string(i));
  }
  CHECK(testing::eventually(
      [&] {
        int moved = 0;
        for (const std::string& tenant : tenants) {
          if (a.keys.enter(tenant).value.guard) a.loads.count(tenant, 1000);
          if (!b.keys.enter(tenant).value.guard) continue;
          b.loads.count(tenant, 1000);
          ++moved;
        }
        return moved >= 2 && a.keys.status().released > 0 &&
               !b.member.self().claims_on("ownership").segments.empty();
      },
      120s));
  CHECK(b.member.self().claims_on().segments.empty());
}
#endif

}  // namespace balancer_test
