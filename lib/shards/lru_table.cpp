#include "shards/lru_table.hpp"

#include <algorithm>
#include <new>
#include <utility>

#include "base/check.hpp"

namespace lifering::shards::detail {

lru_table::~lru_table() {
  while (oldest_ != nullptr)
    ::operator delete(std::exchange(oldest_, oldest_->newer));
}

lru_table::item* lru_table::find(shard_id shard, std::string_view key) noexcept {
  if (shard >= shards_.size() || shards_[shard].size == 0) return nullptr;
  const std::uint32_t hash = bucket_hash(key);
  item* at = shards_[shard].bucket(hash);
  while (at != nullptr && (at->hash != hash || at->key() != key))
    at = at->next_in_bucket;
  return at;
}

void lru_table::insert(shard_id shard, std::string_view key, std::string_view value,
                       time_point expires) {
  LIFERING_CHECK(std::in_range<std::uint32_t>(key.size() + value.size()));
  if (shard >= shards_.size()) shards_.resize(shard + 1);
  index& keys = shards_[shard];
  if (keys.size == keys.buckets.size()) grow(shard);

  auto* storage = static_cast<char*>(::operator new(sizeof(item) + key.size() + value.size()));
  key.copy(storage + sizeof(item), key.size());
  value.copy(storage + sizeof(item) + key.size(), value.size());
  item* added = new (storage) item{shard, bucket_hash(key), static_cast<std::uint32_t>(key.size()),
                                   static_cast<std::uint32_t>(value.size()), expires};
  added->next_in_bucket = std::exchange(keys.bucket(added->hash), added);
  ++keys.size;
  link_as_newest(*added);
}

void lru_table::erase(item& erased) noexcept {
  index& keys = shards_[erased.shard];
  item** link = &keys.bucket(erased.hash);
  while (*link != &erased)
    link = &(*link)->next_in_bucket;
  *link = erased.next_in_bucket;
  if (--keys.size == 0) keys = {};  // A shard that has moved away keeps no buckets.
  unlink(erased);
  ::operator delete(&erased);
}

void lru_table::make_newest(item& used) noexcept {
  unlink(used);
  link_as_newest(used);
}

std::vector<lru_table::item*> lru_table::items_of(shard_id shard) {
  std::vector<item*> all = unsorted_items_of(shard);
  std::ranges::sort(all, {}, &item::key);
  return all;
}

// Breadth first, so that the processor fetches the items of many buckets at once.
std::vector<lru_table::item*> lru_table::unsorted_items_of(shard_id shard) {
  if (shard >= shards_.size()) return {};
  std::vector<item*> all = shards_[shard].buckets;
  std::erase(all, nullptr);
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (item* next = all[i]->next_in_bucket) all.push_back(next);
  }
  return all;
}

void lru_table::grow(shard_id shard) {
  const std::vector<item*> all = unsorted_items_of(shard);
  index& keys = shards_[shard];
  keys.buckets = std::vector<item*>(std::max<std::size_t>(2 * keys.buckets.size(), 2));
  for (item* each : all)
    each->next_in_bucket = std::exchange(keys.bucket(each->hash), each);
}

void lru_table::link_as_newest(item& added) noexcept {
  added.newer = nullptr;
  added.older = std::exchange(newest_, &added);
  (added.older != nullptr ? added.older->newer : oldest_) = &added;
}

void lru_table::unlink(item& removed) noexcept {
  (removed.newer != nullptr ? removed.newer->older : newest_) = removed.older;
  (removed.older != nullptr ? removed.older->newer : oldest_) = removed.newer;
}

}  // namespace lifering::shards::detail
