#include "cache/store/item_table.hpp"

#include <algorithm>
#include <cstring>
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

}  // namespace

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

item* item_table::insert(shard_id shard, std::string_view key, std::string_view value,
                         time_point expires) {
  LIFERING_CHECK(std::in_range<std::uint16_t>(shard) && std::in_range<std::uint16_t>(key.size()) &&
                 std::in_range<std::uint32_t>(value.size()));
  if (shard >= shards_.size()) shards_.resize(shard + 1);
  shard_index& index = shards_[shard];
  if (index.size >= index.buckets().size())
    rebuild(index, std::max(index.bucket_bits + 1, min_bucket_bits), index.uses_secret_hash);
  if (index.first_bucket == nullptr) return nullptr;

  item* const added = create(shard, key, value, expires);
  if (added == nullptr) {
    shrink_buckets(index);
    return nullptr;
  }
  added->hash = bucket_hash(index, hashed_key::of(key, format_));
  added->next_in_bucket = std::exchange(index.bucket(added->hash), added);
  ++index.size;

  std::size_t chain = 0;
  for (const item* current = added; current != nullptr; current = current->next_in_bucket)
    ++chain;
  if (chain > max_chain && !index.uses_secret_hash) rebuild(index, index.bucket_bits, true);
  return added;
}

item* item_table::create(shard_id shard, std::string_view key, std::string_view value,
                         time_point expires) {
  auto* storage = static_cast<char*>(item_pool_.allocate(sizeof(item) + key.size() + value.size()));
  if (storage == nullptr) return nullptr;
  key.copy(storage + sizeof(item), key.size());
  value.copy(storage + sizeof(item) + key.size(), value.size());
  item* const created = new (storage) item{.value_size = static_cast<std::uint32_t>(value.size()),
                                           .key_size = static_cast<std::uint16_t>(key.size()),
                                           .shard = static_cast<std::uint16_t>(shard),
                                           .expires = expires};
  if (expires == time_point::max() || by_expiry_.add(*created, expires)) return created;
  item_pool_.release(created, created->size());
  return nullptr;
}

item*& item_table::link_to(const item& linked) noexcept {
  item** link = &shards_[linked.shard].bucket(linked.hash);
  while (*link != &linked)
    link = &(*link)->next_in_bucket;
  return *link;
}

void item_table::erase(item& erased) noexcept {
  shard_index& index = shards_[erased.shard];
  link_to(erased) = erased.next_in_bucket;
  --index.size;
  if (erased.expires != time_point::max()) by_expiry_.remove(erased);
  item_pool_.release(&erased, erased.size());
  shrink_buckets(index);
}

void item_table::compact(std::size_t max_hole_bytes, std::size_t enough_bytes,
                         const std::function<void(shard_id)>& before_change,
                         const std::function<void(item&)>& on_moved) {
  const auto move_item = [&](void* from, void* to) {
    const item& old = *static_cast<item*>(from);
    before_change(old.shard);
    item& moved = *static_cast<item*>(std::memcpy(to, from, old.size()));
    link_to(old) = &moved;
    if (moved.expires != time_point::max()) by_expiry_.note_moved(moved);
    on_moved(moved);
  };
  const auto move_buckets = [&](void* from, void* to) {
    // An empty shard has no buckets, so some item in these identifies their shard.
    item** used = static_cast<item**>(from);
    while (*used == nullptr)
      ++used;
    before_change((*used)->shard);
    shard_index& index = shards_[(*used)->shard];
    index.first_bucket = static_cast<item**>(std::memcpy(to, from, index.buckets().size_bytes()));
  };
  item_pool_.compact(max_hole_bytes, enough_bytes, std::cref(move_item));
  bucket_pool_.compact(max_hole_bytes / 4, enough_bytes, std::cref(move_buckets));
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

// Counts through the buckets with the bits reversed, as Redis's SCAN does. The buckets that were
// visited then cover the same hashes even if the table has been resized in between.
const item* item_table::scan(shard_id shard, scan_cursor& cursor) {
  if (shard >= shards_.size() || shards_[shard].size == 0) {
    cursor.is_done = true;
    return nullptr;
  }
  shard_index& index = shards_[shard];
  if (index.uses_secret_hash && !cursor.follows_secret_hash) cursor = {.follows_secret_hash = true};
  const auto count = static_cast<std::uint32_t>(index.buckets().size());
  cursor.bucket &= count - 1;
  const item* const first = index.bucket(cursor.bucket);
  std::uint32_t bit = count / 2;
  for (; (cursor.bucket & bit) != 0; bit /= 2)
    cursor.bucket ^= bit;
  cursor.bucket |= bit;
  cursor.is_done = bit == 0;
  return first;
}

void item_table::rebuild(shard_index& index, int bucket_bits, bool uses_secret_hash) {
  // NOLINTNEXTLINE(bugprone-sizeof-expression): each bucket is a pointer.
  void* const storage = bucket_pool_.allocate(sizeof(item*) << bucket_bits);
  if (storage == nullptr) return;
  const shard_index old =
      std::exchange(index, {static_cast<item**>(storage), index.size,
                            static_cast<std::uint8_t>(bucket_bits), uses_secret_hash});
  std::ranges::fill(index.buckets(), nullptr);
  for (item* next : old.buckets()) {
    while (next != nullptr) {
      item& each = *std::exchange(next, next->next_in_bucket);
      if (uses_secret_hash != old.uses_secret_hash)
        each.hash = bucket_hash(index, hashed_key::of(each.key(), format_));
      each.next_in_bucket = std::exchange(index.bucket(each.hash), &each);
    }
  }
  free_buckets(old);
}

// Without this, a shard would keep the buckets of its peak after large values have replaced many
// small ones, or after it has moved to another node.
void item_table::shrink_buckets(shard_index& index) noexcept {
  if (index.size == 0) return free_buckets(std::exchange(index, {}));
  if (index.bucket_bits > min_bucket_bits && index.size < index.buckets().size() / 8 * 3)
    rebuild(index, index.bucket_bits - 1, index.uses_secret_hash);
}

void item_table::free_buckets(const shard_index& index) noexcept {
  if (index.first_bucket != nullptr)
    bucket_pool_.release(index.first_bucket, index.buckets().size_bytes());
}

}  // namespace lifering::cache_detail
