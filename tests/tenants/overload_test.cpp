// Throughput and latency during and after overloads, in the simulator.
#include <algorithm>
#include <cstdlib>

#include "simulator.hpp"
#include "support/catch.hpp"
#include "support/sanitized.hpp"

namespace lifering_test::tenancy {
namespace {

/// The requests of one or all clients.
struct outcomes {
  outcomes(std::vector<observation> history, std::optional<std::size_t> client = std::nullopt)
      : all(std::move(history)) {
    std::erase_if(all, [&](const observation& each) { return client && each.stream != *client; });
  }

  std::size_t count(std::error_code error) const {
    return static_cast<std::size_t>(std::ranges::count(all, error, &observation::error));
  }
  std::size_t failures() const { return all.size() - count({}); }
  std::size_t percent_of(std::error_code error) const { return 100 * count(error) / all.size(); }
  /// The successes per second that have ended in this period.
  std::uint64_t throughput(std::uint64_t from, std::uint64_t to) const {
    const auto successes = std::ranges::count_if(all, [&](const observation& each) {
      return !each.error && each.ended >= from && each.ended < to;
    });
    return static_cast<std::uint64_t>(successes) * 1000 / (to - from);
  }
  /// A percentile of the latency of the requests with that result.
  std::uint64_t latency(std::error_code error, std::size_t percent) const {
    std::vector<std::uint64_t> times;
    for (const observation& each : all) {
      if (each.error == error) times.push_back(each.ended - each.began);
    }
    std::ranges::sort(times);
    return times.empty() ? 0 : times[(times.size() - 1) * percent / 100];
  }

  std::vector<observation> all;
};

/// A member with one bottleneck.
struct limit {
  const char* name;
  capacities resources;
  std::uint64_t per_second;  ///< Its capacity.
  std::uint64_t tenants = 100'000;
};

const limit slow_saves{"the store", {.save_time = 20}, 200};
const limit slow_cpu{"the CPU", {.function_time = 20}, 50};
const limit slow_tenant{"one tenant", {.function_time = 20, .functions_block = true}, 50, 1};
const limit few_threads{
    "the workers", {.max_threads = 8, .function_time = 100, .functions_block = true}, 80};

/// Returns the requests of an overload that lasts for two timeouts or 10 s, after a light load.
outcomes overload(const limit& member, std::uint64_t factor, std::uint64_t timeout,
                  rule broken = rule::none) {
  const std::uint64_t rate = member.per_second,
                      ends = 5000 + std::max<std::uint64_t>(2 * timeout, 10'000);
  return {simulator({1, broken})
              .run_load(member.resources, {{rate / 5, 0, 5000, timeout, member.tenants},
                                           {factor * rate, 5000, ends, timeout, member.tenants}}),
          1};
}

TEST_CASE("an overloaded member serves at its capacity, and rejects the excess immediately",
          "[long]") {
  if (is_sanitized) return;
  for (const limit& member : {slow_saves, slow_cpu, slow_tenant, few_threads}) {
    for (const std::uint64_t factor : {2U, 10U}) {
      for (const std::uint64_t timeout : {1000U, 3000U, 15'000U}) {
        if (factor * timeout > 30'000) continue;  // This would only take long.
        INFO(member.name << " at " << factor << " times its capacity, timeout " << timeout);
        const outcomes got = overload(member, factor, timeout);
        CHECK(got.throughput(5000, got.all.back().began) >= member.per_second * 3 / 4);
        CHECK(got.latency(errc::busy, 80) <= 10);
        CHECK(got.count(errc::timed_out) <= got.all.size() / 20);
      }
    }
  }
}

TEST_CASE(
    "throughput collapses in an overload if admission control or the worker limit is disabled",
    "[long]") {
  if (is_sanitized) return;
  CHECK(overload(slow_saves, 2, 1000, rule::admission).throughput(10'000, 15'000) < 20);
  CHECK(overload(slow_cpu, 2, 1000, rule::admission).throughput(10'000, 15'000) < 5);
  CHECK(overload(slow_cpu, 2, 1000, rule::worker_limit).throughput(10'000, 15'000) < 5);
}

TEST_CASE("an overloaded network link keeps its throughput by dropping messages that would be late",
          "[long]") {
  if (is_sanitized) return;
  // Each of two links carries 20 messages a second. A third of the requests need no link.
  const stream client{.per_second = 120,
                      .begins = 0,
                      .ends = 30'000,
                      .timeout = 3000,
                      .type = GENERATE(operation::change, operation::read),
                      .size = 9900};
  const auto on_links = [&](rule broken) {
    const outcomes got =
        simulator({1, broken}).run_load({.link_bytes_per_millisecond = 200}, {client});
    return static_cast<std::int64_t>(got.throughput(10'000, 30'000)) - 40;
  };
  CHECK(on_links(rule::none) >= 30);
  CHECK(on_links(rule::drop_late_messages) < 20);
}

TEST_CASE("a burst that can finish within its timeout is not rejected") {
  const limit member = GENERATE(slow_saves, slow_cpu, slow_tenant, few_threads);
  // Six seconds of work arrive simultaneously, within a second, or within three.
  const std::uint64_t time = GENERATE(1U, 1000U, 3000U), rate = member.per_second;
  INFO(member.name << ", a burst of " << time << " ms");
  const outcomes got = simulator({}).run_load(
      member.resources, {{rate / 5, 0, 6000, 15'000, member.tenants},
                         {6000 * rate / time, 2000, 2000 + time, 15'000, member.tenants}});
  CHECK(got.failures() == 0);
  CHECK(got.latency({}, 100) > 3000);
}

TEST_CASE("requests that are slow but don't pile up are not rejected") {
  const auto failures = [](const capacities& resources, std::uint64_t tenants) {
    return outcomes(simulator({}).run_load(resources, {{20, 0, 20'000, 3000, tenants}})).failures();
  };
  CHECK(failures({.function_time = 2500, .functions_block = true}, 100'000) <= 2);
  for (const std::uint64_t tenants : {1U, 30U, 100'000U})
    CHECK(failures({.store_time = 600}, tenants) == 0);
}

TEST_CASE(
    "an overloaded member still serves requests if saving a full batch would exceed their "
    "timeout") {
  CHECK(overload({"the store", {.save_time = 60}, 66}, 10, 1000).throughput(5000, 15'000) >= 33);
}

TEST_CASE("throughput stays near capacity even if each function computes for much of the timeout") {
  const std::uint64_t factor = GENERATE(2U, 10U);
  const limit one_cpu{"one CPU", {.function_time = 200}, 5};
  const limit two_cpus{"two CPUs", {.cpus = 2, .function_time = 300}, 7};
  CHECK(overload(one_cpu, factor, 1000).throughput(5000, 15'000) >= 4);
  CHECK(overload(two_cpus, factor, 1000).throughput(5000, 15'000) >= 5);
}

TEST_CASE("no request fails during a stall of the store, or in the backlog after it") {
  const outcomes got = simulator({}).run_load({.store_time = 5}, {{300, 0, 12'000}},
                                              {fault::store_stall, 2000, 7000});
  CHECK(got.failures() == 0);
  CHECK(got.latency({}, 100) >= 4900);
}

TEST_CASE("a flooded or hung tenant causes no rejections for others, and nothing is resent") {
  const bool hangs = GENERATE(true, false);
  const stream flood{500, 0, 10'000, 3000, 1};
  const stream others{
      .per_second = 10, .begins = 0, .ends = 10'000, .timeout = 1000, .first_tenant = 1};
  simulator world({});
  const auto history = world.run_load(slow_cpu.resources, {flood, others},
                                      {hangs ? fault::hung_tenant : fault::none, 1000, 10'000});
  CHECK(outcomes(history, 1).failures() == 0);
  CHECK(outcomes(history, 0).count(errc::busy) > 4000);
  CHECK(world.requests_on_links < history.size() * 7 / 10);  // A third is served locally.
}

TEST_CASE("on one CPU, cheap tenants don't wait for a tenant that is flooded with expensive work") {
  const std::uint64_t cost = GENERATE(100U, 240U);
  INFO("each request of the flood computes for " << cost << " ms");
  const stream flood{20, 0, 5000, 3000, 1};
  const stream others{
      .per_second = 200, .begins = 0, .ends = 5000, .timeout = 500, .first_tenant = 1};
  const auto history = simulator({}).run_load({.function_time = 1, .expensive_function_time = cost},
                                              {flood, others});
  CHECK(outcomes(history, 0).count(errc::busy) > 0);
  CHECK(outcomes(history, 1).failures() == 0);
  CHECK(outcomes(history, 1).latency({}, 99) < 50);
}

TEST_CASE("reads from memory are served while the store is overloaded") {
  const stream reads{.per_second = 50,
                     .begins = 0,
                     .ends = 8000,
                     .timeout = 1000,
                     .tenants = 5,
                     .first_tenant = 100'000,
                     .type = operation::read};
  const auto history =
      simulator({}).run_load(slow_saves.resources, {reads, {500, 1000, 8000, 3000}});
  CHECK(outcomes(history, 0).failures() == 0);
  CHECK(outcomes(history, 1).count(errc::busy) > 1000);
}

TEST_CASE("with mixed timeouts, an overloaded member still serves at its capacity") {
  const auto history = simulator({}).run_load(slow_cpu.resources,
                                              {{100, 0, 30'000, 1000}, {100, 0, 30'000, 15'000}});
  CHECK(outcomes(history).throughput(0, 30'000) >= 45);
  CHECK(outcomes(history).count(errc::timed_out) < 60);
}

stream at_random_times(stream client) {
  client.is_poisson = true;
  return client;
}

/// Runs the rest of the test case with each of LIFERING_RUNS seeds, or only with LIFERING_SEED.
std::uint64_t generate_seed() {
  if (const char* given = std::getenv("LIFERING_SEED")) return std::stoull(given);
  const char* const runs = std::getenv("LIFERING_RUNS");
  return GENERATE_COPY(range<std::uint64_t>(1, 1 + (runs ? std::stoull(runs) : 1)));
}

TEST_CASE("while the store is overloaded, a busy tenant is served about as often as small ones") {
  const std::uint64_t seed = generate_seed();
  INFO("LIFERING_SEED=" << seed);
  const stream small = at_random_times({300, 0, 20'000, 3000});
  const stream busy = at_random_times({20, 8000, 20'000, 3000, 1, small.tenants});
  const auto history = simulator({seed}).run_load(slow_saves.resources, {small, busy});
  CHECK(outcomes(history, 1).percent_of({}) >= outcomes(history, 0).percent_of({}) * 2 / 3);
}

TEST_CASE("a client with a short timeout causes no rejections of another client's bursts") {
  const std::uint64_t seed = generate_seed();
  INFO("LIFERING_SEED=" << seed);
  const auto history = simulator({seed}).run_load(
      slow_saves.resources,
      {at_random_times({20, 0, 17'000, 1000}), {1200, 3000, 4000}, {1200, 15'000, 16'000}});
  CHECK(outcomes(history, 0).count(errc::busy) > 0);
  CHECK(outcomes(history, 1).failures() + outcomes(history, 2).failures() == 0);
}

TEST_CASE("a flooded tenant causes no rejections of another client's burst") {
  const std::uint64_t seed = generate_seed();
  INFO("LIFERING_SEED=" << seed);
  stream flood = at_random_times({100, 0, 12'000, 15'000, 1, 100'000});
  flood.extra_time = 20;
  const auto history = simulator({seed}).run_load({.functions_block = true, .save_time = 20},
                                                  {flood, {1200, 10'000, 11'000}});
  CHECK(outcomes(history, 1).failures() == 0);
}

TEST_CASE("occasional slow requests cause no rejections for a tenant at 40% load") {
  const std::uint64_t seed = generate_seed();
  INFO("LIFERING_SEED=" << seed);
  stream slow{2, 0, 15'000, 1000, 1};
  slow.extra_time = 200;
  const outcomes got = simulator({seed}).run_load(
      {.store_time = 40}, {at_random_times({96, 0, 15'000, 1000, 1}), slow});
  CHECK(got.failures() == 0);
}

TEST_CASE("throughput stays near capacity even if each function blocks for much of the timeout") {
  const std::uint64_t seed = generate_seed();
  INFO("LIFERING_SEED=" << seed);
  // The capacity is almost 18 requests a second.
  const outcomes got =
      simulator({seed}).run_load({.max_threads = 8, .function_time = 450, .functions_block = true},
                                 {at_random_times({36, 0, 30'000, 1000})});
  CHECK(got.throughput(10'000, 30'000) >= 14);
}

TEST_CASE("with random arrivals, skewed tenants and mixed timeouts, a member serves at capacity",
          "[long]") {
  if (is_sanitized) return;
  const std::uint64_t seed = generate_seed();
  for (const limit& member : {slow_saves, slow_cpu, few_threads}) {
    INFO(member.name << ", LIFERING_SEED=" << seed);
    const auto run = [&](std::uint64_t per_client) {
      std::vector<stream> clients;
      for (const std::uint64_t timeout : {1000U, 3000U, 5000U})
        clients.emplace_back(at_random_times({per_client, 0, 20'000, timeout})).is_zipf = true;
      return outcomes(simulator({seed}).run_load(member.resources, clients));
    };
    const outcomes light = run(member.per_second / 8), overloaded = run(member.per_second);
    CHECK(light.percent_of({}) >= 99);
    CHECK(overloaded.throughput(5000, 20'000) >= member.per_second * 3 / 4);
    CHECK(overloaded.percent_of(errc::timed_out) < 10);
  }
}

TEST_CASE("a handoff causes no rejections, and doesn't wait for an overloaded member's queue") {
  const auto run = [](std::uint64_t per_second, rule broken) {
    simulator world({1, broken});
    const outcomes got = world.run_load(slow_cpu.resources, {{per_second, 0, 40'000}},
                                        {fault::handoff, 20'000, 20'000});
    return std::pair(got, world.handoff_time);
  };
  CHECK(run(30, rule::none).first.failures() == 0);
  const auto [got, handoff_time] = run(100, rule::none);
  CHECK(handoff_time < 300);
  CHECK(got.throughput(20'000, 40'000) >= 40);
  CHECK(run(100, rule::recall).second > 3000);
}

TEST_CASE("workers are added for functions that block, but not for those that compute") {
  const bool blocks = GENERATE(true, false);
  simulator world({});
  world.run_load({.cpus = 2, .function_time = 20, .functions_block = blocks}, {{2000, 0, 1000}});
  CHECK(world.most_tasks >= (blocks ? 40 : 2));
  CHECK(world.most_tasks <= (blocks ? 100 : 3));
}

/// Runs at 40% of capacity, and injects a fault or a load spike for 1 to 40 s. Returns an error
/// message unless all requests succeed 15 s after the fault has ended, and latency is back to
/// normal after 40 s.
std::string recovery_from(fault injected, operation type, const run_config& scenario) {
  const std::uint64_t begins = 10'000,
                      ends = begins + 1000 + base::rng(scenario.seed).below(39'000);
  const stream steady{.per_second = 62,
                      .begins = 0,
                      .ends = ends + 45'000,
                      .tenants = 100,
                      .uses_all_members = true,
                      .type = type,
                      .size = 1000};
  std::vector clients{steady};
  if (injected == fault::none) {
    stream& spike = clients.emplace_back(steady);
    std::tie(spike.per_second, spike.begins, spike.ends) = std::tuple(270U, begins, ends);
  }
  const capacities resources{.cpus = 2,
                             .max_threads = 2,
                             .function_time = 40,
                             .store_time = 10,
                             .link_bytes_per_millisecond = 20};
  simulator world(scenario);
  const auto history = world.run_load(resources, clients, {injected, begins, ends});
  report_trace(world.trace.value(), scenario.seed);
  for (const observation& each : history) {
    const bool is_quick = !each.error && each.ended < each.began + 1000;
    if (each.began < begins - 1000 && !is_quick) return "the load is too high without a fault";
    if ((each.began >= ends + 15'000 && each.error) || (each.began >= ends + 40'000 && !is_quick))
      return "the overload persisted after its cause had ended";
  }
  return "";
}

TEST_CASE("after any fault has ended, all requests succeed again within 15 s", "[long]") {
  constexpr auto faults = static_cast<std::uint64_t>(fault::crash) + 1;
  const char* const given = std::getenv("LIFERING_RUNS");
  const std::uint64_t runs = given ? std::stoull(given) : is_sanitized ? 0 : 2 * faults;
  for (std::uint64_t seed = 1; seed <= runs; ++seed) {
    INFO("seed " << seed << ", fault " << seed % faults);
    const operation type = seed / faults % 2 == 1 ? operation::read : operation::change;
    CHECK(recovery_from(static_cast<fault>(seed % faults), type, {seed}) == "");
  }
}

TEST_CASE("a request that waits in a queue is not sent again") {
  const auto attempts_per_100_requests = [](rule broken) {
    simulator world({1, broken});
    const std::size_t requests = world.run_load(slow_cpu.resources, {{100, 0, 8000}}).size();
    return 100 * world.requests_on_links / requests;
  };
  CHECK(attempts_per_100_requests(rule::none) < 75);  // A third is served locally.
  CHECK(attempts_per_100_requests(rule::no_resend) > 150);
}

}  // namespace
}  // namespace lifering_test::tenancy
