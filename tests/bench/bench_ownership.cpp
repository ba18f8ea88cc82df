// The processor time of ownership::enter() and the end of its guard, for keys that are active.
#include <time.h>

#include <cstdio>
#include <cstdlib>
#include <lifering/ownership.hpp>
#include <lifering/testing.hpp>
#include <thread>
#include <vector>

namespace {

double thread_nanoseconds() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) * 1e9 + static_cast<double>(time.tv_nsec);
}

double cost_of_enter(lifering::ownership& keys, const std::string& prefix, std::size_t count) {
  constexpr std::size_t calls = 5'000'000;
  std::vector<std::string> names;
  for (std::size_t i = 0; i < count; ++i)
    keys.enter(names.emplace_back(prefix + std::to_string(i))).or_throw();
  const double began = thread_nanoseconds();
  for (std::size_t i = 0; i < calls; ++i) {
    if (!keys.enter(names[i % count]).value.guard) std::abort();
  }
  return (thread_nanoseconds() - began) / calls;
}

}  // namespace

int main() {
  lifering::testing::network network;
  lifering::cluster member(network.options("a"));
  member.start();
  lifering::ownership keys(member, {});
  for (const std::size_t count : {60U, 10'000U}) {
    for (const int threads : {1, 2}) {
      std::vector<std::jthread> running;
      for (int i = 0; i < threads; ++i) {
        running.emplace_back([&, i] {
          const double cost = cost_of_enter(keys, "tenant-" + std::to_string(i) + '-', count);
          std::printf("%zu keys on each of %d threads: %.0f ns\n", count, threads, cost);
        });
      }
    }
  }
}
