// Internal. The hash table with a lock for each key, on which state_map and handoff_map are built.
//
// The capacity is known, so the table never grows, and each bucket can have its own mutex. A lock
// therefore writes only to its bucket and its entry, and threads that use different keys rarely
// share a cache line.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <forward_list>
#include <functional>
#include <future>
#include <iterator>
#include <lifering/detail/secret_hash.hpp>
#include <lifering/detail/timeout.hpp>
#include <lifering/error.hpp>
#include <lifering/pending_lock.hpp>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering::state_detail {

using detail::bounded;
using std::chrono::milliseconds;

/// Reading std::chrono::steady_clock would cost about as much as the lookup itself.
inline milliseconds coarse_now() noexcept {
  ::timespec time{};
  ::clock_gettime(CLOCK_MONOTONIC_COARSE, &time);
  return std::chrono::seconds(time.tv_sec) + milliseconds(time.tv_nsec / 1'000'000);
}

[[noreturn]] inline void abort_with(const char* line) noexcept {
  std::fputs(line, stderr);
  std::abort();
}

/// The implementation of both locks' get_or_emplace().
template <class T, class... Arguments>
T& get_or_emplace(auto& held, Arguments&&... arguments) {
  if (held.has_value()) return held.value();
  if constexpr (sizeof...(Arguments) == 1 && (std::is_invocable_r_v<T, Arguments> && ...)) {
    return held.emplace(std::forward<Arguments>(arguments)()...);
  } else {
    return held.emplace(std::forward<Arguments>(arguments)...);
  }
}

/// The callbacks to run after the one that this thread is running, or null if it runs none.
inline thread_local std::list<std::function<void()>>* later_callbacks = nullptr;

/// A callback that unlocks its key starts the next one. This turns that recursion into a loop.
template <class Callback, class Result>
void call_unnested(Callback done, Result outcome) noexcept {
  if (later_callbacks != nullptr) {
    auto call = std::make_shared<std::pair<Callback, Result>>(std::move(done), std::move(outcome));
    later_callbacks->emplace_back([call] { call->first(std::move(call->second)); });
    return;
  }
  std::list<std::function<void()>> later;
  later_callbacks = &later;
  done(Result(std::move(outcome)));  // The temporary unlocks here, unless `done` takes it.
  for (; !later.empty(); later.pop_front())
    later.front()();
  later_callbacks = nullptr;
}

/// `Table` derives from this class, and decides who gets a `Lock`. `Notes` are its fields in each
/// entry.
///
/// It defines `lock(key, finish, make_callback, wait)`. That returns finish(lock or failure) if the
/// request needn't wait, and otherwise what enqueue() returns.
template <class Table, class T, class Lock, class Notes>
class lock_table : public std::enable_shared_from_this<Table> {
 protected:
  struct bucket;
  struct waiter;
  using waiter_list = std::list<std::shared_ptr<waiter>>;

 public:
  /// Only the holder of the key's lock accesses `object`. The bucket's mutex guards the rest.
  struct entry : Notes {
    entry(std::string_view name, bucket& in, std::shared_ptr<Table> of)
        : key(name), home(in), parent(std::move(of)) {}

    bool is_locked = false;
    const std::string key;
    bucket& home;
    waiter_list waiters;
    std::optional<T> object;
    /// Lets a lock outlive the map without counting references on a hit. Closing the table ends the
    /// cycle.
    const std::shared_ptr<Table> parent;
  };

  result<Lock> lock_and_wait(std::string_view key, milliseconds timeout) {
    using outcome = result<Lock>;
    std::future<outcome> granted;
    return static_cast<Table*>(this)->lock(
        key,
        [](auto&& immediate) -> outcome { return std::forward<decltype(immediate)>(immediate); },
        [&] {
          const auto promise = std::make_shared<std::promise<outcome>>();
          granted = promise->get_future();
          return [promise](outcome held) { promise->set_value(std::move(held)); };
        },
        [&](const auto& cancel_request) {
          if (granted.wait_for(bounded(timeout)) == std::future_status::timeout)
            cancel_request(errc::timed_out);
          return granted.get();
        });
  }

  template <class Callback>
  pending_lock lock_and_call(std::string_view key, Callback done) {
    pending_lock pending;
    static_cast<Table*>(this)->lock(
        key, [&](result<Lock> held) { call_unnested(std::move(done), std::move(held)); },
        [&] {
          return [kept = std::make_shared<Callback>(std::move(done))](result<Lock> held) {
            call_unnested(std::move(*kept), std::move(held));
          };
        },
        [&](auto cancel_request) { pending = pending_lock(std::move(cancel_request)); });
    return pending;
  }

 protected:
  /// The caller destroys removed entries after it has released the mutex, because that runs the
  /// application's destructors, and may free this table.
  using entry_list = std::forward_list<entry>;
  using bucket_guard = std::unique_lock<std::mutex>;

  struct alignas(64) bucket {
    std::mutex mutex;
    entry_list entries;
    std::uint64_t hits = 0;
    std::uint64_t loads = 0;
  };

  struct waiter {
    std::function<void(result<Lock>)> done;
    entry* queued_at;  ///< The thread that resets this, under the bucket's mutex, calls `done`.
    bucket& home;
    std::shared_ptr<Table> parent;  ///< Keeps `home` alive for cancel().
  };

  lock_table(std::size_t buckets, std::size_t max_waiters)
      : max_waiters_(max_waiters), buckets_(buckets) {}

  bucket& bucket_of(std::string_view key) noexcept {
    return buckets_[std::uint64_t{hash_(key) & 0xffff'ffff} * buckets_.size() >> 32];
  }

  // The remaining functions require the bucket's mutex.

  static entry* find(bucket& home, std::string_view key) noexcept {
    const auto found = std::ranges::find(home.entries, key, &entry::key);
    return found != home.entries.end() ? &*found : nullptr;
  }

  entry& add(bucket& home, std::string_view key) {
    entry& added = home.entries.emplace_front(key, home, this->shared_from_this());
    ++size_;
    return added;
  }

  void remove_if(bucket& from, entry_list& removed, auto is_chosen) {
    for (auto before = from.entries.before_begin(); std::next(before) != from.entries.end();) {
      if (is_chosen(*std::next(before))) {
        removed.splice_after(removed.before_begin(), from.entries, before);
        --size_;
      } else {
        ++before;
      }
    }
  }

  /// Queues the callback that make_callback() returns, releases the mutex, and returns
  /// wait(function that cancels the request).
  auto enqueue(entry& wanted, bucket_guard& guard, auto& finish, auto& make_callback, auto& wait) {
    if (wanted.waiters.size() >= max_waiters_) {
      guard.unlock();
      return finish(failure(errc::busy, "too many requests are waiting for this key"));
    }
    const std::weak_ptr request = wanted.waiters.emplace_back(
        std::make_shared<waiter>(waiter{make_callback(), &wanted, wanted.home, wanted.parent}));
    guard.unlock();  // From here on, another thread may destroy the map.
    return wait([request](errc error) { cancel(request.lock(), error); });
  }

  static std::shared_ptr<waiter> take_first_waiter(entry& from) noexcept {
    std::shared_ptr<waiter> first = std::move(from.waiters.front());
    from.waiters.pop_front();
    first->queued_at = nullptr;
    return first;
  }

  static void take_waiters(entry& from, waiter_list& into) noexcept {
    for (const auto& request : from.waiters)
      request->queued_at = nullptr;
    into.splice(into.end(), from.waiters);
  }

  const std::size_t max_waiters_;
  const detail::secret_hash hash_;
  std::vector<bucket> buckets_;
  alignas(64) std::atomic<std::size_t> size_{0};  ///< The number of entries.

 private:
  static void cancel(const std::shared_ptr<waiter>& request, errc error) {
    if (!request) return;
    bucket_guard guard(request->home.mutex);
    entry* const wanted = std::exchange(request->queued_at, nullptr);
    if (wanted == nullptr) return;
    wanted->waiters.erase(std::ranges::find(wanted->waiters, request));
    guard.unlock();
    request->done(failure(error));
  }
};

}  // namespace lifering::state_detail
