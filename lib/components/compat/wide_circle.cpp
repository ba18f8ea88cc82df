// Maps 64-bit points to distinct 32-bit ones in the same order.
#include "compat/wide_circle.hpp"

#include <algorithm>
#include <bit>
#include <numeric>

namespace lifering::compat {

wide_circle::wide_circle(std::vector<wide_point> wide, std::vector<ring_detail::point>& points) {
  std::ranges::stable_sort(wide, {}, &wide_point::hash);
  wide.erase(std::unique(wide.begin(), wide.end(),
                         [](const wide_point& a, const wide_point& b) { return a.hash == b.hash; }),
             wide.end());
  std::vector<std::uint64_t> narrowed;
  for (const wide_point& each : wide) {
    const std::uint64_t free = narrowed.empty() ? 0 : narrowed.back() + 1;
    narrowed.push_back(std::max(each.hash >> 32, free));
    wide_hashes_.push_back(each.hash);
  }
  // Making the hashes distinct may have pushed the last points to 2^32 or beyond. Move them back
  // into range, and their predecessors too where they would collide.
  std::uint64_t end = std::uint64_t{1} << 32;
  for (std::size_t i = narrowed.size(); i-- > 0 && narrowed[i] >= end; end = narrowed[i]) {
    narrowed[i] = end - 1;
  }
  for (std::size_t i = 0; i < wide.size(); ++i) {
    narrow_hashes_.push_back(static_cast<std::uint32_t>(narrowed[i]));
    points.push_back({narrow_hashes_[i], wide[i].owner});
  }
  // Index the points by their top bits, with one to two buckets for each point.
  const auto bits = std::max(1U, static_cast<unsigned>(std::bit_width(wide_hashes_.size())));
  shift_ = 64 - bits;
  buckets_.assign((std::size_t{1} << bits) + 1, 0);
  for (const std::uint64_t hash : wide_hashes_) {
    ++buckets_[(hash >> shift_) + 1];
  }
  std::partial_sum(buckets_.begin(), buckets_.end(), buckets_.begin());
}

std::uint32_t wide_circle::narrow(std::uint64_t hash) const noexcept {
  std::size_t next = buckets_[hash >> shift_];
  while (next < wide_hashes_.size() && wide_hashes_[next] < hash) {
    ++next;
  }
  const std::uint64_t upper = hash >> 32;
  const std::uint64_t first = next == 0 ? 0 : std::uint64_t{narrow_hashes_[next - 1]} + 1;
  const std::uint64_t last = next == wide_hashes_.size() ? ~std::uint32_t{0} : narrow_hashes_[next];
  // Keep the key's 32-bit hash between those of its two neighbouring points. If the preceding point
  // is at 2^32 - 1, there is no room after it, so the key wraps around to 0.
  return first > last ? 0 : static_cast<std::uint32_t>(std::clamp(upper, first, last));
}

std::size_t wide_circle::bytes() const noexcept {
  return wide_hashes_.capacity() * sizeof(wide_hashes_[0]) +
         narrow_hashes_.capacity() * sizeof(narrow_hashes_[0]) +
         buckets_.capacity() * sizeof(buckets_[0]);
}

}  // namespace lifering::compat
