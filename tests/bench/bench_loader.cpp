// One member of a lifering::cache with values of 100 bytes, for bench_loader.py.
//
//     bench_loader INDEX MEMBERS MEBIBYTES REPLICAS
//
// It prints a line when it has started, answers each command on stdin with a number, and hands its
// entries over at the end of the input.
//   settle                              waits until all members have their shares
//   keys PREFIX COUNT all|own|foreign   chooses keys by their owner; answers how many
//   shuffle                             puts the keys into a random order
//   get PASSES THREADS                  gets each key once in each pass; answers the seconds
//   loads                               answers how often the loader has been called
#include <algorithm>
#include <iostream>
#include <lifering/cache.hpp>
#include <random>
#include <span>
#include <thread>

namespace {

using namespace std::chrono_literals;

std::string address(unsigned long index) {
  return "127.0.0.1:" + std::to_string(7700 + index);
}

// The threads divide each pass between them, and take another part in each, so all use all keys.
double get(lifering::cache& cache, std::span<const std::string> keys, std::size_t passes,
           std::size_t threads) {
  const auto began = std::chrono::steady_clock::now();
  std::vector<std::jthread> running;
  for (std::size_t thread = 0; thread < threads; ++thread) {
    running.emplace_back([=, &cache] {
      for (std::size_t pass = 0; pass < passes; ++pass) {
        const std::size_t part = (thread + pass) % threads;
        const std::size_t end = (part + 1) * keys.size() / threads;
        for (std::size_t i = part * keys.size() / threads; i < end; ++i) {
          if (const auto value = cache.get(keys[i]); !value) value.or_throw();
        }
      }
    });
  }
  running.clear();
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 5) {
    std::cerr << "usage: bench_loader INDEX MEMBERS MEBIBYTES REPLICAS\n";
    return 2;
  }
  const auto argument = [&](int position) { return std::stoul(argv[position]); };
  const std::string name = argv[1];
  lifering::cluster cluster({.name = name,
                             .cluster = "bench",
                             .bind = address(argument(1)),
                             .level = lifering::log_level::error});
  cluster.start();
  lifering::cache_node caches(
      cluster, {.memory = argument(3) << 20, .replicas = static_cast<unsigned>(argument(4))});
  lifering::cache cache(caches, "bench", [](const std::string&) { return std::string(100, 'x'); });
  std::cout << 0 << std::endl;

  std::vector<std::string> keys;
  for (std::string command; std::cin >> command;) {
    if (command == "settle") {
      if (argument(2) > 1) cluster.join({address((argument(1) + 1) % argument(2))}, 30s).or_throw();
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
    } else {
      std::cout << cache.stats().loads << std::endl;
    }
  }
  caches.leave(30s).or_throw();
  static_cast<void>(cluster.leave(2s));
}
