// Moves and recoveries of a handoff_map, among real members in this process.
//
//   bench_handoff move OBJECTS BYTES   The longest lock while a third member joins and one leaves.
//   bench_handoff crash MEMBERS        The time from a crash's last ring change to the last lock.
#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <lifering/handoff_map.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <thread>

namespace {

using namespace std::chrono_literals;
using lifering::testing::eventually;
using std::chrono::steady_clock;
using in_ms = std::chrono::duration<double, std::milli>;

struct node {
  explicit node(lifering::options options) : cluster(std::move(options)) {}

  lifering::cluster cluster;
  lifering::handoff_map<std::string> map{
      cluster,
      {.name = "bench"},
      {.save = [](const std::string& object) { return object; },
       .restore = [](std::string_view bytes) { return std::string(bytes); }}};
};

lifering::options options_of(lifering::testing::network& network, std::size_t number) {
  lifering::options options = network.options(std::to_string(number));
  options.protocol = {};
  options.seeds.resize(std::min<std::size_t>(options.seeds.size(), 2));
  return options;
}

lifering::handoff_lock<std::string> lock(std::list<node>& nodes, std::size_t key) {
  for (;; std::this_thread::sleep_for(1ms)) {
    for (node& each : nodes) {
      auto held = each.map.lock(std::to_string(key), 1min);
      if (held.error() != lifering::errc::not_owner) return std::move(held).or_throw();
    }
  }
}

double peak_mib() {
  rusage usage{};
  getrusage(RUSAGE_SELF, &usage);
  return static_cast<double>(usage.ru_maxrss) / 1024;
}

void move(std::size_t objects, std::size_t bytes) {
  lifering::testing::network network;
  std::list<node> nodes;
  for (std::size_t i = 0; i < 3; ++i)
    nodes.emplace_back(options_of(network, i));
  for (node& each : nodes)
    &each != &nodes.back() ? each.cluster.start().or_throw() : void();
  for (std::size_t key = 0; key < objects; ++key)
    lock(nodes, key).emplace(bytes, 'x');
  const double memory_before = peak_mib();

  std::atomic<double> longest = 0;
  const std::jthread client([&](const std::stop_token& stop) {
    for (std::size_t key = 0; !stop.stop_requested(); key += 7919) {
      const auto began = steady_clock::now();
      if (!lock(nodes, key % objects).has_value()) std::puts("an object was lost");
      longest = std::max(longest.load(), in_ms(steady_clock::now() - began).count());
      std::this_thread::sleep_for(1ms);
    }
  });
  nodes.back().cluster.start().or_throw();
  std::this_thread::sleep_for(3s);
  const auto began = steady_clock::now();
  nodes.front().cluster.leave().or_throw();
  std::printf(
      "%zu objects of %zu bytes: longest lock %.0f ms, leave %.0f ms, peak memory %.0f to %.0f "
      "MiB\n",
      objects, bytes, longest.load(), in_ms(steady_clock::now() - began).count(), memory_before,
      peak_mib());
}

void crash(std::size_t size) {
  lifering::testing::network network;
  std::list<node> nodes;
  const auto all_see = [&](std::size_t count) {
    return std::ranges::all_of(nodes,
                               [&](node& each) { return each.cluster.ring().size() == count; });
  };
  for (std::size_t i = 0; i < size; ++i)
    nodes.emplace_back(options_of(network, i)).cluster.start().or_throw();
  if (!eventually([&] { return all_see(size); }, 5min)) std::puts("the cluster did not form");
  std::vector<std::size_t> keys;
  for (std::size_t key = 0; keys.size() < 1000; ++key) {
    if (nodes.back().cluster.owns(std::to_string(key))) keys.push_back(key);
  }
  for (const std::size_t key : keys)
    lock(nodes, key).emplace();
  std::this_thread::sleep_for(10s);

  const auto crashed = steady_clock::now();
  nodes.pop_back();
  if (!eventually([&] { return all_see(size - 1); })) std::puts("the crash was not detected");
  const auto detected = steady_clock::now();
  for (const std::size_t key : keys)
    lock(nodes, key).emplace();
  std::printf("%zu members: all rings after %.0f ms, all keys %.0f ms later\n", size,
              in_ms(detected - crashed).count(), in_ms(steady_clock::now() - detected).count());
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (words.size() == 3 && words[0] == "move") {
    move(std::stoul(words[1]), std::stoul(words[2]));
  } else if (words.size() == 2 && words[0] == "crash") {
    crash(std::stoul(words[1]));
  } else {
    std::fputs("usage: bench_handoff move OBJECTS BYTES | crash MEMBERS\n", stderr);
    return 2;
  }
}
