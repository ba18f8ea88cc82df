// What the nodes of a large cache pay to agree on who takes part. Times are virtual, and all
// figures but CPU times depend only on the arguments.
//
//     bench_cache_group NODES [SEED [SHARD_BITS [REPLACEMENTS [MILLISECONDS FOR EACH]]]]
//
// The last line is a rollout with a fault at every fifth replacement, divided by the replacements.
#include <malloc.h>

#include <cstdio>
#include <ctime>

#include "cache/shards/large_cache.hpp"

namespace {

using namespace std::chrono_literals;
using lifering_test::large_cache;

/// Prints what the change costs until all nodes are balanced again, and for at least a second.
void measure(large_cache& world, const char* name, std::size_t times, auto change) {
  for (auto& each : world.nodes)
    each.bytes_sent = 0;
  const auto began = world.now;
  const std::clock_t cpu_start = std::clock();
  change();
  world.run_until_balanced();
  const std::chrono::duration<double> took = world.now - began;
  world.run_for(began + 1s - world.now);

  double running = 0, sum = 0, most = 0;
  for (const auto& each : world.nodes) {
    if (each.machine) ++running;
    const double kilobytes = static_cast<double>(each.bytes_sent / times) / 1e3;
    sum += kilobytes;
    most = std::max(most, kilobytes);
  }
  const double milliseconds = 1e3 * static_cast<double>(std::clock() - cpu_start) / CLOCKS_PER_SEC;
  std::printf("%-8s %10.1f %10.1f %10.1f %14.1f %10.2f\n", name, took.count(), sum / running, most,
              milliseconds / running / static_cast<double>(times),
              static_cast<double>(mallinfo2().uordblks + mallinfo2().hblkhd) / 0x1p20 / running);
  std::fflush(stdout);
}

/// The oldest node goes first. It is the lease delegate, so that role moves with each replacement.
void roll_out(large_cache& world, std::size_t replacements, std::chrono::milliseconds interval) {
  auto oldest = std::size_t{0};
  for (std::size_t done = 0; done < replacements; ++done, ++oldest) {
    while (!world.nodes.at(oldest).machine)
      ++oldest;
    auto& old = world.nodes[oldest];
    world.start();
    done % 10 == 2 ? world.crash(old) : world.leave(old);
    world.run_for(interval * world.random.below(100) / 100);
    auto& victim = world.nodes[oldest + 1 + world.random.below(world.nodes.size() - oldest - 1)];
    if (done % 10 == 7) {  // A freeze, for so long that the others remove the node.
      victim.frozen = true;
      world.run_for(3s);
      world.set_listed(victim, false);
      world.run_for(3s);
      victim.frozen = false;
      world.set_listed(victim, true);
    }
    world.run_for(interval / 2);
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 2) {
    std::fputs("usage: bench_cache_group NODES [SEED [SHARD_BITS [REPLACEMENTS [MS]]]]\n", stderr);
    return 2;
  }
  const auto argument = [&](int index, std::size_t usual) -> std::size_t {
    return index < argc ? std::stoul(argv[index]) : usual;
  };
  large_cache world(argument(2, 1), {{}, /*shard_bits=*/static_cast<unsigned>(argument(3, 14))});
  const std::size_t replacements = argument(4, 10);

  std::puts("            seconds   kB, mean   kB, most   processor ms   heap MiB");
  measure(world, "start", 1, [&] {
    while (world.nodes.size() < argument(1, 0))
      world.start();
  });
  measure(world, "nothing", 1, [] {});
  measure(world, "join", 1, [&] { world.start(); });
  measure(world, "crash", 1, [&] { world.crash(world.nodes.at(3)); });
  measure(world, "leave", 1, [&] {
    world.leave(world.nodes.at(4));
    while (world.nodes[4].machine)
      world.run_for(100ms);
  });
  if (replacements == 0) return 0;
  measure(world, "rollout", replacements,
          [&] { roll_out(world, replacements, std::chrono::milliseconds(argument(5, 3000))); });
}
