// The container of memory_store: a chained hash table for each shard, and one list of all items by
// recency. Both are intrusive, so that an item is one allocation. With the standard containers it
// is three, and shards take about twice as long to move.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/store.hpp>
#include <string_view>
#include <vector>

#include "shards/key_hash.hpp"

namespace lifering::shards::detail {

class lru_table {
 public:
  using time_point = std::chrono::steady_clock::time_point;

  /// The key and the value follow it in memory.
  struct item {
    shard_id shard;
    std::uint32_t hash;
    std::uint32_t key_size;
    std::uint32_t value_size;
    time_point expires;
    item* next_in_bucket = nullptr;
    item* newer = nullptr;
    item* older = nullptr;

    std::string_view key() const { return {reinterpret_cast<const char*>(this + 1), key_size}; }
    std::string_view value() const { return {key().data() + key_size, value_size}; }
  };

  lru_table() = default;
  lru_table(const lru_table&) = delete;
  lru_table& operator=(const lru_table&) = delete;
  ~lru_table();

  item* find(shard_id shard, std::string_view key) noexcept;
  /// Adds the newest item. Another item of the same key stays, and is for the caller to erase.
  void insert(shard_id shard, std::string_view key, std::string_view value, time_point expires);
  void erase(item& erased) noexcept;
  void make_newest(item& used) noexcept;
  item* oldest() noexcept { return oldest_; }
  /// Sorted by key, so that nothing outside depends on the random hash.
  std::vector<item*> items_of(shard_id shard);

 private:
  struct index {
    std::vector<item*> buckets;  ///< None, or a power of two that is at least `size`.
    std::size_t size = 0;

    item*& bucket(std::uint32_t hash) noexcept { return buckets[hash & (buckets.size() - 1)]; }
  };

  std::uint32_t bucket_hash(std::string_view key) const noexcept {
    return static_cast<std::uint32_t>(hash_(key));
  }
  std::vector<item*> unsorted_items_of(shard_id shard);
  void grow(shard_id shard);
  void link_as_newest(item& added) noexcept;
  void unlink(item& removed) noexcept;

  key_hash hash_;
  std::vector<index> shards_;
  item* newest_ = nullptr;
  item* oldest_ = nullptr;
};

}  // namespace lifering::shards::detail
