#include <algorithm>
#include <atomic>
#include "cache/store/store.hpp"

#include "base/system/clock_and_seed.hpp"
#include "cache/store/lru_table.hpp"
#include "cache/store/read_gate.hpp"

namespace lifering::cache_detail {

instant clock_now() noexcept {
  return std::chrono::floor<duration>(base::boot_time().time_since_epoch());
}

instant clock_bound() noexcept {
  thread_local timespec last_tick{};
  thread_local instant bound{};
  // CLOCK_REALTIME_COARSE is the only coarse clock that also advances over a suspend of the host.
  // It can be set, but that does no harm, since we only check whether it has changed.
  timespec this_tick{};
  ::clock_gettime(CLOCK_REALTIME_COARSE, &this_tick);
  if (this_tick.tv_nsec != last_tick.tv_nsec || this_tick.tv_sec != last_tick.tv_sec) {
    last_tick = this_tick;
    bound = clock_now() + clock_bound_excess;
  }
  return bound;
}

struct memory_store::table {
  using item = lru_table::item;

  /// The bytes that an entry costs beside its key and value: its header, its bucket, its heap slot
  /// and the allocator's overhead.
  static constexpr std::size_t overhead = 80;
  /// The size of the header that save() puts in front of the value.
  static constexpr std::size_t saved_header_size = 2 * sizeof(std::uint64_t);
  /// The most keys that may wait to be sent to the backups again; see keys_to_refresh().
  static constexpr std::size_t max_refreshes = 16384;
  /// Before the least recently used entry is evicted, it gets a second chance if it has been read
  /// without the lock, since such reads don't update the LRU order. This limits how many entries
  /// one eviction spares, so that it can't take long.
  static constexpr int max_second_chances = 1024;

  explicit table(key_format format) : items(format) {}

  /// The key's item, or null. Drops the item if it has expired.
  item* find(shard_id shard, std::string_view key) {
    item* stored = items.find(shard, key);
    if (stored == nullptr || !has_expired(*stored)) return stored;
    erase(*stored);
    return nullptr;
  }

  clock::time_point now() const { return read_clock ? read_clock() : clock::now(); }

  entry to_entry(const item& stored) const {
    return {stored.value(), stored.expires, items.last_use(stored), stored.was_found};
  }

  bool has_expired(const item& stored) const {
    return stored.expires != never && now() >= stored.expires;
  }

  /// Lock-free readers must not touch the LRU heap, so they only store the time of their read in
  /// the item, rounded up to a second. This function moves the item in the heap accordingly, and
  /// returns whether there was such a read.
  bool apply_noted_read(item& stored) {
    if (stored.read_in_second == 0) return false;
    const clock::time_point noted(std::chrono::seconds{stored.read_in_second.exchange(0)});
    items.set_last_use(stored, std::max(items.last_use(stored), std::min(noted, next_use_time())));
    return true;
  }

  item* least_recently_used() {
    for (int i = 0; i < max_second_chances; ++i) {
      if (!apply_noted_read(*items.least_recently_used())) break;
    }
    return items.least_recently_used();
  }

  /// Whether the item should be sent to the backups again, so that they don't evict it.
  bool needs_refresh(const item& stored) const {
    return has_backups && static_cast<std::uint16_t>(current_generation - stored.generation) >= 2;
  }

  /// Returns the current time, but never the same value twice, so that the LRU order is exact.
  clock::time_point next_use_time() {
    return latest_use = std::max(now(), latest_use + clock::duration{1});
  }

  /// Advances `current_generation` by one for each eighth of the memory limit that is written. This
  /// estimates how close the backups, which fill as fast as we do, are to evicting an item. An item
  /// that is read two or more generations after it was last sent to them is sent again.
  void count_written(std::size_t size) {
    const std::size_t generation_size = max_bytes / 8 + 1;
    written_in_generation += size;
    if (written_in_generation < generation_size) return;
    current_generation += static_cast<std::uint16_t>(written_in_generation / generation_size);
    written_in_generation %= generation_size;
  }

  bool put(shard_id shard, std::string_view key, std::string_view value, clock::time_point used,
           clock::time_point expires) {
    gate->close(shard);
    item* replaced = items.find(shard, key);
    const std::size_t size = key.size() + value.size() + overhead;
    const bool fits = size <= max_bytes && value.size() <= max_saved_size - saved_header_size;
    if (fits) {
      // A write often calls find() first, which may have queued this key for resending to the
      // backups. Take the key off that queue, since the write itself goes to the backups.
      if (!refreshes.empty() && refreshes.back().second == key) refreshes.pop_back();
      // Insert before evicting, since `key` and `value` may point into the evicted entries.
      items.insert(shard, key, value, used, expires).generation = current_generation.load();
      count_written(size);
      bytes += size;
      key_bytes += key.size();
      ++entries;
    }
    if (replaced != nullptr) erase(*replaced);
    evict_to_limit();
    return fits;
  }

  void evict_to_limit() {
    while (bytes > max_bytes) {
      item* victim = items.next_to_expire();
      if (victim == nullptr || !has_expired(*victim)) {
        victim = least_recently_used();
        ++evictions;
      }
      erase(*victim);
    }
  }

  void erase(item& erased) {
    gate->close(erased.shard);
    bytes -= erased.key_size + erased.value_size + overhead;
    key_bytes -= erased.key_size;
    --entries;
    items.erase(erased);
  }

  std::size_t max_bytes = 0;
  lru_table items;
  clock::time_point latest_use{};
  std::uint64_t written_in_generation = 0;
  read_gate* gate = nullptr;
  std::function<clock::time_point()> read_clock;  ///< Empty outside of simulations.
  std::atomic<std::uint16_t> current_generation = 0;
  /// Whether the group keeps backups. We learn that from the first call of keys_to_refresh().
  std::atomic<bool> has_backups = false;
  /// The keys whose entries should be sent to the backups again.
  std::vector<std::pair<shard_id, std::string>> refreshes;
  std::atomic<std::size_t> entries = 0;
  std::atomic<std::size_t> bytes = 0;
  std::atomic<std::size_t> key_bytes = 0;
  std::atomic<std::uint64_t> evictions = 0;
};

memory_store::memory_store(std::size_t max_bytes, std::size_t gated_shards, key_format format)
    : gate_(std::make_unique<read_gate>(gated_shards)), table_(std::make_unique<table>(format)) {
  table_->gate = gate_.get();
  table_->items.reserve_shards(gated_shards);
  table_->max_bytes = max_bytes;
}

memory_store::~memory_store() = default;

key_format memory_store::format() const noexcept {
  return table_->items.format();
}

void memory_store::set_limit(std::size_t max_bytes) {
  table_->max_bytes = max_bytes;
  table_->evict_to_limit();
}

std::optional<memory_store::entry> memory_store::find(shard_id shard, std::string_view key) {
  table::item* stored = table_->find(shard, key);
  if (stored == nullptr) return std::nullopt;
  const entry found = table_->to_entry(*stored);
  stored->was_found = true;
  table_->items.set_last_use(*stored, table_->next_use_time());
  if (table_->needs_refresh(*stored) && table_->refreshes.size() < table::max_refreshes) {
    stored->generation = table_->current_generation.load();
    table_->refreshes.emplace_back(shard, key);
  }
  return found;
}

std::optional<memory_store::entry> memory_store::peek(shard_id shard, std::string_view key) {
  const table::item* stored = table_->find(shard, key);
  return stored != nullptr ? std::optional(table_->to_entry(*stored)) : std::nullopt;
}

bool memory_store::put(shard_id shard, std::string_view key, std::string_view value,
                       clock::time_point expires) {
  return table_->put(shard, key, value, table_->next_use_time(), expires);
}

void memory_store::erase(shard_id shard, std::string_view key) {
  if (table::item* stored = table_->items.find(shard, key)) table_->erase(*stored);
}

memory_store::usage memory_store::used() const noexcept {
  return {table_->entries, table_->bytes, table_->evictions, table_->key_bytes};
}

// The format is two numbers of microseconds, and then the value. The first is the remaining
// lifetime, or 0 if the entry doesn't expire. The second is the time since its last use.
std::optional<std::string> memory_store::save(shard_id shard, std::string_view key) {
  table::item* stored = table_->find(shard, key);
  if (stored == nullptr) return std::nullopt;
  table_->apply_noted_read(*stored);
  const auto now = table_->next_use_time();
  duration left{};
  if (stored->expires != never) {
    left = std::chrono::floor<duration>(stored->expires - now);
    if (left.count() <= 0) return std::nullopt;
  }
  const auto age = std::chrono::floor<duration>(now - table_->items.last_use(*stored));
  std::string saved;
  saved.reserve(table::saved_header_size + stored->value().size());
  append_number(saved, static_cast<std::uint64_t>(left.count()));
  append_number(saved, static_cast<std::uint64_t>(age.count()));
  saved += stored->value();
  return saved;
}

void memory_store::restore(shard_id shard, std::string_view key,
                           std::optional<std::string_view> saved) {
  if (!saved) return erase(shard, key);
  const auto take_time = [&] {
    constexpr duration longest = std::chrono::years{100};
    return duration(std::min<std::uint64_t>(take_number(*saved), longest.count()));
  };
  const duration left = take_time();
  const duration age = take_time();
  const auto now = table_->next_use_time();
  table_->put(shard, key, *saved, now - age, left.count() == 0 ? never : now + left);
}

std::vector<std::pair<shard_id, std::string>> memory_store::keys_to_refresh() {
  if (!table_->has_backups) table_->has_backups = true;
  return std::exchange(table_->refreshes, {});
}

std::vector<std::string> memory_store::keys(shard_id shard) {
  const std::vector<table::item*> items = table_->items.items_of(shard);
  std::vector<std::string> all;
  all.reserve(items.size());
  for (const table::item* each : items)
    all.emplace_back(each->key());
  return all;
}

void memory_store::clear(shard_id shard, std::string_view prefix) {
  for (table::item* each : table_->items.items_of(shard)) {
    if (each->key().starts_with(prefix)) table_->erase(*each);
  }
}

void memory_store::prefetch(shard_id shard) const noexcept {
  table_->items.prefetch(shard);
}

memory_store::entry memory_store::find_as_reader(shard_id shard, const hashed_key& key,
                                                 clock::time_point now) {
  table::item* stored = table_->items.find(shard, key);
  if (stored == nullptr || now >= stored->expires || table_->needs_refresh(*stored)) return {};
  // Record the read for the LRU order. The item is written at most once a second, because each
  // write invalidates it in the caches of the other CPUs.
  const auto second =
      static_cast<std::uint32_t>(now.time_since_epoch() / std::chrono::seconds{1}) + 1;
  if (stored->read_in_second != second)
    stored->read_in_second.store(second, std::memory_order_relaxed);
  return {stored->value(), stored->expires};
}

memory_store::clock::time_point memory_store::now() const {
  return table_->now();
}

void memory_store::replace_clock(std::function<clock::time_point()> read_clock) {
  table_->read_clock = std::move(read_clock);
}

}  // namespace lifering::cache_detail
