// Measures the balancer in the simulator on six workloads, and prints one line for each run. The
// figures depend only on the seed. bench_balancer.py makes the table and the plot from them.
//
//     bench_balancer [SEED [WORKLOAD...]]
//     bench_balancer faults [NAME [MEMBERS...]]      bursts, broken members and so on; five seeds
//     bench_balancer count                   the time of balancer::count() beside that of a lookup
//
// A workload is a number from 0 to 5, or MEMBERS,TENANTS,SKEW[,WEIGHT...], such as 12,5000,1.1,1,2.
#include <algorithm>
#include <atomic>
#include <barrier>
#include <cstdio>
#include <ctime>
#include <deque>
#include <memory>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

#include "balancer/counter.hpp"
#include "sim/balancing/balanced_cluster.hpp"
#include "sim/balancing/faults.hpp"
#include "support/inspection/held.hpp"

namespace {

using namespace lifering;
using namespace lifering::sim;

const std::vector<balancing_setup> workloads = {{5, 1000, 1.2},           {20, 10000, 0.8},
                                                {20, 10000, 1.2},         {50, 10000, 1.0},
                                                {50, 100000, azure_skew}, {200, 100000, 0.8}};
constexpr int warm_up_minutes = 5, measured_minutes = 30;

balancing_setup parse_workload(std::string text) {
  if (text.find(',') == text.npos) return workloads.at(std::stoul(text));
  std::ranges::replace(text, ',', ' ');
  std::istringstream fields(text);
  balancing_setup setup;
  fields >> setup.members >> setup.tenants >> setup.skew;
  for (int weight = 0; fields >> weight;)
    setup.weights.push_back(weight);
  return setup;
}

/// Rates drift. Every five minutes a small tenant jumps to about a member's whole load, for ten
/// minutes. Every ten minutes a member crashes, and returns after two.
void busy(balancing_setup setup, bool shares) {
  setup.drifts = true;
  balanced_cluster all(setup);
  base::rng draws(setup.seed);
  std::deque<std::size_t> jumpers;
  member_id crashed = 0;
  std::vector<double> peaks, absolute;
  for (int minute = 0; minute < warm_up_minutes + measured_minutes; ++minute) {
    if (minute % 5 == 2) {
      jumpers.push_back(all.tenants().size() / 2 + draws.below(all.tenants().size() / 2));
      all.jump(jumpers.back(), 0.5 + static_cast<double>(draws.below(1000)) / 1000);
      if (jumpers.size() > 2) all.jump(jumpers.front(), 0), jumpers.pop_front();
    }
    if (minute % 10 == 4) {
      crashed = static_cast<member_id>(1 + draws.below(setup.members));
      all.net.stop(crashed, presence::port_closed);
    }
    if (minute % 10 == 6) all.net.start(crashed);
    const auto figures = all.run(60);
    if (minute < warm_up_minutes) continue;
    peaks.push_back(figures.busiest / (shares ? 1 : figures.bound));
    absolute.push_back(figures.busiest);
  }
  std::printf(" median=%.2f p95=%.2f busiest=%.2f busiest_p95=%.2f", quantile(peaks, 0.5),
              quantile(peaks, 0.95), quantile(absolute, 0.5), quantile(absolute, 0.95));
}

/// Rates drift, and nothing else happens.
void drift(balancing_setup setup) {
  setup.drifts = true;
  balanced_cluster all(setup);
  all.run(60 * warm_up_minutes);
  const double before = all.tenants_moved;
  all.run(60 * measured_minutes);
  std::printf(" tenants_moved=%.1f", 100 * (all.tenants_moved - before) * 60 / measured_minutes);
}

/// Rates are constant. Then a small tenant jumps to a member's whole load, and then a member that
/// holds the largest tenant crashes.
void still(const balancing_setup& setup) {
  balanced_cluster all(setup);
  std::printf(" start=%d", all.seconds_until_balanced(60 * warm_up_minutes));
  all.run(60 * warm_up_minutes);
  const double before = all.load_moved;
  all.run(60 * measured_minutes);
  std::printf(" load_moved=%.2f", 100 * (all.load_moved - before) * 60 / measured_minutes);
  all.jump(all.tenants().size() - 1, 1);
  std::printf(" jump=%d", all.seconds_until_balanced(240));
  all.net.stop(all.assignees(0)[0], presence::port_closed);
  std::printf(" crash=%d", all.seconds_until_balanced(240));
}

/// Prints the busiest member's load in every second: a jump at 120 s, and a crash at 240 s.
void print_trace(const balancing_setup& setup) {
  balanced_cluster all(setup);
  std::printf(" trace=");
  for (int second = 0; second < 360; ++second) {
    if (second == 120) all.jump(all.tenants().size() - 1, 1);
    if (second == 240) all.net.stop(all.assignees(0)[0], presence::port_closed);
    std::printf("%.2f,", all.run(1).busiest);
  }
}

/// Prints the figures of five seeds: the means, and the worst ratio to the ring with the same seed.
void compare_with_ring(const fault_case& kind, member_id members) {
  constexpr std::uint64_t seeds = 5;
  std::vector<fault_case_figures> ring;
  for (const std::string scheme : {"ring", "one_owner", "shared"}) {
    fault_case_figures mean;
    double worst_ratio = 0;
    for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
      std::optional options = balancer_options{.max_width = scheme == "shared" ? members : 1};
      if (scheme == "ring") options.reset();
      const fault_case_figures run = run_fault_case(kind, members, seed, options);
      if (scheme == "ring") ring.push_back(run);
      worst_ratio = std::max(worst_ratio, run.p95 / ring[seed - 1].p95);
      mean.p95 += run.p95 / seeds;
      mean.worst += run.worst / seeds;
      mean.tenants_moved += run.tenants_moved / seeds;
    }
    std::printf("fault=%s members=%u scheme=%s p95=%.2f worst=%.2f worst_ratio=%.2f moves=%.2f\n",
                kind.name, members, scheme.c_str(), mean.p95, mean.worst, worst_ratio,
                mean.tenants_moved);
    std::fflush(stdout);
  }
}

/// `words` are the command's arguments after "faults".
void run_fault_cases(const std::vector<std::string>& words) {
  std::vector<member_id> sizes{5, 8, 12, 40};
  if (words.size() > 1) sizes.clear();
  for (std::size_t i = 1; i < words.size(); ++i)
    sizes.push_back(static_cast<member_id>(std::stoul(words[i])));
  for (const fault_case& kind : fault_cases()) {
    if (!words.empty() && words[0] != "all" && words[0] != kind.name) continue;
    for (const member_id members : sizes)
      compare_with_ring(kind, members);
  }
}

/// The CPU time of one call of `work`, when `threads` threads together make `calls` calls in
/// each round. `end_round` runs between the rounds, and is not timed.
double nanoseconds(int threads, std::size_t calls, const std::vector<std::string>& keys, auto work,
                   auto end_round) {
  const auto thread_time = [] {
    timespec now{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return 1e9 * static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec);
  };
  const std::size_t rounds = 20'000'000 / std::max<std::size_t>(calls, 200'000);
  std::barrier round(threads, [&]() noexcept { end_round(); });
  std::atomic<double> sum = 0;
  std::vector<std::jthread> running;
  for (int thread = 0; thread < threads; ++thread) {
    running.emplace_back([&, next = static_cast<std::size_t>(thread) * 7919]() mutable {
      for (std::size_t i = 0; i < rounds; ++i, round.arrive_and_wait()) {
        const double begin = thread_time();
        for (std::size_t call = 0; call < calls / static_cast<std::size_t>(threads); ++call)
          work(keys[next++ & (keys.size() - 1)]);
        sum += thread_time() - begin;
      }
    });
  }
  running.clear();
  return sum / static_cast<double>(rounds * calls);
}

/// Times what balancer::count() does, and a lookup with its view.
void time_counting() {
  hash_ring ring(placement_options::slots());
  for (int i = 0; i < 20; ++i)
    ring.add({"member-" + std::to_string(i)});
  const auto counter = std::make_unique<balancer_detail::counter>(ring.placement());
  const auto look_up = [&](const std::string& key) {
    [[maybe_unused]] volatile const bool found =
        lifering_test::held(ring.view()).owner(key) != nullptr;
  };
  const auto count = [&](const std::string& key) { counter->add(key, 1); };
  const auto collect = [&] { counter->collect(1); };
  base::rng random(1);
  for (const bool is_skewed : {true, false}) {
    std::vector<std::string> keys(1 << 16);
    for (std::string& key : keys) {
      const std::uint64_t tenants = std::uint64_t{1} << (is_skewed ? random.below(18) : 17);
      key = "tenant-" + std::to_string(random.below(tenants));
    }
    for (const std::size_t calls : {10'000U, 100'000U, 1'000'000U, 10'000'000U}) {
      for (const int threads : {1, 2, 32}) {
        std::printf("%s keys, %8zu calls a round, %2d threads: lookup %4.1f ns, count %4.1f ns\n",
                    is_skewed ? " skewed" : "uniform", calls, threads,
                    nanoseconds(threads, calls, keys, look_up, collect),
                    nanoseconds(threads, calls, keys, count, collect));
      }
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  std::vector<std::string> words(argv + 1, argv + argc);
  if (words == std::vector<std::string>{"count"}) {
    time_counting();
    return 0;
  }
  if (!words.empty() && words[0] == "faults") {
    run_fault_cases({words.begin() + 1, words.end()});
    return 0;
  }
  if (words.empty()) words = {"1"};
  if (words.size() == 1) words.insert(words.end(), {"0", "1", "2", "3", "4", "5"});
  for (std::size_t i = 1; i < words.size(); ++i) {
    balancing_setup setup = parse_workload(words[i]);
    setup.seed = std::stoul(words[0]);
    for (const std::string scheme : {"ring", "one_owner", "shared"}) {
      std::printf("members=%u tenants=%d skew=%g scheme=%s", setup.members, setup.tenants,
                  setup.skew, scheme.c_str());
      setup.options = balancer_options{.max_width = scheme == "shared" ? setup.members : 1};
      if (scheme == "ring") setup.options.reset();
      busy(setup, scheme == "shared");
      if (scheme != "ring") still(setup);
      if (scheme == "shared") drift(setup);
      if (words[i] == "1") print_trace(setup);
      std::printf("\n");
      std::fflush(stdout);
    }
  }
  return 0;
}
