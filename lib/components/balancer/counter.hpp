// Adds up the costs of requests for each ring segment, from any number of threads, without a lock.
//
// Every segment has an atomic counter. If each request wrote to one, the threads of a busy member
// would spend their time passing cache lines to each other. So a busy member counts a random
// sample. A cost below the current *step* is counted as one whole step with the probability
// cost / step, and is otherwise skipped, which leaves the expected sums exact. This is threshold
// sampling (Duffield, Lund and Thorup, 2005). A skipped request writes no shared memory, and its
// key is not even hashed.
//
// The step begins at 1 in each round, and grows with the total of the round's costs. So the first
// 8,000 to 16,000 requests of a round are all counted, but only about 90,000 of ten million. The
// standard error of any sum stays below 1 % of the total.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <lifering/ring.hpp>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "balancer/own_segments.hpp"
#include "base/rng.hpp"

namespace lifering::balancer_detail {

/// Adds up the costs of requests for each ring segment. Any thread may add a cost.
class counter {
 public:
  static constexpr std::size_t max_key_bytes = 100;  ///< Longer keys are cut in the metrics.

  explicit counter(const placement_options& placement)
      : empty_ring_(hash_ring(placement).snapshot()),
        sums_(std::size_t{1} << placement.segment_bits) {}

  void add(std::string_view key, std::uint64_t cost) noexcept {
    const std::uint64_t step = step_.load(std::memory_order_relaxed);
    const std::uint64_t random = random_bits();
    if ((random & (step - 1)) >= cost) return;
    cost = std::max(cost, step);
    const std::uint32_t segment = empty_ring_.segment(key);
    sums_[segment].fetch_add(cost, std::memory_order_relaxed);
    remember_name(segment, key);

    // Update the round's total, which determines the sampling step. Writing the shared `total_` is
    // slow, so only one in 16 calls, chosen at random, does it, and adds 16 times its cost. The
    // total may be inexact, because it affects only the sampling rate and not the expected sums.
    if (random >> 60 != 0) return;
    const std::uint64_t total = total_.fetch_add(16 * cost, std::memory_order_relaxed) + 16 * cost;
    if (total / steps_per_total >= 2 * step)
      step_.store(std::bit_floor(total / steps_per_total), std::memory_order_relaxed);
  }

  struct round_totals {
    /// The load of each segment that had any requests.
    std::vector<segment_load> loads;
    /// For some of the segments, one of the requested keys. The metrics show it as a readable label
    /// (the tenant's name) for the segment.
    std::map<std::uint32_t, std::string> names;
  };

  /// Returns the costs since the last call, divided by `seconds`. Only one thread may call it.
  round_totals collect(double seconds) {
    round_totals result;
    for (name_slot& each : names_) {
      // Pairs with the release in remember_name(), so the key of a filled slot is complete.
      if (each.state.load(std::memory_order_acquire) != slot_state::filled) continue;
      result.names[each.segment].assign(each.bytes.data(), each.size);
      // Pairs with the acquire in remember_name(), which may now overwrite the key.
      each.state.store(slot_state::vacant, std::memory_order_release);
    }
    for (std::uint32_t segment = 0; segment < sums_.size(); ++segment) {
      if (sums_[segment].load(std::memory_order_relaxed) == 0) continue;
      const std::uint64_t cost = sums_[segment].exchange(0, std::memory_order_relaxed);
      result.loads.push_back({segment, static_cast<double>(cost) / seconds});
    }
    total_.store(0, std::memory_order_relaxed);
    step_.store(1, std::memory_order_relaxed);
    return result;
  }

 private:
  /// The sampling step is about the round's total cost divided by this number.
  static constexpr std::uint64_t steps_per_total = 8192;

  enum class slot_state : std::uint8_t { vacant, filling, filled };

  /// A sample key of one segment, which the metrics show as the name of its tenant.
  struct name_slot {
    std::atomic<slot_state> state;
    std::uint32_t segment;
    std::size_t size;  ///< The length of the key in `bytes`.
    std::array<char, max_key_bytes> bytes;
  };

  static std::uint64_t random_bits() noexcept {
    static std::atomic<std::uint64_t> threads = 0;
    thread_local base::rng random(threads++);
    return random.next();
  }

  /// Stores a key as a readable label for its segment in the metrics. Many segments share each
  /// slot, and the first request of a round fills it. That is nearly always a request for a busy
  /// segment, and only the busiest segments are shown.
  void remember_name(std::uint32_t segment, std::string_view key) noexcept {
    name_slot& slot = names_[segment % names_.size()];
    slot_state state = slot.state.load(std::memory_order_relaxed);
    // The acquire pairs with the release in collect(), which has finished reading the previous key.
    if (state != slot_state::vacant ||
        !slot.state.compare_exchange_strong(state, slot_state::filling, std::memory_order_acquire,
                                            std::memory_order_relaxed)) {
      return;
    }
    slot.segment = segment;
    slot.size = key.copy(slot.bytes.data(), max_key_bytes);
    // Pairs with the acquire in collect(), which may now read the key.
    slot.state.store(slot_state::filled, std::memory_order_release);
  }

  /// A ring without members, used only to map keys to segments. That is cheaper than taking a view
  /// of the cluster's current ring for each request.
  const ring_snapshot empty_ring_;
  std::vector<std::atomic<std::uint64_t>> sums_;  ///< The counted cost of each segment.
  /// Costs below this power of two are sampled at random; the others are always counted.
  std::atomic<std::uint64_t> step_ = 1;
  /// An estimate of this round's total cost. It is written often, so it has its own cache line.
  alignas(64) std::atomic<std::uint64_t> total_ = 0;
  alignas(64) std::array<name_slot, 1024> names_{};
};

}  // namespace lifering::balancer_detail
