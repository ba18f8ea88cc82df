// Three figures of lifering::ownership, with members in one process on a network and a store in
// memory. It takes about two minutes.
//
//     bench_ownership [enter] [leave] [balance]
//
//   enter    The CPU time of enter() and the end of its guard, for keys here and elsewhere,
//            in the blocking form and with a callback.
//   leave    The time of a leave with 100,000 keys, against the time that the database needs.
//   balance  The busiest holder's load with a balancer, against what the largest tenant forces.
#include <time.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <lifering/balancer.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <random>
#include <semaphore>
#include <set>
#include <thread>
#include <vector>

namespace {

using namespace std::chrono_literals;
using std::chrono::steady_clock;

struct group {
  struct instance {
    instance(group& of, const std::string& name, const lifering::ownership_handlers& handlers)
        : member(of.network.options(name)), keys((member.serve(), member), of.store, handlers) {}
    lifering::cluster member;
    lifering::ownership keys;
  };

  group(int size, const lifering::ownership_handlers& handlers) {
    for (int i = 0; i < size; ++i)
      members.emplace_back(*this, std::to_string(i), handlers);
    for (instance& each : members)
      each.keys.wait_balanced(1min).or_throw();
    std::this_thread::sleep_for(3s);
  }

  lifering::testing::network network;
  std::shared_ptr<lifering::lease_store> store =
      std::make_shared<lifering::testing::memory_lease_store>();
  std::deque<instance> members;
};

double seconds_of(const auto& work) {
  const auto began = steady_clock::now();
  work();
  return std::chrono::duration<double>(steady_clock::now() - began).count();
}

double thread_nanoseconds() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) * 1e9 + static_cast<double>(time.tv_nsec);
}

void print_cost_of_enter(lifering::ownership& keys, const std::string& prefix, std::size_t count,
                         bool is_here, int threads) {
  constexpr std::size_t calls = 5'000'000;
  std::vector<std::string> names;
  for (std::size_t i = 0; names.size() < count; ++i) {
    const std::string name = prefix + std::to_string(i);
    if (static_cast<bool>(keys.enter(name).or_throw().guard) == is_here) names.push_back(name);
  }
  const auto check = [](const lifering::result<lifering::entry>& entered) {
    if (!entered) std::abort();
  };
  const auto cost_of = [&](auto enter) {
    const double began = thread_nanoseconds();
    for (std::size_t i = 0; i < calls; ++i)
      enter(names[i % count]);
    return (thread_nanoseconds() - began) / calls;
  };
  const double blocking = cost_of([&](const std::string& key) { check(keys.enter(key)); });
  const double with_callback = cost_of([&](const std::string& key) { keys.enter(key, check); });
  std::printf("%zu keys held %s on each of %d threads: %.0f ns, with a callback %.0f ns\n", count,
              is_here ? "here" : "elsewhere", threads, blocking, with_callback);
}

void measure_enter() {
  group two(2, {});
  for (const std::size_t count : {60U, 10'000U}) {
    for (const bool is_here : {true, false}) {
      for (const int threads : {1, 2}) {
        std::vector<std::jthread> running;
        for (int i = 0; i < threads; ++i) {
          running.emplace_back([&, i] {
            const std::string prefix = "tenant-" + std::to_string(i) + '-';
            print_cost_of_enter(two.members[0].keys, prefix, count, is_here, threads);
          });
        }
      }
    }
  }
}

void measure_leave() {
  constexpr int connections = 32;
  std::counting_semaphore<> pool(connections);
  const auto store_one = [&pool] {
    pool.acquire();
    std::this_thread::sleep_for(2ms);
    pool.release();
  };
  group three(3, {.release = [&](const lifering::tenure&) { store_one(); }});
  auto& [member, keys] = three.members[0];
  for (int i = 0; keys.status().acquired < 100'000; i += 1000) {
    for (int key = i; key < i + 1000; ++key)
      static_cast<void>(keys.enter(std::to_string(key)));
  }
  const auto count = static_cast<int>(keys.status().acquired);
  const double alone = seconds_of([&] {
    std::atomic<int> left = count;
    std::vector<std::jthread> writers;
    for (int i = 0; i < connections; ++i) {
      writers.emplace_back([&] {
        while (left-- > 0)
          store_one();
      });
    }
  });
  const double leaving = seconds_of([&, &member = member] { member.leave().or_throw(); });
  std::printf("leave with %d keys: %.1f s, %.2f times the database's %.1f s; %d lost\n", count,
              leaving, leaving / alone, alone, static_cast<int>(keys.status().lost));
}

/// 1000 tenants whose loads follow Zipf's law, on six members.
void measure_balance() {
  constexpr int size = 6;
  group six(size, {});
  std::deque<lifering::balancer> balancers;
  for (group::instance& each : six.members)
    balancers.emplace_back(each.member, lifering::balancer_options{.interval = 1s});
  std::vector<double> loads;
  for (int rank = 1; rank <= 1000; ++rank)
    loads.push_back(1.0 / rank);
  std::discrete_distribution<int> tenant(loads.begin(), loads.end());
  const double forced = std::max(1.0, tenant.probabilities()[0] * size);
  std::mt19937 random(1);

  for (int period = 0; period < 6; ++period) {
    std::vector<double> served(size);
    double total = 0;
    for (const auto end = steady_clock::now() + (period == 0 ? 1s : 10s); steady_clock::now() < end;
         std::this_thread::sleep_for(1ms)) {
      for (int i = 0; i < 20; ++i, ++total) {
        const std::string key = "tenant-" + std::to_string(tenant(random));
        std::size_t at = 0;
        while (const auto holder = six.members[at].keys.enter(key).or_throw().holder)
          at = std::stoul(holder->name);
        balancers[at].count(key);
        ++served[at];
      }
    }
    const double busiest = std::ranges::max(served) * size / total;
    std::printf("after %2d s the busiest has %.2f times the mean, %.2f times what is forced\n",
                1 + 10 * period, busiest, busiest / forced);
  }
}

}  // namespace

int main(int argc, char** argv) {
  const std::set<std::string> chosen(argv + 1, argv + argc);
  if (chosen.empty() || chosen.contains("enter")) measure_enter();
  if (chosen.empty() || chosen.contains("leave")) measure_leave();
  if (chosen.empty() || chosen.contains("balance")) measure_balance();
}
