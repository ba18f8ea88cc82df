// Adds up costs by segment, from any number of threads and without a lock.
//
// Every segment has a counter in one large table. That alone would make all threads fight for the
// cache line of a hot tenant. So in each round the first segment that arrives at one of a few
// *slots* occupies it, and a hot segment is nearly always the first. A slot has a separate counter
// for each group of threads. It also keeps the key that occupied it, which names the tenant.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "balancer/machine.hpp"

namespace lifering::balancer_detail {

class counter {
 public:
  static constexpr std::size_t name_max = 100;

  explicit counter(std::size_t segments) : table_(segments) {}

  void add(std::uint32_t segment, std::string_view key, std::uint32_t cost) noexcept {
    const std::size_t slot = segment % slots;
    std::uint32_t occupant = occupants_[slot].load(std::memory_order_relaxed);
    // (1) The acquire pairs with (4): collect() has finished reading the previous name.
    if (occupant == vacant &&
        occupants_[slot].compare_exchange_strong(occupant, filling, std::memory_order_acquire,
                                                 std::memory_order_relaxed)) {
      names_[slot].size = key.copy(names_[slot].bytes.data(), name_max);
      occupant = first_segment + segment;
      occupants_[slot].store(occupant, std::memory_order_release);  // (2) Pairs with (3).
    }
    auto& sum = occupant == first_segment + segment ? stripes_[stripe()][slot] : table_[segment];
    sum.fetch_add(cost, std::memory_order_relaxed);
  }

  struct harvest {
    std::vector<segment_load> loads;
    std::map<std::uint32_t, std::string> names;  ///< A key of each segment that occupied a slot.
  };

  /// Returns the costs since the last call, divided by `seconds`. Only one thread may call it. No
  /// cost is lost, but an add() that overlaps this call may count for its slot's next occupant.
  harvest collect(double seconds) {
    harvest result;
    for (std::size_t slot = 0; slot < slots; ++slot) {
      const std::uint32_t occupant = occupants_[slot].load(std::memory_order_acquire);  // (3)
      if (occupant < first_segment) continue;
      const std::uint32_t segment = occupant - first_segment;
      result.names[segment].assign(names_[slot].bytes.data(), names_[slot].size);
      for (auto& each : stripes_)
        table_[segment] += each[slot].exchange(0, std::memory_order_relaxed);
      occupants_[slot].store(vacant, std::memory_order_release);  // (4)
    }
    for (std::uint32_t segment = 0; segment < table_.size(); ++segment) {
      if (table_[segment].load(std::memory_order_relaxed) == 0) continue;
      const std::uint64_t cost = table_[segment].exchange(0, std::memory_order_relaxed);
      result.loads.push_back({segment, static_cast<double>(cost) / seconds});
    }
    return result;
  }

 private:
  static constexpr std::size_t slots = 1024;
  static constexpr unsigned stripe_count = 16;
  enum : std::uint32_t { vacant, filling, first_segment };  ///< The values of `occupants_`.

  /// The group of the calling thread. Threads get the groups in turn.
  static unsigned stripe() noexcept {
    static std::atomic<unsigned> threads = 0;
    thread_local const unsigned own = threads++ % stripe_count;
    return own;
  }

  struct name {
    std::array<char, name_max> bytes;
    std::size_t size;
  };

  std::vector<std::atomic<std::uint64_t>> table_;
  std::array<std::atomic<std::uint32_t>, slots> occupants_{};
  std::array<std::array<std::atomic<std::uint64_t>, slots>, stripe_count> stripes_{};
  std::array<name, slots> names_{};
};

}  // namespace lifering::balancer_detail
