// lifering::balancer on real members, with its thread, on an in-memory network.
#include <algorithm>
#include <atomic>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <limits>
#include <optional>
#include <thread>

#include "balancer/machine.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/inspection/held.hpp"
#include "support/members/log_recorder.hpp"
#include "support/members/members.hpp"

namespace balancer_test {

using namespace lifering;
using namespace std::chrono_literals;
using lifering_test::thrown_by;

options with_few_segments(options given) {
  given.placement.segment_bits = 10;
  return given;
}

std::optional<double> value_of(cluster& member, const std::string& name,
                               const std::string& label = "") {
  for (const metric& each : member_diagnostics(member).component_metrics()) {
    if (each.name == name && (label.empty() || each.labels[0].second == label)) return each.value;
  }
  return std::nullopt;
}

struct two_members {
  two_members() {
    a.serve();
    b.serve();
    REQUIRE(testing::eventually([&] { return a.ring().size() + b.ring().size() == 4; }, 120s));
  }
  options options_of(const std::string& name) {
    options given = with_few_segments(network.options(name));
    given.protocol.tolerated_outage = 1min;  // A stalled member stays, and responds late.
    given.level = log_level::warning;
    given.log = log.sink();
    return given;
  }
  /// Sends an operator's command from b, and returns the response.
  std::string send_command(const char* command, const char* receiver) {
    auto replies = messenger(b).query({"lifering.balancer.operator", command, {receiver}}, 120s);
    return replies->responses.emplace(receiver, "no response").first->second;
  }

  lifering_test::log_recorder log;
  testing::network network;
  cluster a{options_of("a")}, b{options_of("b")};
};

TEST_CASE_METHOD(two_members,
                 "a hot tenant is spread over two members after resume(), and destroying the "
                 "balancers removes the claims",
                 "[balancer]") {
  const balancer_options settings{.max_width = 2, .interval = 50ms};
  std::optional<balancer> balancer_a(std::in_place, a, settings),
      balancer_b(std::in_place, b, settings);
  balancer_a->pause();

  const auto serve_until = [&](auto condition) {
    return testing::eventually(
        [&] {
          for (std::uint64_t i = 0; i < 2; ++i) {
            const auto ring = a.ring();
            (ring.route("acme", i)->name == "a" ? balancer_a : balancer_b)
                ->count("acme", 1'000'000);
          }
          return condition();
        },
        120s);
  };
  const std::string owner_name = lifering_test::held(a.ring().with({"b"})).owner("acme")->name;
  cluster& owner = owner_name == "a" ? a : b;
  cluster& other = owner_name == "a" ? b : a;
  CHECK(serve_until([&] { return value_of(owner, "balancer_tenant_load", "acme") > 0.0; }));
  CHECK(serve_until([&] { return value_of(other, "balancer_load", owner_name) > 0.0; }));
  CHECK(value_of(a, "balancer_paused") == 1.0);
  CHECK(value_of(a, "balancer_offers_taken") == 0.0);

  balancer_a->resume();
  CHECK(serve_until([&] {
    const auto ring = b.ring();
    return ring.route("acme", 0) != ring.route("acme", 1);
  }));
  balancer_a.reset();
  balancer_b.reset();
  CHECK_FALSE(value_of(a, "balancer_paused"));
  CHECK(testing::eventually([&] { return lifering_test::held(a.ring()).claims().empty(); }, 120s));
}

TEST_CASE(
    "a balancer responds to a query with its load per second, and whether it is warming up or "
    "paused",
    "[balancer]") {
  testing::network network;
  options given = with_few_segments(network.options("a"));
  const bool warms_up = GENERATE(false, true);
  if (warms_up) given.warm_up = 24h;
  cluster member(given);
  balancer load_balancer(lifering_test::start_serving(member), {.interval = 20ms});
  const auto replies_with = [&](auto is_expected) {
    return testing::eventually([&] {
      load_balancer.count("acme", 1000);  // eventually() repeats this every few milliseconds.
      const auto replies =
          messenger(member).query({std::string(balancer_detail::topic)}).value_or({});
      return !replies.responses.empty() &&
             is_expected(balancer_detail::decode_reply(replies.responses.at("a")).value());
    });
  };
  CHECK(replies_with([&](const auto& reply) {
    return reply.is_representative && reply.accepts_offers && reply.is_warming_up == warms_up;
  }));
  CHECK(replies_with([](const auto& reply) { return reply.load > 2e4 && reply.load < 2e6; }));
  CHECK(replies_with([&](const auto&) { return value_of(member, "balancer_load", "a") > 0.0; }));
  load_balancer.pause();
  CHECK(replies_with([](const auto& reply) { return !reply.accepts_offers; }));
}

TEST_CASE_METHOD(two_members,
                 "an operator's pause survives the application's resume(), and applies to "
                 "balancers that start later",
                 "[balancer]") {
  balancer balancer_a(a, {.interval = 10ms});
  balancer_a.pause();
  CHECK(send_command("status", "a") == "is paused by the application");
  const auto streams = [](const std::vector<metric>& metrics) {
    return std::ranges::find(metrics, "streams_opened", &metric::name)->value;
  };
  const double before = streams(monitor(b).stats());
  send_command("pause", "a");  // It changes the member, so it must go over a stream.
  CHECK(testing::eventually([&] { return streams(monitor(b).stats()) > before; }));
  CHECK(testing::eventually([&] { return log.contains("Control request from the member \"b\""); }));
  balancer_a.resume();
  CHECK(send_command("status", "a") ==
        "is paused by an operator; run 'lifering balancer resume' to resume it");
  const balancer balancer_b(b, {.interval = 10ms});
  CHECK(testing::eventually([&] { return value_of(b, "balancer_paused") == 1.0; }, 120s));
  CHECK(send_command("resume", "b").empty());
  CHECK(testing::eventually([&] { return value_of(a, "balancer_paused") == 0.0; }, 120s));
  CHECK(send_command("nonsense", "a") == "no response");
}

TEST_CASE_METHOD(
    two_members,
    "if a balancer takes over a segment whose load never arrives, it backs off and logs the reason",
    "[balancer][long]") {
  const balancer balancer_a(a, {.interval = 100ms}), balancer_b(b, {.interval = 100ms});
  std::uint32_t segment = 0;
  while (lifering_test::held(a.ring()).owner_at(segment << 22)->name != "b")
    ++segment;
  const std::string offer = encode(balancer_detail::offer_message{segment, 1, 2, 1000});
  const auto offer_until = [&](auto condition) {
    const question req{std::string(balancer_detail::topic), offer, {"a"}};
    return testing::eventually([&] { return messenger(b).query(req) && condition(); }, 120s);
  };
  CHECK(offer_until([&] { return value_of(a, "balancer_claims") == 1.0; }));
  CHECK(value_of(a, "balancer_offers_taken") > 0.0);
  CHECK(offer_until([&] { return value_of(a, "balancer_barred") == 1.0; }));
  CHECK(offer_until(
      [&] { return log.contains("The balancer will not accept new tenants for 1 s, because"); }));
  CHECK(offer_until([&] { return send_command("status", "a").starts_with("accepts only small"); }));
  CHECK(value_of(a, "balancer_usual_load") == 50.0);
  CHECK(value_of(a, "balancer_move_cost") == 1.0);
  CHECK(value_of(a, "balancer_shedding") == 0.0);
}

TEST_CASE("a new member's balancer learns of an operator's pause before its first round",
          "[balancer]") {
  testing::network network;
  cluster old(with_few_segments(network.options("old")));
  const balancer old_balancer(lifering_test::start_serving(old), {.interval = 10min});
  messenger(old).query({"lifering.balancer.operator", "pause", {"old"}}, 120s).or_throw();
  cluster next(with_few_segments(network.options("new")));
  const balancer new_balancer(next, {.interval = 10min});
  next.serve();
  CHECK(testing::eventually([&] { return value_of(next, "balancer_paused") == 1.0; }, 120s));
}

TEST_CASE("the metrics show the ten hottest tenants, even if the member is stopped or not started",
          "[balancer]") {
  testing::network network;
  cluster member(with_few_segments(network.options("a")));
  balancer load_balancer(member, {.interval = 10ms});
  if (GENERATE(false, true)) {
    member.serve();
    member.stop();
  }
  CHECK(testing::eventually([&] {
    for (std::uint32_t letter = 'a'; letter <= 'k'; ++letter)
      load_balancer.count(std::string(101, static_cast<char>(letter)), letter);
    std::string shown;
    for (const metric& each : member_diagnostics(member).component_metrics()) {
      if (each.name == "balancer_tenant_load" && each.labels[0].second.size() == 100)
        shown += each.labels[0].second[0];
    }
    return shown.size() == 10 && shown.find('a') == std::string::npos;
  }));
}

TEST_CASE("a balancer rejects invalid options, and placements other than slots", "[balancer]") {
  CHECK_FALSE(balancer_options{.tolerance = 0.02, .min_load = 0.001}.validate());
  CHECK(balancer_options{.tolerance = 2}.validate()->text ==
        "tolerance is 2, but must be between 0.02 and 1");
  testing::network network;
  cluster member(network.options("a"));
  for (const balancer_options& wrong :
       std::vector<balancer_options>{{.max_width = 0},
                                     {.tolerance = std::numeric_limits<double>::quiet_NaN()},
                                     {.min_load = 0.0009},
                                     {.interval = 9ms},
                                     {.interval = 10min + 1ms}}) {
    CHECK(thrown_by([&] { return balancer(member, wrong); }) == errc::invalid_option);
  }
  auto classic = network.options("b");
  classic.placement = placement_options::classic();
  cluster other(classic);
  CHECK_THROWS_WITH(balancer(other),
                    "the balancer requires the slots placement, but the cluster uses classic");
}

#if defined(LIFERING_OWNERSHIP)
struct slow_store final : lease_store {
  using text = const std::string&;
  using timeout = std::chrono::milliseconds;
  using records = result<std::vector<lease_record>>;

  records list(text group, timeout limit) override { return inner.list(group, limit); }
  records get(text group, const std::vector<std::string>& keys, timeout limit) override {
    return inner.get(group, keys, limit);
  }
  result<std::optional<std::string>> write(text group, const lease_record& record,
                                           timeout limit) override {
    std::this_thread::sleep_for(write_time.load());
    return inner.write(group, record, limit);
  }
  result<bool> erase(text group, text key, text version, timeout limit) override {
    return inner.erase(group, key, version, limit);
  }

  testing::memory_lease_store inner;
  std::atomic<timeout> write_time{};
};

TEST_CASE_METHOD(two_members, "the balancer is paused while the lease store is slow",
                 "[balancer][long]") {
  const auto store = std::make_shared<slow_store>();
  const ownership keys(a, store, {}, {.lease = 600ms});
  const balancer loads(a, {.interval = 50ms});
  store->write_time = 200ms;
  CHECK(testing::eventually([&] { return value_of(a, "balancer_paused") == 1.0; }, 120s));
  CHECK(send_command("status", "a") == "is paused because the lease store is slow");
  store->write_time = 0ms;
  CHECK(testing::eventually([&] { return send_command("status", "a").empty(); }, 120s));
}

TEST_CASE_METHOD(two_members, "with ownership, a key that the balancer moves gets a new holder",
                 "[balancer][long]") {
  const auto store = std::make_shared<testing::memory_lease_store>();
  const balancer_options settings{.interval = 200ms};
  balancer balancer_a(a, settings), balancer_b(b, settings);
  ownership keys_of_a(a, store, {}), keys_of_b(b, store, {});
  REQUIRE(testing::eventually([&] { return a.ring("ownership").size() == 2; }, 120s));
  std::vector<std::string> tenants;  // Without claims, all of them belong to a.
  for (int i = 0; tenants.size() < 6; ++i) {
    if (a.ring("ownership").owns("a", std::to_string(i))) tenants.push_back(std::to_string(i));
  }
  CHECK(testing::eventually(
      [&] {
        int moved = 0;
        for (const std::string& tenant : tenants) {
          if (const auto entered = keys_of_a.enter(tenant); entered && entered->guard)
            balancer_a.count(tenant, 1000);
          if (const auto entered = keys_of_b.enter(tenant); !entered || !entered->guard) continue;
          balancer_b.count(tenant, 1000);
          ++moved;
        }
        return moved >= 2 && keys_of_a.status().released > 0 && !b.self().claims.segments.empty();
      },
      120s));
}

TEST_CASE_METHOD(two_members, "a member that may not hold keys accepts no tenants",
                 "[balancer][long]") {
  const balancer loads(b, {.interval = 50ms});
  const auto takes_part = [&](bool expected) {
    const question req{std::string(balancer_detail::topic), "", {"b"}};
    const query_result replies = messenger(a).query(req, 120s).or_throw();
    const auto reply = balancer_detail::decode_reply(replies.responses.at("b")).value();
    return reply.accepts_offers == expected && reply.is_representative == expected;
  };
  CHECK(testing::eventually([&] { return takes_part(true); }, 120s));
  const auto store = std::make_shared<testing::memory_lease_store>();
  store->stop();
  const ownership keys(b, store, {}, {.lease = 2s});
  CHECK(testing::eventually([&] { return takes_part(false); }, 120s));
  store->start();
  CHECK(testing::eventually([&] { return takes_part(true); }, 120s));
}
#endif

}  // namespace balancer_test
