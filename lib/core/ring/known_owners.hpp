// The first nodes of each segment's preference list, as far as lookups have computed them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "base/containers/pages.hpp"
#include "ring/point.hpp"

namespace lifering::ring_detail {

/// Any thread may read and write without a lock. All threads compute the same list for a segment,
/// so each number that one of them has stored is correct on its own.
class known_owners {
 public:
  static constexpr std::size_t max_length = 8;

  /// The list of one segment.
  class list {
   public:
    list() = default;
    explicit list(std::span<std::uint16_t> numbers) noexcept : numbers_(numbers) {}

    /// How many nodes it can remember.
    std::size_t capacity() const noexcept { return numbers_.size(); }

    /// Returns no_node if that position is unknown.
    node_number at(std::size_t position) const noexcept {
      if (position >= numbers_.size()) return no_node;
      return __atomic_load_n(&numbers_[position], __ATOMIC_RELAXED);
    }

    void remember(std::size_t position, node_number number) const noexcept {
      if (position >= numbers_.size()) return;
      __atomic_store_n(&numbers_[position], static_cast<std::uint16_t>(number), __ATOMIC_RELAXED);
    }

   private:
    std::span<std::uint16_t> numbers_;
  };

  /// Remembers nothing.
  known_owners() = default;

  /// Reserves the address space now, because a lookup must not allocate. The system provides each
  /// page when a lookup first uses it.
  known_owners(unsigned segment_bits, std::size_t nodes)
      : shift_(32 - segment_bits),
        length_(length_for(segment_bits, nodes)),
        numbers_(length_ << segment_bits, base::page_allocation::on_demand) {}

  list of(std::uint32_t hash) const noexcept {
    return list({numbers_.data() + length_ * (hash >> shift_), length_});
  }

  /// The memory that it takes once every segment has been looked up.
  std::size_t bytes() const noexcept { return (length_ * sizeof(std::uint16_t)) << (32 - shift_); }

 private:
  static std::size_t length_for(unsigned segment_bits, std::size_t nodes) noexcept {
    if (nodes < 2 || nodes > UINT16_MAX) return 0;
    return segment_bits <= 18 && nodes > max_length / 2 ? max_length : max_length / 2;
  }

  unsigned shift_ = 31;
  std::size_t length_ = 0;  ///< How many nodes are remembered for each segment.
  base::pages<std::uint16_t> numbers_;
};

}  // namespace lifering::ring_detail
