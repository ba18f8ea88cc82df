// The container of memory_store: a chained hash table for each shard, and a heap of the items by
// expiry. An item is a single allocation. With the standard containers it would be three, and
// shards would take about twice as long to move.
//
// The bucket follows from the key's ring hash, which the caller has already computed to find the
// shard. But a client can compute keys with equal hashes. So a shard in which one chain grows long
// switches to a slower, secret hash function, until the shard is empty again.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string_view>
#include <vector>

#include "cache/store/compacting_pool.hpp"
#include "cache/store/item.hpp"
#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {

/// A hash table of entries that can also find the next to expire.
class item_table {
 public:
  using time_point = base::time_point;

  /// The memory that an item requires in the table, beside its key and value. It consists of:
  ///   - The item's header.
  ///   - An allowance for the padding of its slot in the pool.
  ///   - A slot in the heap by expiry.
  ///   - Three buckets, since a shard's table shrinks when it has more than that for each item.
  static constexpr std::size_t bytes_per_item =
      sizeof(item) + 16 + sizeof(item_heap::slot) + 3 * sizeof(void*);

  explicit item_table(key_format format = key_format::plain) : format_(format) {}
  item_table(const item_table&) = delete;
  item_table& operator=(const item_table&) = delete;

  key_format format() const noexcept { return format_; }

  /// Allocates the shards' indexes in advance, so that a change in one of these shards doesn't
  /// disturb a concurrent find() in another.
  void reserve_shards(std::size_t count) { shards_.resize(count); }
  /// Begins to load the index of a reserved shard into the CPU's cache. Any thread may call this.
  void prefetch(shard_id shard) const noexcept { __builtin_prefetch(&shards_[shard]); }
  item* find(shard_id shard, const hashed_key& key);
  item* find(shard_id shard, std::string_view key) {
    return find(shard, hashed_key::of(key, format_));
  }
  /// Adds an item. If there is another item with the same key, the caller must erase that one.
  /// Returns null if the system refuses the memory.
  item* insert(shard_id shard, std::string_view key, std::string_view value, time_point expires);
  void erase(item& erased) noexcept;
  /// Compacts the items and the buckets; see compacting_pool::compact(). The buckets' holes may
  /// take another quarter of `max_hole_bytes`. Calls `before_change` before anything in a shard
  /// moves, and `on_moved` with each item at its new address.
  void compact(std::size_t max_hole_bytes, std::size_t enough_bytes,
               const std::function<void(shard_id)>& before_change,
               const std::function<void(item&)>& on_moved);

  item* next_to_expire() const noexcept { return by_expiry_.earliest(); }
  /// Returns the shard's items in the order of their buckets. That order is the same in every run,
  /// unless the shard uses the secret hash function.
  std::vector<item*> items_of(shard_id shard);
  /// Returns the first item of the cursor's bucket, or null, and advances the cursor.
  const item* scan(shard_id shard, scan_cursor& cursor);

 private:
  /// The hash table of one shard. It is small, so that more of them stay in the CPU's cache.
  struct shard_index {
    item** first_bucket = nullptr;  ///< Allocated from `bucket_pool_`. Null if the shard is empty.
    std::uint32_t size = 0;         ///< The number of items in the shard.
    std::uint8_t bucket_bits = 0;   ///< There are 2^bucket_bits buckets.
    /// The shard has switched to SipHash, because its keys collided suspiciously often.
    bool uses_secret_hash = false;

    std::span<item*> buckets() const noexcept {
      return {first_bucket, first_bucket == nullptr ? 0 : std::size_t{1} << bucket_bits};
    }
    item*& bucket(std::uint32_t hash) noexcept {
      return first_bucket[hash & ((std::size_t{1} << bucket_bits) - 1)];
    }
  };

  std::uint32_t bucket_hash(const shard_index& index, const hashed_key& key) const {
    return index.uses_secret_hash ? secret_hash_of(key) : key.hash;
  }
  [[gnu::cold]] std::uint32_t secret_hash_of(const hashed_key& key) const;
  /// Returns an item that is in no bucket yet, or null if the system refuses the memory.
  item* create(shard_id shard, std::string_view key, std::string_view value, time_point expires);
  /// The pointer to the item in its bucket's chain.
  item*& link_to(const item& linked) noexcept;
  /// Redistributes the shard's items over a new array of buckets. If the system refuses the memory,
  /// the shard keeps its array and its hash function.
  void rebuild(shard_index& index, int bucket_bits, bool uses_secret_hash);
  void shrink_buckets(shard_index& index) noexcept;
  void free_buckets(const shard_index& index) noexcept;

  const key_format format_;
  /// Hashes the keys of the shards that seem to be under a hash-flooding attack.
  detail::secret_hash secret_hash_;
  compacting_pool item_pool_;
  /// Keeps the arrays of buckets together. Scattered among the items, they would cost each lookup a
  /// TLB miss.
  compacting_pool bucket_pool_;
  std::vector<shard_index> shards_;
  item_heap by_expiry_{&item::expiry_position};
};

}  // namespace lifering::cache_detail
