// Measures the balancer in the simulator on six workloads, and prints one line for each run. The
// figures depend only on the seed. bench_balancer.py makes the table and the plot from them.
//
//     bench_balancer [SEED [WORKLOAD...]]    workloads are numbered from 0
//     bench_balancer count                   the time of balancer::count() beside that of a lookup
#include <algorithm>
#include <cstdio>
#include <ctime>
#include <deque>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "balancer/counter.hpp"
#include "sim/balancing/balanced_cluster.hpp"

namespace {

using namespace lifering;
using namespace lifering::sim;

const balancing_setup workloads[] = {{5, 1000, 1.2},           {20, 10000, 0.8},
                                     {20, 10000, 1.2},         {50, 10000, 1.0},
                                     {50, 100000, azure_skew}, {200, 100000, 0.8}};
constexpr int warm_up_minutes = 5, measured_minutes = 30;

double quantile(std::vector<double> values, double fraction) {
  std::ranges::sort(values);
  return values[static_cast<std::size_t>(fraction * static_cast<double>(values.size() - 1) + 0.5)];
}

/// Rates drift. Every five minutes a small tenant jumps to about a member's whole load, for ten
/// minutes. Every ten minutes a member crashes, and returns after two.
void busy(balancing_setup setup, bool shares) {
  setup.drifts = true;
  balanced_cluster all(setup);
  base::rng fate(setup.seed);
  std::deque<std::size_t> jumpers;
  node_id crashed = 0;
  std::vector<double> peaks, absolute;
  for (int minute = 0; minute < warm_up_minutes + measured_minutes; ++minute) {
    if (minute % 5 == 2) {
      jumpers.push_back(all.tenants().size() / 2 + fate.below(all.tenants().size() / 2));
      all.jump(jumpers.back(), 0.5 + static_cast<double>(fate.below(1000)) / 1000);
      if (jumpers.size() > 2) all.jump(jumpers.front(), 0), jumpers.pop_front();
    }
    if (minute % 10 == 4) {
      crashed = static_cast<node_id>(1 + fate.below(setup.members));
      all.net.stop(crashed, presence::refusing);
    }
    if (minute % 10 == 6) all.net.start(crashed);
    const auto figures = all.run(60);
    if (minute < warm_up_minutes) continue;
    peaks.push_back(figures.busiest / (shares ? 1 : figures.bound));
    absolute.push_back(figures.busiest);
  }
  std::printf(" median=%.2f p95=%.2f busiest=%.2f", quantile(peaks, 0.5), quantile(peaks, 0.95),
              quantile(absolute, 0.5));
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
  all.net.stop(all.holders(0)[0], presence::refusing);
  std::printf(" crash=%d", all.seconds_until_balanced(240));
}

/// Prints the busiest member's load in every second: a jump at 120 s, and a crash at 240 s.
void print_trace(const balancing_setup& setup) {
  balanced_cluster all(setup);
  std::printf(" trace=");
  for (int second = 0; second < 360; ++second) {
    if (second == 120) all.jump(all.tenants().size() - 1, 1);
    if (second == 240) all.net.stop(all.holders(0)[0], presence::refusing);
    std::printf("%.2f,", all.run(1).busiest);
  }
}

/// Times what balancer::count() does, and a lookup, for keys of which a few are most frequent.
void time_counting() {
  hash_ring ring(placement_options::slots());
  for (int i = 0; i < 20; ++i)
    ring.add({"member-" + std::to_string(i)});
  base::rng random(1);
  std::vector<std::string> keys;
  for (int i = 0; i < 1 << 14; ++i)
    keys.push_back("tenant-" + std::to_string(random.below(std::uint64_t{1} << random.below(18))));
  const ring_snapshot empty = hash_ring(ring.placement()).snapshot();
  const auto counter = std::make_unique<balancer_detail::counter>(ring.points());
  const auto nanoseconds = [&](int threads, auto work) {
    constexpr int passes = 1000;
    const std::clock_t begin = std::clock();
    std::vector<std::jthread> running;
    for (int i = 0; i < threads; ++i) {
      running.emplace_back([&] {
        for (int pass = 0; pass < passes; ++pass)
          std::ranges::for_each(keys, work);
      });
    }
    running.clear();
    return 1e9 * static_cast<double>(std::clock() - begin) / CLOCKS_PER_SEC / threads / passes /
           static_cast<double>(keys.size());
  };
  for (const int threads : {1, 2}) {
    const double lookup = nanoseconds(threads, [&](const std::string& key) {
      [[maybe_unused]] volatile const bool found = ring.view().owner(key) != nullptr;
    });
    const double count = nanoseconds(
        threads, [&](const std::string& key) { counter->add(empty.segment(key), key, 1); });
    std::printf("%d threads: a lookup takes %.1f ns, count() %.1f ns\n", threads, lookup, count);
  }
}

}  // namespace

int main(int argc, char** argv) {
  std::vector<std::string> words(argv + 1, argv + argc);
  if (words == std::vector<std::string>{"count"}) {
    time_counting();
    return 0;
  }
  if (words.empty()) words = {"1"};
  if (words.size() == 1) words.insert(words.end(), {"0", "1", "2", "3", "4", "5"});
  for (std::size_t i = 1; i < words.size(); ++i) {
    balancing_setup setup =
        std::vector(std::begin(workloads), std::end(workloads)).at(std::stoul(words[i]));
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
