#include <algorithm>
#include <atomic>
#include <lifering/store.hpp>
#include <list>
#include <unordered_map>
#include <utility>

#include "shards/codec.hpp"

namespace lifering::shards {

struct memory_store::table {
  static constexpr std::size_t overhead = 160;

  struct item {
    std::string bytes;  ///< The key, then the value.
    std::size_t key_size;
    shard_id shard;
    clock::time_point expires;

    std::string_view key() const { return std::string_view(bytes).substr(0, key_size); }
    std::string_view value() const { return std::string_view(bytes).substr(key_size); }
  };
  using position = std::list<item>::iterator;
  using index = std::unordered_map<std::string_view, position>;

  index& of(shard_id shard) {
    if (shard >= shards.size()) shards.resize(shard + 1);
    return shards[shard];
  }

  /// The key's item, or the end. Drops the item if it has expired.
  position find(shard_id shard, std::string_view key) {
    const index& keys = of(shard);
    const auto found = keys.find(key);
    if (found == keys.end()) return items.end();
    const position at = found->second;
    if (at->expires == never || clock::now() < at->expires) return at;
    erase(at);
    return items.end();
  }

  void erase(position at) {
    of(at->shard).erase(at->key());
    release(at);
  }

  void release(position at) {
    bytes -= at->bytes.size() + overhead;
    --entries;
    items.erase(at);
  }

  std::size_t bytes_max = 0;
  std::list<item> items;  ///< The most recently used first.
  std::vector<index> shards;
  std::atomic<std::size_t> entries = 0;
  std::atomic<std::size_t> bytes = 0;
  std::atomic<std::uint64_t> evictions = 0;
};

memory_store::memory_store(std::size_t bytes_max) : table_(std::make_unique<table>()) {
  table_->bytes_max = bytes_max;
}

memory_store::~memory_store() = default;

std::optional<memory_store::entry> memory_store::find(shard_id shard, std::string_view key) {
  auto& items = table_->items;
  const auto at = table_->find(shard, key);
  if (at == items.end()) return std::nullopt;
  items.splice(items.begin(), items, at);
  return entry{at->value(), at->expires};
}

bool memory_store::put(shard_id shard, std::string_view key, std::string_view value,
                       clock::time_point expires) {
  table::item made{{}, key.size(), shard, expires};
  made.bytes.reserve(key.size() + value.size());
  made.bytes.append(key).append(value);  // First, since `value` may point into the old entry.
  erase(shard, key);
  const std::size_t size = made.bytes.size() + table::overhead;
  if (size > table_->bytes_max || value.size() > saved_size_max - sizeof(std::uint64_t))
    return false;

  auto& items = table_->items;
  for (; table_->bytes > table_->bytes_max - size; ++table_->evictions)
    table_->erase(std::prev(items.end()));
  items.push_front(std::move(made));
  table_->of(shard).emplace(items.front().key(), items.begin());
  table_->bytes += size;
  ++table_->entries;
  return true;
}

void memory_store::erase(shard_id shard, std::string_view key) {
  if (const auto at = table_->find(shard, key); at != table_->items.end()) table_->erase(at);
}

memory_store::usage memory_store::used() const noexcept {
  return {table_->entries, table_->bytes, table_->evictions};
}

// The remaining lifetime in microseconds, or 0 for no expiry; then the value.
std::optional<std::string> memory_store::save(shard_id shard, std::string_view key) {
  const auto at = table_->find(shard, key);
  if (at == table_->items.end()) return std::nullopt;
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
  all.reserve(table_->of(shard).size());
  for (const auto& [key, at] : table_->of(shard))
    all.emplace_back(key);
  return all;
}

void memory_store::clear(shard_id shard) {
  for (const auto& [key, at] : std::exchange(table_->of(shard), {}))
    table_->release(at);
}

}  // namespace lifering::shards
