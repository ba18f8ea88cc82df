// Measures for how long the members' rings differ after a change, and after two changes that are
// 50 ms apart. All members run in this process, on loopback, with the default options.
//
//     bench_agreement MEMBERS
#include <algorithm>
#include <deque>
#include <iostream>
#include <lifering/cluster.hpp>
#include <thread>

namespace {

using namespace std::chrono_literals;
using std::chrono::steady_clock;
using members = std::deque<lifering::cluster>;

/// Samples the rings for a second, and returns for how long they were not all the same.
std::chrono::milliseconds time_of_disagreement(const members& all) {
  const auto differ = [](const lifering::cluster& one, const lifering::cluster& other) {
    return one.ring().fingerprint() != other.ring().fingerprint();
  };
  steady_clock::duration total{};
  for (const auto end = steady_clock::now() + 1s; steady_clock::now() < end;) {
    const auto began = steady_clock::now();
    std::this_thread::sleep_for(1ms);
    if (std::ranges::adjacent_find(all, differ) != all.end()) total += steady_clock::now() - began;
  }
  return std::chrono::round<std::chrono::milliseconds>(total);
}

}  // namespace

int main(int argc, char** argv) {
  const std::size_t size = argc > 1 ? std::stoul(argv[1]) : 10;
  lifering::options options{
      .cluster = "bench", .bind = "127.0.0.1:0", .level = lifering::log_level::error};
  members all;
  while (all.size() < size) {
    options.name = "member-" + std::to_string(all.size());
    all.emplace_back(options).start().or_throw();
    options.seeds = {all.front().self().address.to_string()};
  }
  all.front().await_agreement(1min).or_throw();
  std::this_thread::sleep_for(3s);  // The gossip about the joins ends.

  constexpr std::size_t rounds = 20;
  for (const std::size_t changes : {1U, 2U}) {
    std::vector<std::chrono::milliseconds> times;
    for (std::size_t round = 0; round < rounds; ++round) {
      const std::jthread operation([&] {
        for (std::size_t i = 0; i < changes; ++i) {
          lifering::cluster& member = all[(round / 2 + i) % size];
          round % 2 == 0 ? member.drain() : member.serve();
          std::this_thread::sleep_for(50ms);
        }
      });
      times.push_back(time_of_disagreement(all));
    }
    std::ranges::sort(times);
    std::cout << size << " members, " << changes << " changes: median " << times[rounds / 2].count()
              << " ms, maximum " << times.back().count() << " ms\n";
  }
}
