#include "cache/store/item_table.hpp"

#include <algorithm>
#include <new>
#include <string>
#include <utility>

#include "base/check.hpp"

namespace lifering::cache_detail {

namespace {

/// A bucket with more items than this is taken as a hash-flooding attack. With random keys, that
/// happens in fewer than one of 10^13 insertions.
constexpr std::size_t max_chain = 16;
/// Most shards have few items, so starting with one cache line of buckets avoids most rebuilds.
constexpr int min_bucket_bits = 3;

using bucket_allocator = std::pmr::polymorphic_allocator<item*>;

}  // namespace

item_table::~item_table() {
  for (const shard_index& index : shards_) {
    for (item* next : index.buckets()) {
      while (next != nullptr)
        ::operator delete(std::exchange(next, next->next_in_bucket));
    }
  }
}

std::uint32_t item_table::secret_hash_of(const hashed_key& key) const {
  return static_cast<std::uint32_t>(secret_hash_(std::string(key.prefix).append(key.suffix)));
}

item* item_table::find(shard_id shard, const hashed_key& key) {
  if (shard >= shards_.size() || shards_[shard].size == 0) return nullptr;
  const std::uint32_t hash = bucket_hash(shards_[shard], key);
  item* current = shards_[shard].bucket(hash);
  for (; current != nullptr; current = current->next_in_bucket) {
    // The key and the value lie in the following cache lines, so fetch those at the same time.
    __builtin_prefetch(reinterpret_cast<const char*>(current) + 64);
    __builtin_prefetch(reinterpret_cast<const char*>(current) + 128);
    __builtin_prefetch(reinterpret_cast<const char*>(current) + 192);
    if (current->hash == hash && key == current->key()) break;
  }
  return current;
}

item& item_table::insert(shard_id shard, std::string_view key, std::string_view value,
                         time_point expires) {
  LIFERING_CHECK(std::in_range<std::uint16_t>(shard) && std::in_range<std::uint16_t>(key.size()) &&
                 std::in_range<std::uint32_t>(value.size()));
  if (shard >= shards_.size()) shards_.resize(shard + 1);
  shard_index& index = shards_[shard];
  if (index.size == index.buckets().size()) {
    rebuild(shard, std::max(index.bucket_bits + 1, min_bucket_bits));
  } else if (index.bucket_bits > min_bucket_bits && index.size < index.buckets().size() / 8 * 3) {
    // The shards of a full store vary in size. Each would otherwise keep the buckets of its peak.
    rebuild(shard, index.bucket_bits - 1);
  }
  const std::uint32_t hash = bucket_hash(index, hashed_key::of(key, format_));

  auto* storage = static_cast<char*>(::operator new(sizeof(item) + key.size() + value.size()));
  key.copy(storage + sizeof(item), key.size());
  value.copy(storage + sizeof(item) + key.size(), value.size());
  item* added = new (storage) item{.hash = hash,
                                   .value_size = static_cast<std::uint32_t>(value.size()),
                                   .key_size = static_cast<std::uint16_t>(key.size()),
                                   .shard = static_cast<std::uint16_t>(shard)};
  added->next_in_bucket = std::exchange(index.bucket(added->hash), added);
  added->expires = expires;
  ++index.size;
  if (expires != time_point::max()) by_expiry_.add(*added, expires);

  std::size_t chain = 0;
  for (const item* current = added; current != nullptr; current = current->next_in_bucket)
    ++chain;
  if (chain > max_chain && !std::exchange(index.uses_secret_hash, true))
    rebuild(shard, index.bucket_bits);
  return *added;
}

void item_table::erase(item& erased) noexcept {
  shard_index& index = shards_[erased.shard];
  item** link = &index.bucket(erased.hash);
  while (*link != &erased)
    link = &(*link)->next_in_bucket;
  *link = erased.next_in_bucket;
  // Free the buckets of an empty shard, which has probably moved to another node.
  if (--index.size == 0) free_buckets(std::exchange(index, {}));
  if (erased.expires != time_point::max()) by_expiry_.remove(erased);
  ::operator delete(&erased);
}

// Collects the first item of every bucket, then the second ones, and so on. That lets the CPU
// fetch many items from memory in parallel.
std::vector<item*> item_table::items_of(shard_id shard) {
  if (shard >= shards_.size()) return {};
  const std::span<item*> buckets = shards_[shard].buckets();
  std::vector<item*> all(buckets.begin(), buckets.end());
  std::erase(all, nullptr);
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (item* next = all[i]->next_in_bucket) all.push_back(next);
  }
  return all;
}

void item_table::rebuild(shard_id shard, int bucket_bits) {
  const std::vector<item*> all = items_of(shard);
  shard_index& index = shards_[shard];
  item** const storage = bucket_allocator(&bucket_pool_).allocate(std::size_t{1} << bucket_bits);
  free_buckets(index);
  index.first_bucket = storage;
  index.bucket_bits = static_cast<std::uint8_t>(bucket_bits);
  std::ranges::fill(index.buckets(), nullptr);
  for (item* each : all) {
    if (index.uses_secret_hash)
      each->hash = bucket_hash(index, hashed_key::of(each->key(), format_));
    each->next_in_bucket = std::exchange(index.bucket(each->hash), each);
  }
}

void item_table::free_buckets(const shard_index& index) noexcept {
  if (index.first_bucket != nullptr)
    bucket_allocator(&bucket_pool_).deallocate(index.first_bucket, index.buckets().size());
}

}  // namespace lifering::cache_detail
