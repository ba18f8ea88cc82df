#include "shards/lru_table.hpp"

#include <algorithm>
#include <new>
#include <utility>

#include "base/check.hpp"

namespace lifering::shards::detail {

lru_table::~lru_table() {
  for (const index& keys : shards_) {
    for (item* at : keys.buckets) {
      while (at != nullptr)
        ::operator delete(std::exchange(at, at->next_in_bucket));
    }
  }
}

lru_table::item* lru_table::find(shard_id shard, std::string_view key) noexcept {
  if (shard >= shards_.size() || shards_[shard].size == 0) return nullptr;
  const std::uint32_t hash = bucket_hash(key);
  item* at = shards_[shard].bucket(hash);
  while (at != nullptr && (at->hash != hash || at->key() != key))
    at = at->next_in_bucket;
  return at;
}

lru_table::item& lru_table::insert(shard_id shard, std::string_view key, std::string_view value,
                                   time_point used, time_point expires) {
  LIFERING_CHECK(std::in_range<std::uint32_t>(key.size() + value.size()));
  if (shard >= shards_.size()) shards_.resize(shard + 1);
  index& keys = shards_[shard];
  if (keys.size == keys.buckets.size()) grow(shard);

  auto* storage = static_cast<char*>(::operator new(sizeof(item) + key.size() + value.size()));
  key.copy(storage + sizeof(item), key.size());
  value.copy(storage + sizeof(item) + key.size(), value.size());
  item* added = new (storage) item{shard, bucket_hash(key), static_cast<std::uint32_t>(key.size()),
                                   static_cast<std::uint32_t>(value.size())};
  added->next_in_bucket = std::exchange(keys.bucket(added->hash), added);
  added->expires = expires;
  ++keys.size;
  by_use_.add(*added, used);
  if (expires != time_point::max()) by_expiry_.add(*added, expires);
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

}  // namespace lifering::shards::detail
