// A hit in lifering::state_map and handoff_map, beside owned_since() plus a std::unordered_map
// under one mutex. Each thread reads separate keys in random order.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <lifering/handoff_map.hpp>
#include <lifering/state_map.hpp>
#include <lifering/testing.hpp>
#include <mutex>
#include <random>
#include <thread>
#include <unordered_map>

namespace {

using namespace std::chrono_literals;

lifering::cluster& member() {
  static lifering::testing::network network;
  static lifering::cluster alone(network.options("a"));
  return alone;
}

void read_keys(benchmark::State& state, auto read) {
  std::vector<std::string> keys;
  for (int i = 0; i < state.range(0); ++i)
    read(keys.emplace_back("user:" + std::to_string(state.thread_index() * 1'000'000 + i)));
  std::ranges::shuffle(keys, std::mt19937(1));
  std::size_t next = 0;
  for (auto _ : state) {
    benchmark::DoNotOptimize(read(keys[next]));
    if (++next == keys.size()) next = 0;
  }
  state.SetItemsProcessed(static_cast<std::int64_t>(state.iterations()));
}

void state_map(benchmark::State& state) {
  static lifering::state_map<long> map(member(), {.expiry = 1h});
  read_keys(state, [](const std::string& key) {
    auto held = map.lock(key).or_throw();
    const long value = held.has_value() ? *held : held.emplace(1);
    held.commit();
    return value;
  });
}

void handoff_map(benchmark::State& state) {
  static lifering::handoff_map<long> map(
      member(), {.name = "numbers"},
      {.save = [](long) { return std::string(); }, .restore = [](std::string_view) { return 0L; }});
  read_keys(state, [](const std::string& key) {
    auto held = map.lock(key).or_throw();
    return held.has_value() ? *held : held.emplace(1);
  });
}

void one_mutex(benchmark::State& state) {
  static std::mutex mutex;
  static std::unordered_map<std::string, std::pair<std::uint64_t, long>> map;
  read_keys(state, [&cluster = member()](const std::string& key) {
    const auto token = cluster.owned_since(key);
    const std::lock_guard lock(mutex);
    auto& entry = map[key];
    if (entry.first != token) entry = {*token, 1};
    return entry.second;
  });
}

BENCHMARK(state_map)->ArgName("keys")->Arg(1000)->Arg(50'000)->ThreadRange(1, 2)->UseRealTime();
BENCHMARK(handoff_map)->ArgName("keys")->Arg(1000)->Arg(50'000)->ThreadRange(1, 2)->UseRealTime();
BENCHMARK(one_mutex)->ArgName("keys")->Arg(1000)->Arg(50'000)->ThreadRange(1, 2)->UseRealTime();

}  // namespace

int main(int argc, char** argv) {
  benchmark::Initialize(&argc, argv);
  member().serve();
  std::this_thread::sleep_for(4s);  // The tokens settle.
  benchmark::RunSpecifiedBenchmarks();
}
