// Maps the numbered slots of another system onto our circle of 2^32 hashes. Each slot gets one
// range of hashes, and the ranges are as equal in size as possible.
#pragma once

#include <cstdint>
#include <vector>

#include "ring/foreign.hpp"

namespace lifering::compat {

class even_slots {
 public:
  explicit constexpr even_slots(std::uint32_t count) noexcept
      : count_(count), step_(count < 2 ? 0 : (~std::uint64_t{0} - (count - 1)) / count + 1) {}

  std::uint32_t count() const noexcept { return count_; }

  /// The first hash of a slot, which must be below count(). That is slot / count of the way around
  /// the circle; a multiplication replaces the division.
  constexpr std::uint32_t first_hash(std::uint32_t slot) const noexcept {
    return static_cast<std::uint32_t>((slot * step_) >> 32);
  }

  /// Appends one point at the end of each run of consecutive slots that have the same owner.
  /// `owner(slot)` returns the node number of a slot's owner.
  template <class Owner>
  void append(std::vector<ring_detail::point>& points, Owner owner) const {
    for (std::uint32_t slot = 0; slot < count_; ++slot) {
      const std::uint32_t current = owner(slot);
      if (slot + 1 == count_) {
        points.push_back({~std::uint32_t{0}, current});
      } else if (current != owner(slot + 1)) {
        points.push_back({first_hash(slot + 1) - 1, current});
      }
    }
  }

 private:
  std::uint32_t count_;
  std::uint64_t step_;  ///< 2^64 / count, rounded down.
};

}  // namespace lifering::compat
