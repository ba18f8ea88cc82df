#include <atomic>
#include <lifering/store.hpp>

#include "shards/codec.hpp"
#include "shards/lru_table.hpp"

namespace lifering::shards {

struct memory_store::table {
  using item = detail::lru_table::item;

  /// An item's header, its buckets, and the allocator's share.
  static constexpr std::size_t overhead = 80;

  /// The key's item, or null. Drops the item if it has expired.
  item* find(shard_id shard, std::string_view key) {
    item* at = items.find(shard, key);
    if (at == nullptr || at->expires == never || clock::now() < at->expires) return at;
    erase(*at);
    return nullptr;
  }

  void erase(item& erased) {
    bytes -= erased.key_size + erased.value_size + overhead;
    --entries;
    items.erase(erased);
  }

  std::size_t bytes_max = 0;
  detail::lru_table items;
  std::atomic<std::size_t> entries = 0;
  std::atomic<std::size_t> bytes = 0;
  std::atomic<std::uint64_t> evictions = 0;
};

memory_store::memory_store(std::size_t bytes_max) : table_(std::make_unique<table>()) {
  table_->bytes_max = bytes_max;
}

memory_store::~memory_store() = default;

std::optional<memory_store::entry> memory_store::find(shard_id shard, std::string_view key) {
  table::item* at = table_->find(shard, key);
  if (at == nullptr) return std::nullopt;
  table_->items.make_newest(*at);
  return entry{at->value(), at->expires};
}

bool memory_store::put(shard_id shard, std::string_view key, std::string_view value,
                       clock::time_point expires) {
  const std::size_t size = key.size() + value.size() + table::overhead;
  if (size > table_->bytes_max || value.size() > saved_size_max - sizeof(std::uint64_t)) {
    erase(shard, key);
    return false;
  }
  // Inserted first, since `key` and `value` may point into the entries that make room.
  table::item* replaced = table_->items.find(shard, key);
  table_->items.insert(shard, key, value, expires);
  if (replaced != nullptr) table_->erase(*replaced);
  for (; table_->bytes > table_->bytes_max - size; ++table_->evictions)
    table_->erase(*table_->items.oldest());
  table_->bytes += size;
  ++table_->entries;
  return true;
}

void memory_store::erase(shard_id shard, std::string_view key) {
  if (table::item* at = table_->items.find(shard, key)) table_->erase(*at);
}

memory_store::usage memory_store::used() const noexcept {
  return {table_->entries, table_->bytes, table_->evictions};
}

// The remaining lifetime in microseconds, or 0 for no expiry; then the value.
std::optional<std::string> memory_store::save(shard_id shard, std::string_view key) {
  const table::item* at = table_->find(shard, key);
  if (at == nullptr) return std::nullopt;
  detail::duration left{};
  if (at->expires != never) {
    left = std::chrono::floor<detail::duration>(at->expires - clock::now());
    if (left.count() <= 0) return std::nullopt;
  }
  std::string saved;
  saved.reserve(sizeof(std::uint64_t) + at->value().size());
  detail::append_number(saved, static_cast<std::uint64_t>(left.count()));
  saved += at->value();
  return saved;
}

void memory_store::restore(shard_id shard, std::string_view key,
                           std::optional<std::string_view> saved) {
  if (!saved) return erase(shard, key);
  const detail::duration left(detail::take_number(*saved));
  const bool expires = left.count() > 0 && left < std::chrono::years{100};
  put(shard, key, *saved, expires ? clock::now() + left : never);
}

std::vector<std::string> memory_store::keys(shard_id shard) {
  std::vector<std::string> all;
  for (const table::item* each : table_->items.items_of(shard))
    all.emplace_back(each->key());
  return all;
}

void memory_store::clear(shard_id shard) {
  for (table::item* each : table_->items.items_of(shard))
    table_->erase(*each);
}

}  // namespace lifering::shards
