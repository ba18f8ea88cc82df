// One member of a lifering::cache with values of 100 bytes, for bench_loader.py.
//
//     bench_loader INDEX MEMBERS MEBIBYTES REPLICAS [joining]
//
// It prints a line when it has started, responds to each command on stdin with a number, and hands
// its entries off at the end of the input.
//   settle                              waits until all members have their shares
//   keys PREFIX COUNT all|own|foreign   chooses keys by their owner; prints how many
//   shuffle                             puts the keys into a random order
//   get PASSES THREADS                  gets each key once in each pass; prints the seconds
//   many SIZE                           gets the keys with get_many(), so many at a time
//   failures MILLISECONDS               gets all keys concurrently, one per call; prints how many
//   fail start MILLISECONDS                  begins a get of each key, and doesn't wait for it
//   loader MILLISECONDS                 makes each load take so long, or with -1 fail immediately
//   loads                               prints how often the loader has been called
#include <algorithm>
#include <atomic>
#include <future>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/cluster/monitor.hpp>
#include <random>
#include <span>
#include <thread>

namespace {

using namespace std::chrono_literals;

std::string address(unsigned long index) {
  return "127.0.0.1:" + std::to_string(7700 + index);
}

// The threads divide each pass between them, and take another slice in each, so all use all keys.
double get(lifering::cache& cache, std::span<const std::string> keys, std::size_t passes,
           std::size_t threads) {
  const auto began = std::chrono::steady_clock::now();
  std::vector<std::jthread> running;
  for (std::size_t thread = 0; thread < threads; ++thread) {
    running.emplace_back([=, &cache] {
      for (std::size_t pass = 0; pass < passes; ++pass) {
        const std::size_t slice = (thread + pass) % threads;
        const std::size_t end = (slice + 1) * keys.size() / threads;
        for (std::size_t i = slice * keys.size() / threads; i < end; ++i) {
          if (const auto value = cache.get(keys[i]); !value) value.or_throw();
        }
      }
    });
  }
  running.clear();
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count();
}

// Returns how many of the gets have failed, or 0 immediately unless it `waits`.
std::size_t start_gets(lifering::cache& cache, std::span<const std::string> keys,
                       std::chrono::milliseconds timeout, bool waits) {
  std::vector<std::future<bool>> failures;
  for (const std::string& key : keys) {
    std::promise<bool> failed;
    failures.push_back(failed.get_future());
    cache.get(key, timeout,
              [kept = std::move(failed)](const auto& value) mutable { kept.set_value(!value); });
  }
  return static_cast<std::size_t>(
      std::ranges::count_if(failures, [&](auto& each) { return waits && each.get(); }));
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 5 && argc != 6) {
    std::cerr << "usage: bench_loader INDEX MEMBERS MEBIBYTES REPLICAS [joining]\n";
    return 2;
  }
  const auto argument = [&](int position) { return std::stoul(argv[position]); };
  const std::string name = argv[1];
  lifering::options options{.name = name,
                            .cluster = "bench",
                            .bind = address(argument(1)),
                            .level = lifering::log_level::error};
  lifering::cluster cluster(options);
  lifering::detail::open_port(cluster);
  if (argc != 6) cluster.serve();
  lifering::cache_node caches(
      cluster, {.memory = argument(3) << 20, .replicas = static_cast<unsigned>(argument(4))});
  std::atomic<long> load_time = 0;
  const auto load = [&](const std::string&) {
    if (load_time < 0) throw std::runtime_error("wrong password");
    for (const auto began = std::chrono::steady_clock::now();
         std::chrono::steady_clock::now() < began + load_time.load() * 1ms;)
      std::this_thread::sleep_for(5ms);
    return std::string(100, 'x');
  };
  // groupcache has no expiry.
  lifering::cache cache(caches, "bench", load, {.expiry = std::chrono::milliseconds::max()});
  std::cout << 0 << std::endl;

  std::vector<std::string> keys;
  for (std::string command; std::cin >> command;) {
    if (command == "settle") {
      if (argument(2) > 1)
        lifering::monitor(cluster).join({address((argument(1) + 1) % argument(2))}, 30s).or_throw();
      while (caches.stats().nodes < argument(2))
        std::this_thread::sleep_for(10ms);
      caches.wait_balanced(30s).or_throw();
      std::cout << 0 << std::endl;
    } else if (command == "keys") {
      std::string prefix, which;
      int count = 0;
      std::cin >> prefix >> count >> which;
      keys.clear();
      for (int i = 0; i < count; ++i) {
        const std::string key = prefix + std::to_string(i);
        if (which == "all" || (cache.owner(key) == name) == (which == "own")) keys.push_back(key);
      }
      std::cout << keys.size() << std::endl;
    } else if (command == "shuffle") {
      std::ranges::shuffle(keys, std::mt19937(1));
      std::cout << 0 << std::endl;
    } else if (command == "get") {
      std::size_t passes = 0, threads = 0;
      std::cin >> passes >> threads;
      std::cout << get(cache, keys, passes, threads) << std::endl;
    } else if (command == "many") {
      std::ptrdiff_t size = 0;
      std::cin >> size;
      for (auto next = keys.begin(); next != keys.end();) {
        const auto first = std::exchange(next, std::ranges::next(next, size, keys.end()));
        for (const auto& value : cache.get_many({first, next}))
          value.or_throw();
      }
      std::cout << 0 << std::endl;
    } else if (command == "failures" || command == "start") {
      long timeout = 0;
      std::cin >> timeout;
      std::cout << start_gets(cache, keys, timeout * 1ms, command == "failures") << std::endl;
    } else if (command == "loader") {
      long time = 0;
      std::cin >> time;
      std::cout << (load_time = time) << std::endl;
    } else {
      std::cout << cache.stats().loads << std::endl;
    }
  }
  load_time = 0;
  cluster.leave(30s).or_throw();
}
