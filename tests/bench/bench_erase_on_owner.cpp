// The rate of state_map::erase_on_owner() from one member to another, over UDP on loopback, with a
// constant number of pending calls. The keys have 16 bytes. The CPU time is that of both members.
#include <benchmark/benchmark.h>

#include <condition_variable>
#include <lifering/state_map.hpp>
#include <mutex>
#include <thread>

namespace {

using namespace std::chrono_literals;

lifering::options options_of(std::string name, std::vector<std::string> seeds = {}) {
  return {.name = std::move(name),
          .cluster = "bench",
          .bind = "127.0.0.1:0",
          .seeds = std::move(seeds),
          .level = lifering::log_level::error};
}

void erase_on_owner(benchmark::State& state) {
  std::mutex mutex;
  std::condition_variable call_ended;
  std::int64_t pending = 0, failures = 0;

  lifering::cluster owner(options_of("owner"));
  owner.serve();
  lifering::cluster caller(options_of("caller", {to_string(owner.self().address)}));
  lifering::detail::open_port(caller);  // It doesn't serve, so every key is remote.
  while (!caller.owner("key"))
    std::this_thread::sleep_for(10ms);
  lifering::state_map<int> on_owner(owner, {.name = "carts"}), on_caller(caller, {.name = "carts"});

  const auto on_result = [&](const lifering::result<>& erased) {
    const std::lock_guard lock(mutex);
    if (!erased) ++failures;
    --pending;
    call_ended.notify_one();
  };
  int customer = 1'000'000;
  for (auto _ : state) {
    on_caller.erase_on_owner("customer:" + std::to_string(customer++), on_result);
    std::unique_lock lock(mutex);
    ++pending;
    call_ended.wait(lock, [&] { return pending < state.range(0); });
  }
  std::unique_lock lock(mutex);
  state.SetItemsProcessed(static_cast<std::int64_t>(state.iterations()) - pending);
  call_ended.wait(lock, [&] { return pending == 0; });
  state.counters["failures"] = static_cast<double>(failures);
}

BENCHMARK(erase_on_owner)
    ->ArgName("pending")
    ->Arg(1)
    ->Arg(16)
    ->Arg(1000)
    ->MinTime(3)
    ->UseRealTime()
    ->MeasureProcessCPUTime();

}  // namespace

BENCHMARK_MAIN();
