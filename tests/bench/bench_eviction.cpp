// Replays a trace through cache::get() on one member. For each size of the cache, it prints the
// loads per 100 gets, beside those of LRU and of the optimal policy.
//
//     bench_eviction ENTRIES... < TRACE
//
// The trace has one key on each line. All entries get the same size, and none expires.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/testing.hpp>
#include <set>
#include <unordered_map>
#include <vector>

namespace {

using namespace std::chrono_literals;

/// The keys, numbered from 0 in the order of their first use.
using trace = std::vector<std::size_t>;

/// So many entries exceed the smallest memory limit of a node.
constexpr long long min_entries = 200;
constexpr std::size_t value_size = 200;

trace read_trace(std::istream& in) {
  std::unordered_map<std::string, std::size_t> numbers;
  trace keys;
  for (std::string line; std::getline(in, line);)
    keys.push_back(numbers.try_emplace(line, numbers.size()).first->second);
  return keys;
}

struct replay_result {
  std::uint64_t loads;
  std::size_t bytes;
};

replay_result replay(const trace& keys, std::size_t memory) {
  lifering::testing::network network;
  lifering::cluster member(network.options("bench"));
  member.serve();
  // With long timeouts, a busy machine causes no additional loads.
  lifering::cache_node node(member, {.memory = memory, .peer_timeout = 1min, .lease = 15s});
  const auto load = [](const std::string&) { return std::string(value_size, 'v'); };
  lifering::cache values(node, "bench", load, {.expiry = std::chrono::milliseconds::max()});
  node.wait_balanced(1min).or_throw();
  for (const std::size_t key : keys)
    values.get(std::to_string(1'000'000'000 + key)).or_throw();
  return {values.stats().loads, node.stats().bytes};
}

/// The loads of a model that evicts the entry with the lowest priority. Each get sets the priority
/// of its key to `priority_at(position of the get)`.
std::uint64_t model_loads(const trace& keys, std::size_t entries, auto priority_at) {
  std::vector<std::size_t> priorities(keys.size());
  std::set<std::pair<std::size_t, std::size_t>> cached;
  std::uint64_t loads = 0;
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const std::size_t key = keys[i];
    if (cached.erase({priorities[key], key}) == 0) ++loads;
    priorities[key] = priority_at(i);
    cached.emplace(priorities[key], key);
    if (cached.size() > entries) cached.erase(cached.begin());
  }
  return loads;
}

std::uint64_t lru_loads(const trace& keys, std::size_t entries) {
  return model_loads(keys, entries, [](std::size_t position) { return position; });
}

/// Belady's algorithm evicts the entry whose next use is the furthest away.
std::uint64_t optimal_loads(const trace& keys, std::size_t entries) {
  std::vector<std::size_t> next_use(keys.size()), seen_at(keys.size(), keys.size());
  for (std::size_t i = keys.size(); i-- > 0;)
    next_use[i] = std::exchange(seen_at[keys[i]], i);
  return model_loads(keys, entries,
                     [&](std::size_t position) { return keys.size() - next_use[position]; });
}

}  // namespace

int main(int argc, char** argv) {
  const auto is_valid = [](const char* entries) { return std::atoll(entries) >= min_entries; };
  if (argc < 2 || !std::all_of(argv + 1, argv + argc, is_valid)) {
    std::cerr << "usage: bench_eviction ENTRIES... < TRACE, with ENTRIES of at least "
              << min_entries << '\n';
    return 2;
  }
  const trace keys = read_trace(std::cin);
  if (keys.empty()) {
    std::cerr << "the trace is empty: expected one key on each line of the standard input\n";
    return 2;
  }
  const std::size_t entry_bytes = replay({0}, 1 << 20).bytes;
  std::puts("  entries lifering      LRU  optimum");
  for (int i = 1; i < argc; ++i) {
    const std::size_t entries = std::stoul(argv[i]);
    std::printf("%9zu", entries);
    for (const std::uint64_t loads : {replay(keys, entries * entry_bytes).loads,
                                      lru_loads(keys, entries), optimal_loads(keys, entries)})
      std::printf("%9.2f", 100 * static_cast<double>(loads) / static_cast<double>(keys.size()));
    std::puts("");
  }
}
