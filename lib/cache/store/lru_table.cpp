#include "cache/store/lru_table.hpp"

#include <algorithm>
#include <new>
#include <string>
#include <utility>

#include "base/check.hpp"

namespace lifering::cache_detail {

namespace {

/// By chance, fewer than one insertion in 10^13 makes a longer chain.
constexpr std::size_t chain_max = 16;

}  // namespace

lru_table::~lru_table() {
  for (const index& keys : shards_) {
    for (item* at : keys.buckets) {
      while (at != nullptr)
        ::operator delete(std::exchange(at, at->next_in_bucket));
    }
  }
}

std::uint32_t lru_table::bucket_hash(const index& keys, const hashed_key& key) const {
  if (!keys.hashes_secretly) [[likely]]
    return key.token;
  if (key.prefix.empty()) return static_cast<std::uint32_t>(secret_hash_(key.rest));
  return static_cast<std::uint32_t>(secret_hash_(std::string(key.prefix).append(key.rest)));
}

lru_table::item* lru_table::find(shard_id shard, const hashed_key& key) {
  if (shard >= shards_.size() || shards_[shard].size == 0) return nullptr;
  const std::uint32_t hash = bucket_hash(shards_[shard], key);
  item* at = shards_[shard].bucket(hash);
  for (; at != nullptr; at = at->next_in_bucket) {
    // The key and the value lie in the next cache lines, which thus arrive together with the first.
    __builtin_prefetch(reinterpret_cast<const char*>(at) + 64);
    __builtin_prefetch(reinterpret_cast<const char*>(at) + 128);
    __builtin_prefetch(reinterpret_cast<const char*>(at) + 192);
    if (at->hash == hash && key == at->key()) break;
  }
  return at;
}

lru_table::item& lru_table::insert(shard_id shard, std::string_view key, std::string_view value,
                                   time_point used, time_point expires) {
  LIFERING_CHECK(std::in_range<std::uint32_t>(key.size() + value.size()));
  if (shard >= shards_.size()) shards_.resize(shard + 1);
  index& keys = shards_[shard];
  if (keys.size == keys.buckets.size())
    rebuild(shard, std::max<std::size_t>(2 * keys.buckets.size(), 2));
  const std::uint32_t hash = bucket_hash(keys, hashed_key(key));

  auto* storage = static_cast<char*>(::operator new(sizeof(item) + key.size() + value.size()));
  key.copy(storage + sizeof(item), key.size());
  value.copy(storage + sizeof(item) + key.size(), value.size());
  item* added = new (storage) item{shard, hash, static_cast<std::uint32_t>(key.size()),
                                   static_cast<std::uint32_t>(value.size())};
  added->next_in_bucket = std::exchange(keys.bucket(added->hash), added);
  added->expires = expires;
  ++keys.size;
  by_use_.add(*added, used);
  if (expires != time_point::max()) by_expiry_.add(*added, expires);

  std::size_t chain = 0;
  for (const item* at = added; at != nullptr; at = at->next_in_bucket)
    ++chain;
  if (chain > chain_max && !keys.hashes_secretly) switch_to_secret_hash(shard);
  return *added;
}

void lru_table::erase(item& erased) noexcept {
  index& keys = shards_[erased.shard];
  item** link = &keys.bucket(erased.hash);
  while (*link != &erased)
    link = &(*link)->next_in_bucket;
  *link = erased.next_in_bucket;
  if (--keys.size == 0) keys = {};  // A shard that has moved away keeps no buckets.
  by_use_.remove(erased);
  if (erased.expiry_position != no_position) by_expiry_.remove(erased);
  ::operator delete(&erased);
}

// Breadth first, so that the processor fetches the items of many buckets at once.
std::vector<lru_table::item*> lru_table::items_of(shard_id shard) {
  if (shard >= shards_.size()) return {};
  std::vector<item*> all = shards_[shard].buckets;
  std::erase(all, nullptr);
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (item* next = all[i]->next_in_bucket) all.push_back(next);
  }
  return all;
}

void lru_table::switch_to_secret_hash(shard_id shard) {
  index& keys = shards_[shard];
  keys.hashes_secretly = true;
  for (item* each : items_of(shard))
    each->hash = bucket_hash(keys, hashed_key(each->key()));
  rebuild(shard, keys.buckets.size());
}

void lru_table::rebuild(shard_id shard, std::size_t bucket_count) {
  const std::vector<item*> all = items_of(shard);
  index& keys = shards_[shard];
  keys.buckets = std::vector<item*>(bucket_count);
  for (item* each : all)
    each->next_in_bucket = std::exchange(keys.bucket(each->hash), each);
}

void lru_table::heap::add(item& added, time_point time) {
  LIFERING_CHECK(slots_.size() < no_position);
  slots_.emplace_back();
  settle(slots_.size() - 1, {time, &added});
}

void lru_table::heap::remove(item& removed) noexcept {
  const slot last = slots_.back();
  slots_.pop_back();
  if (last.owner != &removed) settle(removed.*position_, last);
}

// Moves the hole up or down until `moving` fits into it.
void lru_table::heap::settle(std::size_t hole, slot moving) noexcept {
  const auto fill_hole_from = [&](std::size_t from) {
    slots_[hole] = slots_[from];
    slots_[hole].owner->*position_ = static_cast<std::uint32_t>(hole);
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
  moving.owner->*position_ = static_cast<std::uint32_t>(hole);
}

}  // namespace lifering::cache_detail
