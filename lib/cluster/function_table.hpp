// The functions that libraries register with lifering::extension.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <functional>
#include <lifering/cluster.hpp>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "base/mutex.hpp"

namespace lifering::cluster_detail {

/// It follows the dispatcher's rules: no function is called or destroyed under a lock, only one
/// thread calls them at a time, and a removal waits for a call on another thread. Any thread may
/// use it, and the handles may outlive it.
template <class Argument>
class function_table {
 public:
  listener add(std::function<void(Argument)> function) {
    const auto added = std::make_shared<entry>(std::move(function));
    const base::unique_lock lock(state_->mutex);
    state_->entries.push_back(added);
    return listener([table = state_, weak = std::weak_ptr(added)] {
      if (const auto removed = weak.lock()) table->remove(removed);
    });
  }

  /// Returns the number of functions. One that is running on this very thread is not called again.
  std::size_t call_all(Argument argument) const {
    base::unique_lock lock(state_->mutex);
    const auto entries = state_->entries;
    lock.unlock();
    for (const auto& each : entries) {
      if (!state_->begin_call(*each)) continue;
      const call_guard guard{*state_, *each};
      each->function(argument);
    }
    return entries.size();
  }

 private:
  struct entry {
    explicit entry(std::function<void(Argument)> given) : function(std::move(given)) {}
    const std::function<void(Argument)> function;
    bool is_running = false;  ///< Guarded by the table's mutex, like `is_removed`.
    bool is_removed = false;
  };

  struct state {
    void remove(const std::shared_ptr<entry>& removed) {
      base::unique_lock lock(mutex);
      removed->is_removed = true;
      std::erase(entries, removed);
      call_ended.wait(lock, [&]() LIFERING_REQUIRES(mutex) {
        return !removed->is_running || !is_calling_elsewhere();
      });
    }

    bool begin_call(entry& called) {
      base::unique_lock lock(mutex);
      call_ended.wait(lock, [&]() LIFERING_REQUIRES(mutex) {
        return called.is_removed || !is_calling_elsewhere();
      });
      if (called.is_removed || called.is_running) return false;
      called.is_running = true;
      calling_thread = std::this_thread::get_id();
      ++nested_calls;
      return true;
    }

    bool is_calling_elsewhere() const LIFERING_REQUIRES(mutex) {
      return nested_calls > 0 && calling_thread != std::this_thread::get_id();
    }

    base::mutex mutex;
    std::condition_variable call_ended;
    std::vector<std::shared_ptr<entry>> entries LIFERING_GUARDED_BY(mutex);
    std::thread::id calling_thread LIFERING_GUARDED_BY(mutex);
    std::size_t nested_calls LIFERING_GUARDED_BY(mutex) = 0;
  };

  /// Ends a call, also if the function throws.
  struct call_guard {
    ~call_guard() {
      const base::unique_lock lock(table.mutex);
      called.is_running = false;
      --table.nested_calls;
      table.call_ended.notify_all();
    }
    state& table;
    entry& called;
  };

  const std::shared_ptr<state> state_ = std::make_shared<state>();
};

}  // namespace lifering::cluster_detail
