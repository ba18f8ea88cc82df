// Measures what depends on the number of shards, on five members in one process on loopback, with
// 200,000 cache entries, 10,000 held keys, or both. Compare the output for two numbers of shards.
//
//     bench_shards cache|ownership|both [SEGMENT_BITS]
#include <malloc.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <ctime>
#include <deque>
#include <lifering/cache.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <thread>

namespace {

using namespace lifering;
using namespace std::chrono_literals;
using key_list = std::vector<std::string>;

struct service {
  explicit service(const options& given) : member(given) { member.serve(); }

  cluster member;
  std::shared_ptr<testing::memory_lease_store> leases;
  std::optional<cache_node> node;
  std::optional<cache> values;
  std::optional<ownership> keys;
};

struct deployment {
  void add() {
    options given{.name = "m" + std::to_string(++started),
                  .cluster = "bench",
                  .bind = "127.0.0.1:0",
                  .placement = placement,
                  .level = log_level::error};
    if (!seed.empty()) given.seeds = {seed};
    service& added = members.emplace_back(given);
    seed = members[0].member.self().address.to_string();
    added.leases = leases->connect();
    if (has_cache) {
      added.values.emplace(
          added.node.emplace(added.member), "values",
          [](const std::string&) { return std::string(100, 'v'); },
          cache_options{.near_time = 0ms});
      static_cast<void>(added.node->wait_balanced(0ms));
    }
    if (has_ownership) added.keys.emplace(added.member, added.leases, ownership_handlers{});
  }

  /// Waits until the first `count` members have divided all shards among themselves.
  void await_balance(std::size_t count) {
    const auto is_balanced = [count](service& each) {
      if (each.node) {
        const cache_node_stats cached = each.node->stats();
        if (!cached.balanced || cached.nodes != count || cached.shards_owned == 0) return false;
      }
      if (!each.keys) return true;
      const ownership_status held = each.keys->status();
      return held.balanced && held.members == count && held.shards > 0;
    };
    while (!std::all_of(members.begin(), members.begin() + static_cast<int>(count), is_balanced))
      std::this_thread::sleep_for(5ms);
  }

  bool has_cache;
  bool has_ownership;
  placement_options placement{};
  std::shared_ptr<testing::memory_lease_store> leases =
      std::make_shared<testing::memory_lease_store>();
  std::string seed{};
  int started = 0;
  std::deque<service> members{};
};

key_list numbered_keys(int count) {
  key_list keys;
  for (int i = 0; i < count; ++i)
    keys.push_back("key-" + std::to_string(i));
  return keys;
}

double seconds_of(auto work) {
  const auto began = std::chrono::steady_clock::now();
  work();
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count();
}

void measure_once(const char* name, auto work) {
  const std::clock_t cpu_before = std::clock();
  std::printf("%s, ms: %.1f\n", name, 1e3 * seconds_of(work));
  std::printf("%s, ms of CPU: %.1f\n", name,
              1e3 * static_cast<double>(std::clock() - cpu_before) / CLOCKS_PER_SEC);
}

/// Prints the mean time of `request` for up to 1,000 of the selected keys, in the median pass.
void measure_requests(const char* name, const key_list& keys, auto is_selected, auto request) {
  key_list selected;
  for (const std::string& key : keys)
    if (selected.size() < 1000 && is_selected(key)) selected.push_back(key);
  std::vector<double> passes;
  for (double total = 0; total < 0.7; total += passes.back())
    passes.push_back(seconds_of([&] { std::ranges::for_each(selected, request); }));
  std::ranges::sort(passes);
  std::printf("%s, ns: %.1f\n", name,
              1e9 * passes[passes.size() / 2] / static_cast<double>(selected.size()));
}

void measure_cache(service& at) {
  const key_list keys = numbered_keys(200'000);
  for (auto first = keys.begin(); first != keys.end(); first += 100)
    static_cast<void>(at.values->get_many(key_list(first, first + 100)));
  const auto get = [&](const std::string& key) { at.values->get(key).or_throw(); };
  const auto is_local = [&](const std::string& key) {
    return at.values->owner(key) == at.member.name();
  };
  measure_requests("local hit", keys, is_local, get);
  measure_requests("remote hit", keys, std::not_fn(is_local), get);
  measure_requests(
      "hit on cluster.owner()", keys, [&](auto& key) { return at.member.owns(key); }, get);
}

void measure_ownership(deployment& all) {
  const key_list keys = numbered_keys(10'000);
  for (service& each : all.members)  // Only the holder acquires a key.
    for (const std::string& key : keys)
      each.keys->enter(key).or_throw();
  service& at = all.members[0];
  const auto enter = [&](const std::string& key) {
    return static_cast<bool>(at.keys->enter(key).or_throw().guard);
  };
  measure_requests("enter() on the holder", keys, enter, enter);
  measure_requests("enter() on another member", keys, std::not_fn(enter), enter);
}

void measure_changes(deployment& all) {
  measure_once("leave", [&] {
    all.members.back().member.leave().or_throw();
    all.await_balance(4);
  });
  all.members.pop_back();
  measure_once("join", [&] {
    all.add();
    all.await_balance(5);
  });
  if (all.has_cache) {
    cache with_defaults(*all.members[0].node, "others", [](const std::string&) { return ""; });
    measure_once("clear", [&] { with_defaults.clear().or_throw(); });
  }
}

/// The last member stops without releasing its lease, as if it had crashed.
void measure_failover_of_ownership(deployment& all) {
  measure_once("failover", [&] {
    all.members.back().leases->stop();
    all.members.back().member.stop();
    all.await_balance(4);
  });
}

/// A cache node that stops notifies its peers, so this replaces the last member with a separate
/// process, and kills that.
void measure_failover_of_cache(deployment& all, char** argv) {
  all.members.back().member.leave().or_throw();
  all.members.pop_back();
  all.await_balance(4);
  std::string variable = "JOIN_AND_WAIT=" + all.seed;
  char* environment[] = {variable.data(), nullptr};
  pid_t victim = 0;
  if (::posix_spawn(&victim, "/proc/self/exe", nullptr, nullptr, argv, environment) != 0)
    throw std::runtime_error("failed to start a process");
  all.await_balance(5);
  std::this_thread::sleep_for(2s);
  measure_once("failover", [&] {
    ::kill(victim, SIGKILL);
    all.await_balance(4);
  });
  ::waitpid(victim, nullptr, 0);
}

}  // namespace

int main(int argc, char** argv) {
  const std::string mode = argc > 1 ? argv[1] : "";
  deployment all{mode == "cache" || mode == "both", mode == "ownership" || mode == "both"};
  if (!all.has_cache && !all.has_ownership) {
    std::fputs("usage: bench_shards cache|ownership|both [SEGMENT_BITS]\n", stderr);
    return 2;
  }
  if (argc > 2)
    all.placement = placement_options::slots(static_cast<unsigned>(std::stoul(argv[2])));
  if (const char* seed = std::getenv("JOIN_AND_WAIT")) {
    all.seed = seed;
    all.started = 100;
    all.add();
    std::this_thread::sleep_for(1min);
    return 0;
  }
  while (all.members.size() < 5)
    all.add();
  all.await_balance(5);
  std::this_thread::sleep_for(2s);
  const struct mallinfo2 heap = ::mallinfo2();
  std::printf("heap of an empty member, MiB: %.1f\n",
              static_cast<double>(heap.uordblks + heap.hblkhd) / 5 / (1 << 20));
  measure_once("idle", [] { std::this_thread::sleep_for(4s); });
  if (all.has_cache) measure_cache(all.members[0]);
  if (all.has_ownership) measure_ownership(all);
  measure_changes(all);
  all.has_ownership ? measure_failover_of_ownership(all) : measure_failover_of_cache(all, argv);
}
