// The container of memory_store: a chained hash table for each shard, a heap of all items by their
// last use, and a heap by expiry. An item is a single allocation. With the standard containers it
// would be three, and shards would take about twice as long to move.
//
// The bucket is chosen by the key's token, which a caller has computed anyway to find the shard.
// But a client can compute keys with equal tokens. So a shard in which one chain grows long
// switches to a secret hash function, which is slower, and keeps it until it is empty.
//
// Recency is a heap, not a list, because an item that arrives from another member must be placed
// by its age. Half of a heap's items are leaves, so marking one as used is O(1) on average.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>
#include "cache/store/store.hpp"

#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {

class lru_table {
 public:
  using time_point = base::time_point;
  static constexpr std::uint32_t no_position = UINT32_MAX;

  /// The key and the value follow it in memory.
  struct item {
    shard_id shard;
    std::uint32_t hash;
    std::uint32_t key_size;
    std::uint32_t value_size;
    item* next_in_bucket = nullptr;
    std::uint32_t use_position = 0;
    std::uint32_t expiry_position = no_position;
    time_point expires = time_point::max();
    // For the table's user.
    std::atomic<std::uint16_t> generation = 0;
    bool was_found = false;
    std::atomic<std::uint32_t> read_in_second = 0;

    std::string_view key() const { return {reinterpret_cast<const char*>(this + 1), key_size}; }
    std::string_view value() const { return {key().data() + key_size, value_size}; }
  };

  lru_table() = default;
  lru_table(const lru_table&) = delete;
  lru_table& operator=(const lru_table&) = delete;
  ~lru_table();

  /// Afterwards, a change of one of these shards doesn't disturb a find() in another.
  void reserve_shards(std::size_t count) { shards_.resize(count); }
  item* find(shard_id shard, const hashed_key& key);
  item* find(shard_id shard, std::string_view key) { return find(shard, hashed_key(key)); }
  /// Adds an item. Another item of the same key stays, and is for the caller to erase.
  item& insert(shard_id shard, std::string_view key, std::string_view value, time_point used,
               time_point expires);
  void erase(item& erased) noexcept;

  time_point last_use(const item& of) const noexcept { return by_use_.time_of(of); }
  void set_last_use(item& of, time_point used) noexcept { by_use_.change(of, used); }
  item* least_recently_used() const noexcept { return by_use_.earliest(); }
  item* next_to_expire() const noexcept { return by_expiry_.earliest(); }
  /// In the order of the buckets, which is the same in every run unless the hash is secret.
  std::vector<item*> items_of(shard_id shard);

 private:
  struct index {
    std::vector<item*> buckets;  ///< None, or a power of two that is at least `size`.
    std::uint32_t size = 0;
    bool hashes_secretly = false;

    item*& bucket(std::uint32_t hash) noexcept { return buckets[hash & (buckets.size() - 1)]; }
  };

  /// A binary min-heap by time. Each item knows its position in it.
  class heap {
   public:
    explicit heap(std::uint32_t item::*position) : position_(position) {}

    void add(item& added, time_point time);
    void remove(item& removed) noexcept;
    void change(item& of, time_point time) noexcept { settle(of.*position_, {time, &of}); }
    time_point time_of(const item& of) const noexcept { return slots_[of.*position_].time; }
    item* earliest() const noexcept { return slots_.empty() ? nullptr : slots_.front().owner; }

   private:
    struct slot {
      time_point time;
      item* owner;
    };

    void settle(std::size_t hole, slot moving) noexcept;

    std::uint32_t item::*position_;
    std::vector<slot> slots_;
  };

  std::uint32_t bucket_hash(const index& keys, const hashed_key& key) const;
  void rebuild(shard_id shard, std::size_t bucket_count);
  void switch_to_secret_hash(shard_id shard);

  key_hash secret_hash_;
  std::vector<index> shards_;
  heap by_use_{&item::use_position};
  heap by_expiry_{&item::expiry_position};
};

}  // namespace lifering::cache_detail
