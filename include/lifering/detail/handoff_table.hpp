// Internal. The table behind <lifering/handoff_map.hpp>. A request whose segment has yet to arrive
// waits in its key's queue, and the entry is *parked* until the handoff calls resume().
//
// Each entry is also in a list of its segment, so that a move costs only as much as what it moves.
// A thread locks a bucket's mutex before that of a segment or of the parked entries.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/detail/lock_table.hpp>
#include <lifering/detail/segment_store.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering {
template <class T>
class handoff_lock;
}

namespace lifering::handoff_detail {

using state_detail::bounded;
using state_detail::coarse_now;

template <class T>
struct residence {
  residence* next = nullptr;  ///< The segment's mutex guards this and `link`.
  residence** link = nullptr;
  /// What replaces the object when its lock ends, if this member has given up that copy.
  std::unique_ptr<std::optional<T>> replacement;
  std::atomic<milliseconds> used_at{};
  std::uint32_t segment = 0;
  bool is_parked = false;
};

template <class T>
class table final : public state_detail::lock_table<table<T>, T, handoff_lock<T>, residence<T>>,
                    public driven_store {
  using base = state_detail::lock_table<table<T>, T, handoff_lock<T>, residence<T>>;
  using base::size_;
  using typename base::bucket;
  using typename base::bucket_guard;
  using typename base::entry_list;
  using typename base::waiter_list;

 public:
  using typename base::entry;

  table(const cluster& member, const auto& options, auto functions, std::size_t segments)
      : base(std::max<std::size_t>(options.capacity / 2, 1024), options.max_waiters),
        driven_store(segments),
        cluster_(member),
        service_(options.service),
        idle_time_(bounded(options.idle_time)),
        capacity_(options.capacity),
        save_(std::move(functions.save)),
        restore_(std::move(functions.restore)),
        residents_(segments) {}

  auto lock(std::string_view key, auto finish, auto make_callback, auto wait) {
    if (key.empty()) return finish(failure(errc::empty_key));
    bucket& home = this->bucket_of(key);
    const milliseconds now = coarse_now();
    bucket_guard guard(home.mutex);
    entry* const found = base::find(home, key);
    // The entry is in its segment's list before we try the gate, so take() can't overlook a lock.
    entry& wanted = found != nullptr ? *found : add(home, key, cluster_.ring().segment(key));
    if (!wanted.is_locked && wanted.waiters.empty()) {
      const verdict decided = decide(wanted, now);
      if (decided == verdict::grant) return finish(grant(wanted, now, guard));
      if (decided != verdict::wait) {
        set_aside(wanted, guard);
        return finish(failure_for(decided));
      }
      park(wanted);
      wake();
    }
    return this->enqueue(wanted, guard, finish, make_callback, wait);
  }

  static void unlock(entry& held) noexcept {
    table& self = *held.parent;
    if (self.expires()) held.used_at.store(coarse_now(), std::memory_order_relaxed);
    bucket_guard guard(held.home.mutex);
    while (held.replacement) {
      auto next = std::move(held.replacement);
      guard.unlock();
      held.object.reset();
      if (*next) held.object.emplace(std::move(**next));
      next.reset();
      guard.lock();
    }
    held.is_locked = false;
    self.pass_on(held, guard, /*wakes=*/true);
  }

  milliseconds intact_for(const entry& held) const noexcept {
    const std::lock_guard guard(held.home.mutex);
    if (held.replacement) return milliseconds(0);
    return bounded(coarse_now() - gates[held.segment].lost_at.load());
  }

  /// Requires that the handoff has ended. Afterwards unlock() no longer accesses the cluster.
  void close() {
    has_ended = is_closed_ = true;
    waiter_list stopped;
    for (bucket& each : this->buckets_) {
      entry_list removed;
      const std::lock_guard guard(each.mutex);
      this->remove_if(each, removed, [&](entry& kept) {
        base::take_waiters(kept, stopped);
        return unlink_if_unused(kept);
      });
    }
    resume();
    for (const auto& request : stopped)
      request->done(failure(errc::stopped, "the handoff map was destroyed"));
  }

  bool take(std::uint32_t segment, const saver& receive) override {
    const std::vector<std::string> keys = keys_of(segment);
    std::vector<entry*> seized;
    const bool is_free = std::ranges::all_of(keys, [&](const std::string& key) {
      bucket& home = this->bucket_of(key);
      const std::lock_guard guard(home.mutex);
      entry* const found = base::find(home, key);
      if (found == nullptr) return true;
      if (std::exchange(found->is_locked, true)) return false;
      seized.push_back(found);
      return true;
    });
    for (entry* const each : seized) {
      if (is_free && each->object) {
        receive(each->key, each->used_at, [&] { return save_(*each->object); });
        each->object.reset();
      }
      release(*each);
    }
    return is_free;
  }

  void put(std::uint32_t segment, std::string_view key, std::string_view bytes,
           milliseconds used_at) override {
    auto restored = std::make_unique<std::optional<T>>(restore_(bytes));
    bucket& home = this->bucket_of(key);
    bucket_guard guard(home.mutex);
    entry* const found = base::find(home, key);
    entry& target = found != nullptr ? *found : add(home, key, segment);
    target.used_at = used_at;
    replace(target, std::move(restored), guard);
  }

  std::size_t discard(std::uint32_t segment) override {
    return remove_objects(segment, milliseconds::max(), /*spares_locked=*/false);
  }

  std::vector<std::uint32_t> awaited() override {
    std::vector<std::uint32_t> segments;
    const std::lock_guard guard(parked_mutex_);
    for (const entry* const each : parked_)
      segments.push_back(each->segment);
    return segments;
  }

  std::size_t size() const noexcept override { return size_; }

  void resume() override {
    std::unique_lock list_guard(parked_mutex_);
    const std::vector<entry*> all = std::exchange(parked_, {});
    list_guard.unlock();
    for (entry* const each : all) {
      bucket_guard guard(each->home.mutex);
      each->is_parked = false;
      if (!each->is_locked) pass_on(*each, guard, /*wakes=*/false);
    }
  }

  void sweep() override {
    if (!expires()) return;
    const milliseconds now = coarse_now();
    const milliseconds turn =
        std::clamp<milliseconds>(idle_time_ / 4, std::chrono::seconds(1), std::chrono::minutes(1));
    const auto due = static_cast<std::size_t>(now * std::ssize(gates) / turn);
    for (swept_ = std::max(swept_, due - std::min(due, gates.size())); swept_ < due; ++swept_) {
      remove_objects(static_cast<std::uint32_t>(swept_ % gates.size()), now - idle_time_,
                     /*spares_locked=*/true);
    }
  }

 private:
  enum class verdict : std::uint8_t { grant, wait, not_owner, full, stopped };

  /// Requests for keys that haven't arrived may add this many entries to a full map.
  static constexpr std::size_t max_parked = 65'536;

  static failure failure_for(verdict decided) {
    if (decided == verdict::not_owner) return failure(errc::not_owner);
    if (decided == verdict::full) return failure(errc::map_full);
    return failure(errc::stopped, "this member has stopped");
  }

  bool expires() const noexcept { return idle_time_ != bounded(milliseconds::max()); }
  std::mutex& mutex_of(std::uint32_t segment) { return mutexes_[segment % mutexes_.size()]; }

  std::vector<std::string> keys_of(std::uint32_t segment,
                                   milliseconds used_until = milliseconds::max()) {
    std::vector<std::string> keys;
    const std::lock_guard guard(mutex_of(segment));
    for (residence<T>* each = residents_[segment]; each != nullptr; each = each->next) {
      if (each->used_at.load() <= used_until) keys.push_back(static_cast<entry*>(each)->key);
    }
    return keys;
  }

  std::size_t remove_objects(std::uint32_t segment, milliseconds used_until, bool spares_locked) {
    std::size_t count = 0;
    for (const std::string& key : keys_of(segment, used_until)) {
      bucket& home = this->bucket_of(key);
      bucket_guard guard(home.mutex);
      entry* const found = base::find(home, key);
      if (found == nullptr || found->used_at.load() > used_until) continue;
      if (found->is_locked ? spares_locked : !found->object) continue;
      replace(*found, std::make_unique<std::optional<T>>(), guard);
      ++count;
    }
    return count;
  }

  /// Ends a lock of the handoff. Unlike unlock(), it calls no callback.
  void release(entry& held) {
    bucket_guard guard(held.home.mutex);
    held.is_locked = false;
    if (!held.waiters.empty()) park(held);
    set_aside(held, guard);
  }

  // The remaining functions require the bucket's mutex. Those that take its guard may release it.

  entry& add(bucket& home, std::string_view key, std::uint32_t segment) {
    entry& added = base::add(home, key);
    added.segment = segment;
    const std::lock_guard guard(mutex_of(segment));
    added.link = &residents_[segment];
    added.next = std::exchange(*added.link, &added);
    if (added.next != nullptr) added.next->link = &added.next;
    return added;
  }

  bool unlink_if_unused(entry& kept) {
    if (kept.is_locked || kept.is_parked || (kept.object && !is_closed_)) return false;
    const std::lock_guard guard(mutex_of(kept.segment));
    *kept.link = kept.next;
    if (kept.next != nullptr) kept.next->link = kept.link;
    return true;
  }

  /// Removes the entry if it has no further use. That may free this table.
  void set_aside(entry& kept, bucket_guard& guard) {
    entry_list removed;
    if (unlink_if_unused(kept))
      this->remove_if(kept.home, removed, [&](const entry& each) { return &each == &kept; });
    guard.unlock();
  }

  void replace(entry& target, std::unique_ptr<std::optional<T>> next, bucket_guard& guard) {
    const bool was_locked = std::exchange(target.is_locked, true);
    if (was_locked) target.replacement.swap(next);
    guard.unlock();
    if (was_locked) return;
    target.object.reset();
    if (*next) target.object.emplace(std::move(**next));
    release(target);
  }

  void park(entry& target) {
    if (std::exchange(target.is_parked, true)) return;
    const std::lock_guard guard(parked_mutex_);
    parked_.push_back(&target);
  }

  verdict decide(const entry& wanted, milliseconds now) {
    if (now < open_until.load() && gates[wanted.segment].enter())
      return wanted.object || size_ <= capacity_ ? verdict::grant : verdict::full;
    if (!cluster_.ring(service_).owns(cluster_.name(), wanted.key)) return verdict::not_owner;
    if (has_ended) return verdict::stopped;
    const std::lock_guard guard(parked_mutex_);
    return parked_.size() < max_parked ? verdict::wait : verdict::full;
  }

  handoff_lock<T> grant(entry& wanted, milliseconds now, bucket_guard& guard) {
    const bool has_expired = now - wanted.used_at.load(std::memory_order_relaxed) >= idle_time_;
    wanted.used_at.store(now, std::memory_order_relaxed);
    wanted.is_locked = true;
    guard.unlock();
    if (has_expired) wanted.object.reset();
    return handoff_lock<T>(wanted);
  }

  /// Serves, parks or rejects the requests for a key that is not locked.
  void pass_on(entry& wanted, bucket_guard& guard, bool wakes) {
    if (wanted.waiters.empty()) return set_aside(wanted, guard);
    const milliseconds now = coarse_now();
    const verdict decided = decide(wanted, now);
    if (decided == verdict::grant) {
      const auto next = base::take_first_waiter(wanted);
      return next->done(grant(wanted, now, guard));
    }
    if (decided == verdict::wait) {
      park(wanted);
      return wakes ? wake() : void();
    }
    waiter_list rejected;
    base::take_waiters(wanted, rejected);
    set_aside(wanted, guard);
    for (const auto& request : rejected)
      request->done(failure_for(decided));
  }

  const cluster& cluster_;
  const std::string service_;
  const milliseconds idle_time_;
  const std::size_t capacity_;
  const std::function<std::string(const T&)> save_;
  const std::function<T(std::string_view)> restore_;
  std::atomic<bool> is_closed_{false};
  std::vector<residence<T>*> residents_;  ///< The first entry of each segment.
  alignas(64) std::array<std::mutex, 256> mutexes_;
  std::mutex parked_mutex_;
  std::vector<entry*> parked_;
  std::size_t swept_ = 0;  ///< The sweep's position, which advances with the clock.
};

}  // namespace lifering::handoff_detail
