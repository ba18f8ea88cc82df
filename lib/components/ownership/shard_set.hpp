// The mapping from keys to shards, and sets of shards.
#pragma once

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <lifering/ring/hash.hpp>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering::ownership_detail {

using shard_id = std::uint32_t;

inline std::uint32_t hash_of(std::string_view key) noexcept {
  return mix32(crc32(key));
}

/// The key's shard, which is its segment of the cluster ring: the top `bits` bits of its hash.
inline shard_id shard_of(std::string_view key, unsigned bits) noexcept {
  return hash_of(key) >> (32 - bits);
}

/// A bitmap with one bit for each shard. The operands of an operator must have the same size.
class shard_set {
 public:
  shard_set() = default;
  /// An empty set, for 2^`bits` shards.
  explicit shard_set(unsigned bits) : words_(((std::size_t{1} << bits) + 63) / 64) {}

  /// The set of all 2^`bits` shards.
  static shard_set all(unsigned bits) {
    shard_set shards(bits);
    std::ranges::fill(shards.words_, UINT64_MAX >> (64 - std::min(64U, 1U << bits)));
    return shards;
  }

  bool contains(shard_id id) const { return (words_[id / 64] >> (id % 64) & 1) != 0; }
  void insert(shard_id id) { words_[id / 64] |= std::uint64_t{1} << (id % 64); }
  void erase(shard_id id) { words_[id / 64] &= ~(std::uint64_t{1} << (id % 64)); }
  void clear() { std::ranges::fill(words_, 0); }

  bool empty() const {
    return std::ranges::all_of(words_, [](std::uint64_t word) { return word == 0; });
  }

  std::size_t size() const {
    std::size_t count = 0;
    for (const std::uint64_t word : words_)
      count += static_cast<std::size_t>(std::popcount(word));
    return count;
  }

  /// The bitmap, with shard 0 in the lowest bit of the first word.
  std::span<const std::uint64_t> words() const { return words_; }

  /// Calls `visit` with each shard of the set, in ascending order.
  void for_each(auto visit) const {
    for_each_while([&](shard_id id) {
      visit(id);
      return true;
    });
  }
  /// Like for_each() on the difference of the two sets, but needs no temporary set.
  void for_each_except(const shard_set& excluded, auto visit) const {
    for (std::size_t i = 0; i < words_.size(); ++i) {
      for (std::uint64_t rest = words_[i] & ~excluded.words_[i]; rest != 0; rest &= rest - 1)
        visit(first_shard_in(i, rest));
    }
  }
  /// Like for_each(), but stops when `visit` returns false.
  void for_each_while(auto visit) const {
    for (std::size_t i = 0; i < words_.size(); ++i) {
      for (std::uint64_t rest = words_[i]; rest != 0; rest &= rest - 1) {
        if (!visit(first_shard_in(i, rest))) return;
      }
    }
  }

  /// Union, symmetric difference, intersection and difference.
  void operator|=(const shard_set& other) { *this = std::move(*this) | other; }
  friend shard_set operator|(shard_set a, const shard_set& b) {
    return a.combine(b, [](std::uint64_t x, std::uint64_t y) { return x | y; });
  }
  friend shard_set operator^(shard_set a, const shard_set& b) {
    return a.combine(b, [](std::uint64_t x, std::uint64_t y) { return x ^ y; });
  }
  friend shard_set operator&(shard_set a, const shard_set& b) {
    return a.combine(b, [](std::uint64_t x, std::uint64_t y) { return x & y; });
  }
  friend shard_set operator-(shard_set a, const shard_set& b) {
    return a.combine(b, [](std::uint64_t x, std::uint64_t y) { return x & ~y; });
  }

  friend bool operator==(const shard_set&, const shard_set&) = default;

 private:
  static shard_id first_shard_in(std::size_t word_index, std::uint64_t word) {
    return static_cast<shard_id>(word_index * 64) + static_cast<shard_id>(std::countr_zero(word));
  }

  shard_set&& combine(const shard_set& other, auto operation) {
    std::ranges::transform(words_, other.words_, words_.begin(), operation);
    return std::move(*this);
  }

  std::vector<std::uint64_t> words_;
};

}  // namespace lifering::ownership_detail
