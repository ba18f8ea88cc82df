#include "cache/store/lru_table.hpp"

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

using bucket_allocator = std::pmr::polymorphic_allocator<lru_table::item*>;

}  // namespace

lru_table::~lru_table() {
  for (const auto& each : by_use_.slots())
    ::operator delete(each.entry);
}

std::uint32_t lru_table::secret_hash_of(const hashed_key& key) const {
  return static_cast<std::uint32_t>(secret_hash_(std::string(key.prefix).append(key.suffix)));
}

lru_table::item* lru_table::find(shard_id shard, const hashed_key& key) {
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

lru_table::item& lru_table::insert(shard_id shard, std::string_view key, std::string_view value,
                                   time_point used, time_point expires) {
  LIFERING_CHECK(std::in_range<std::uint32_t>(key.size() + value.size()));
  if (shard >= shards_.size()) shards_.resize(shard + 1);
  shard_index& index = shards_[shard];
  if (index.size == index.buckets().size())
    rebuild(shard, std::max(index.bucket_bits + 1, min_bucket_bits));
  const std::uint32_t hash = bucket_hash(index, hashed_key::of(key, format_));

  auto* storage = static_cast<char*>(::operator new(sizeof(item) + key.size() + value.size()));
  key.copy(storage + sizeof(item), key.size());
  value.copy(storage + sizeof(item) + key.size(), value.size());
  item* added = new (storage) item{shard, hash, static_cast<std::uint32_t>(key.size()),
                                   static_cast<std::uint32_t>(value.size())};
  added->next_in_bucket = std::exchange(index.bucket(added->hash), added);
  added->expires = expires;
  ++index.size;
  by_use_.add(*added, used);
  if (expires != time_point::max()) by_expiry_.add(*added, expires);

  std::size_t chain = 0;
  for (const item* current = added; current != nullptr; current = current->next_in_bucket)
    ++chain;
  if (chain > max_chain && !std::exchange(index.uses_secret_hash, true))
    rebuild(shard, index.bucket_bits);
  return *added;
}

void lru_table::erase(item& erased) noexcept {
  shard_index& index = shards_[erased.shard];
  item** link = &index.bucket(erased.hash);
  while (*link != &erased)
    link = &(*link)->next_in_bucket;
  *link = erased.next_in_bucket;
  // Free the buckets of an empty shard, which has probably moved to another node.
  if (--index.size == 0) free_buckets(std::exchange(index, {}));
  by_use_.remove(erased);
  if (erased.expiry_position != no_position) by_expiry_.remove(erased);
  ::operator delete(&erased);
}

// Collects the first item of every bucket, then the second ones, and so on. That lets the CPU
// fetch many items from memory in parallel.
std::vector<lru_table::item*> lru_table::items_of(shard_id shard) {
  if (shard >= shards_.size()) return {};
  const std::span<item*> buckets = shards_[shard].buckets();
  std::vector<item*> all(buckets.begin(), buckets.end());
  std::erase(all, nullptr);
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (item* next = all[i]->next_in_bucket) all.push_back(next);
  }
  return all;
}

void lru_table::rebuild(shard_id shard, int bucket_bits) {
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

void lru_table::free_buckets(const shard_index& index) noexcept {
  if (index.first_bucket != nullptr)
    bucket_allocator(&bucket_pool_).deallocate(index.first_bucket, index.buckets().size());
}

void lru_table::heap::add(item& added, time_point time) {
  LIFERING_CHECK(slots_.size() < no_position);
  slots_.emplace_back();
  sift(slots_.size() - 1, {time, &added});
}

void lru_table::heap::remove(item& removed) noexcept {
  const slot last = slots_.back();
  slots_.pop_back();
  if (last.entry != &removed) sift(removed.*position_, last);
}

// Stores `moving` in the heap, starting at the vacant index `hole` and sifting up or down until the
// heap is in order.
void lru_table::heap::sift(std::size_t hole, slot moving) noexcept {
  const auto fill_hole_from = [&](std::size_t from) {
    slots_[hole] = slots_[from];
    slots_[hole].entry->*position_ = static_cast<std::uint32_t>(hole);
    hole = from;
  };
  while (hole > 0 && moving.time < slots_[(hole - 1) / 2].time)
    fill_hole_from((hole - 1) / 2);
  for (std::size_t child = 2 * hole + 1; child < slots_.size(); child = 2 * hole + 1) {
    if (child + 1 < slots_.size() && slots_[child + 1].time < slots_[child].time) ++child;
    if (moving.time <= slots_[child].time) break;
    fill_hole_from(child);
  }
  slots_[hole] = moving;
  moving.entry->*position_ = static_cast<std::uint32_t>(hole);
}

}  // namespace lifering::cache_detail
