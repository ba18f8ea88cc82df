// The recovery of a handoff_map from a crash, among real members in this process.
//
//   bench_handoff MEMBERS OBJECTS   Until the crashed member's keys can be locked, and until all
//   objects have a backup.
#include <algorithm>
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
      {.name = "bench", .backup_wait = 0ms},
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

void crash(std::size_t size, std::size_t objects) {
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
  for (std::size_t key = 0; key < objects; ++key) {
    lock(nodes, key).emplace(100, 'x');
    if (keys.size() < 1000 && nodes.back().cluster.owns(std::to_string(key))) keys.push_back(key);
  }
  std::this_thread::sleep_for(10s);

  const auto crashed = steady_clock::now();
  nodes.pop_back();
  if (!eventually([&] { return all_see(size - 1); })) std::puts("the crash was not detected");
  const auto detected = steady_clock::now();
  for (const std::size_t key : keys)
    if (!lock(nodes, key).has_value()) std::puts("an object was lost");
  const auto locked = steady_clock::now();
  const auto is_protected = [](const node& each) { return each.map.stats().unprotected == 0; };
  if (!eventually([&] { return std::ranges::all_of(nodes, is_protected); }))
    std::puts("backups are missing");
  std::printf(
      "%zu members: all rings after %.0f ms; from then, all keys after %.0f ms and all backups "
      "after %.0f ms\n",
      size, in_ms(detected - crashed).count(), in_ms(locked - detected).count(),
      in_ms(steady_clock::now() - detected).count());
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3) {
    std::fputs("usage: bench_handoff MEMBERS OBJECTS\n", stderr);
    return 2;
  }
  crash(std::stoul(argv[1]), std::stoul(argv[2]));
}
