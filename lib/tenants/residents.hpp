// Keeps track of the tenants in memory, to choose those to unload and to find one that hangs. It
// has no clock; times are ticket::steady.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/threads/mutex.hpp"

namespace lifering::tenants_detail {

/// The tenants in memory. Thread-safe.
class residents {
 public:
  /// A tenant's entry, which lasts as long as this object.
  class entry {
   public:
    entry(std::shared_ptr<residents> all, std::string key, std::uint64_t now)
        : all_(std::move(all)), key_(std::move(key)), used_at_(now) {
      const base::unique_lock lock(all_->mutex_);
      place_ = all_->entries_.insert(all_->entries_.end(), this);
      count_as(size_with(0));
    }
    ~entry() {
      const base::unique_lock lock(all_->mutex_);
      all_->entries_.erase(place_);
      count_as(0);
    }

    /// These two surround the application's code. They take no lock, since each read calls them.
    void begin_use(std::uint64_t now) {
      used_at_.store(now, std::memory_order_relaxed);
      is_running_.store(true, std::memory_order_release);
    }
    void end_use() { is_running_.store(false, std::memory_order_relaxed); }

    /// Only one thread at a time may call it.
    void set_state_size(std::size_t size) {
      if (std::exchange(state_size_, size) == size) return;
      const base::unique_lock lock(all_->mutex_);
      if (bytes_ != 0) count_as(size_with(size));
    }

   private:
    friend residents;

    /// We keep the encoded state beside the application's object, which is taken to be as large.
    std::size_t size_with(std::size_t state) const { return 2 * state + 4 * key_.size() + 3072; }
    /// The caller must hold the mutex.
    void count_as(std::size_t bytes) { all_->bytes_ += bytes - std::exchange(bytes_, bytes); }

    const std::shared_ptr<residents> all_;
    const std::string key_;
    std::atomic<std::uint64_t> used_at_;
    std::atomic<bool> is_running_{false};
    std::size_t state_size_ = 0;
    std::size_t bytes_ = 0;  ///< What it counts for. 0 once it has been chosen to be unloaded.
    std::list<entry*>::iterator place_;
  };

  /// If the tenants take more than `limit`, returns the least recently used ones, which no longer
  /// count. It goes a tenth below the limit, so that sorting them is rare.
  std::vector<std::string> choose_to_unload(std::size_t limit) {
    std::vector<std::string> keys;
    if (bytes_ <= limit) return keys;
    const base::unique_lock lock(mutex_);
    std::vector<std::pair<std::uint64_t, entry*>> by_use;
    for (entry* each : entries_) {
      if (each->bytes_ != 0 && !each->is_running_) by_use.emplace_back(each->used_at_, each);
    }
    std::ranges::sort(by_use, {}, [](const auto& each) { return each.first; });
    for (const auto& [used_at, each] : by_use) {
      if (bytes_ <= limit - limit / 10) break;
      each->count_as(0);
      keys.push_back(each->key_);
    }
    return keys;
  }

  /// A tenant whose code has been running since `time` or longer. Takes linear time.
  std::optional<std::string> running_since(std::uint64_t time) {
    const base::unique_lock lock(mutex_);
    for (const entry* each : entries_) {
      if (each->is_running_ && each->used_at_ <= time) return each->key_;
    }
    return std::nullopt;
  }

 private:
  base::mutex mutex_;
  std::list<entry*> entries_ LIFERING_GUARDED_BY(mutex_);
  std::atomic<std::size_t> bytes_{0};  ///< The sum of the entries. Changed under the mutex.
};

}  // namespace lifering::tenants_detail
