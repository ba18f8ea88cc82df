// Internal. The table behind <lifering/handoff_map.hpp>. A request whose segment has yet to arrive
// waits in its key's queue, and the entry is *parked* until the handoff calls resume().
//
// A thread locks a bucket's mutex before any other.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <future>
#include <lifering/cluster.hpp>
#include <lifering/detail/handoff_objects.hpp>
#include <lifering/detail/handoff_residents.hpp>
#include <lifering/detail/lock_table.hpp>
#include <lifering/detail/segment_store.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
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
class table final : public state_detail::lock_table<table<T>, T, handoff_lock<T>, resident>,
                    public driven_store {
  using base = state_detail::lock_table<table<T>, T, handoff_lock<T>, resident>;
  using base::size_;
  using typename base::bucket;
  using typename base::bucket_guard;
  using typename base::entry_list;
  using typename base::waiter_list;

 public:
  using typename base::entry;

  table(const cluster& member, const auto& options, handoff_functions<T> functions,
        std::size_t segments)
      : base(std::max<std::size_t>(options.capacity / 2, 1024), options.max_waiters),
        driven_store(segments),
        cluster_(member),
        service_(options.service),
        idle_time_(bounded(options.idle_time)),
        backup_wait_(bounded(options.backup_wait)),
        capacity_(options.capacity),
        has_backups_(options.backups > 0),
        objects_(std::move(functions), *this) {}

  // Locks.

  auto lock(std::string_view key, auto finish, auto make_callback, auto wait) {
    if (key.empty()) return finish(failure(errc::empty_key));
    bucket& home = this->bucket_of(key);
    const milliseconds now = coarse_now();
    bucket_guard guard(home.mutex);
    entry* const found = base::find(home, key);
    // The entry is in its segment's list before we try the gate, so capture() can't overlook a
    // lock.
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

  /// Precedes each access that may change the object.
  void touch(entry& held) {
    if (held.is_dirty) return;
    if (has_backups_ && held.digest == 0) objects_.take_digest(held);
    held.is_dirty = true;
  }

  void erase(entry& held) noexcept {
    objects_.remove(held, handoff_departure::erased);
    held.was_erased = true;
  }

  /// Precedes the replacement of the object, if any.
  void clear(entry& held) noexcept {
    objects_.depart(held, handoff_departure::erased);
    held.is_dirty = true;
  }

  milliseconds intact_for(const entry& held) const noexcept {
    const gate& entrance = gates[held.segment];
    if (entrance.is_unsure || is_deserted) return milliseconds(0);
    return bounded(coarse_now() - entrance.lost_at.load());
  }

  /// Whether a commit would succeed without saving the object, and without waiting.
  static bool needs_no_commit(const handoff_lock<T>& lock) noexcept {
    const entry& held = lock.locked();
    const table& self = *held.parent;
    const gate& entrance = self.gates[held.segment];
    return !self.has_backups_ || (!self.has_news(held) && entrance.stamp < entrance.confirmed);
  }

  // Each of the three ends of a lock may free the table.

  static void unlock(entry& held) noexcept {
    table& self = *held.parent;
    if (!self.has_news(held)) return self.end_lock(held);
    change made = self.describe(held);
    const milliseconds patience = self.backup_wait_;
    const bool waits = held.is_blocking && (made.modifies || made.erases) && patience.count() > 0 &&
                       self.gates[held.segment].has_keeper && !self.is_driver_thread();
    if (!waits) return self.end_lock(held, &made);
    static_cast<void>(
        wait_for_commit(patience, [&](commit waiting) { self.end_lock(held, &made, &waiting); }));
  }

  static result<> commit_and_wait(entry& held, milliseconds timeout) {
    table& self = *held.parent;
    if (!self.is_driver_thread())
      return wait_for_commit(timeout,
                             [&](commit waiting) { self.end_with(held, std::move(waiting)); });
    unlock(held);
    return failure(errc::would_deadlock,
                   "a callback of the map must use the callback form of commit()");
  }

  static void commit_and_call(entry& held, milliseconds timeout,
                              std::function<void(result<>)> done) {
    held.parent->end_with(held,
                          {.deadline = coarse_now() + bounded(timeout), .done = std::move(done)});
  }

  /// Calls visit(key) for each key that may have an active object, until it returns false.
  void for_each_key(const auto& visit) {
    for (std::uint32_t segment = 0; segment < gates.size(); ++segment) {
      if (!gates[segment].is_active || gates[segment].entries == 0) continue;
      if (!std::ranges::all_of(residents_.keys_of<entry>(segment), visit)) return;
    }
  }

  /// Requires that the handoff has ended. Afterwards unlock() no longer accesses the cluster.
  void close() {
    has_ended = true;
    objects_.close();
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

  // What the handoff calls.

  std::size_t capture(std::uint32_t segment, std::uint32_t number,
                      const std::function<void(change&&)>& receive) override {
    std::size_t locked = 0;
    const auto save = [&](entry& held) {
      if (!held.object) return;
      change found = objects_.describe(held);
      found.key = held.key;
      stamp_captured(found, held.dots, wall_time());
      receive(std::move(found));
    };
    for (const std::string& key : residents_.keys_of<entry>(segment))
      borrow(key, save, [&](entry& busy) { busy.owed_to = number, ++locked; });
    return locked;
  }

  void put(std::uint32_t segment, std::string_view key, const record& saved) override {
    bucket& home = this->bucket_of(key);
    bucket_guard guard(home.mutex);
    entry* const found = base::find(home, key);
    entry& target = found != nullptr ? *found : add(home, key, segment);
    use(target, guard, [&](entry& held) {
      held.used_at = saved.used_at;
      if (held.object && held.dots == saved.dots) return;
      forget(held, handoff_departure::merged);
      held.object.emplace(objects_.restore(saved.bytes));
      held.dots = saved.dots;
    });
  }

  void remove(std::string_view key) override {
    borrow(key, [this](entry& held) { forget(held, handoff_departure::merged); });
  }

  void discard(std::uint32_t segment) override {
    for (const std::string& key : residents_.keys_of<entry>(segment))
      borrow(key, [this](entry& held) { forget(held, handoff_departure::moved); });
  }

  std::optional<std::string> combine(std::string_view key, std::string_view prevailing,
                                     std::string_view other) override {
    return objects_.combine(key, prevailing, other);
  }

  /// A key that is locked gets its notice when the lock ends.
  void announce(std::uint32_t segment) override {
    if (!objects_.has_notices) return;
    for (const std::string& key : residents_.keys_of<entry>(segment))
      borrow(key, [this](entry& held) { objects_.notify(held); });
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
      const auto segment = static_cast<std::uint32_t>(swept_ % gates.size());
      for (const std::string& key : residents_.keys_of<entry>(segment, now - idle_time_))
        borrow(key, [&](entry& held) { expire_if_idle(held, now); });
    }
  }

 private:
  enum class verdict : std::uint8_t { grant, wait, not_owner, full, isolated, stopped };

  /// Requests for keys that haven't arrived may add this many entries to a full map.
  static constexpr std::size_t max_parked = 65'536;

  static failure failure_for(verdict decided) {
    if (decided == verdict::not_owner) return failure(errc::not_owner);
    if (decided == verdict::full) return failure(errc::map_full);
    if (decided == verdict::isolated)
      return failure(errc::unreachable, "this member reaches none of its peers");
    return failure(errc::stopped, "this member has stopped");
  }

  bool expires() const noexcept { return idle_time_ != bounded(milliseconds::max()); }
  bool is_driver_thread() const noexcept { return driver_thread == std::this_thread::get_id(); }

  // These functions require the key's lock.

  /// Without backups, a change can wait until the object moves.
  bool has_news(const entry& held) const noexcept {
    return held.was_erased || (held.is_dirty && (has_backups_ || !held.object));
  }

  change describe(entry& held) {
    change made = has_backups_ ? objects_.describe(held) : objects_.describe_erasure(held);
    if (!made.error.empty() && !objects_.is_closed()) report("save", held.key, made.error);
    return made;
  }

  void forget(entry& held, handoff_departure reason) {
    objects_.remove(held, reason);
    held.dots = {};
    held.digest = 0;
    held.is_dirty = false;
  }

  void expire_if_idle(entry& held, milliseconds now) {
    if (now - held.used_at.load(std::memory_order_relaxed) < idle_time_ || !held.object) return;
    forget(held, handoff_departure::expired);
    if (publish({.segment = held.segment, .key = held.key, .modifies = true}, held.dots,
                wall_time()))
      wake();
  }

  static result<> wait_for_commit(milliseconds timeout, const auto& begin) {
    const auto outcome = std::make_shared<std::promise<result<>>>();
    std::future<result<>> ended = outcome->get_future();
    begin(commit{.deadline = coarse_now() + bounded(timeout),
                 .done = [outcome](result<> given) { outcome->set_value(std::move(given)); }});
    if (ended.wait_for(bounded(timeout)) == std::future_status::ready) return ended.get();
    return failure(errc::timed_out, "no backup has confirmed the change in time");
  }

  /// Ends the lock, and completes the commit unless it has to wait for the backup.
  void end_with(entry& held, commit waiting) {
    change made = has_news(held) ? describe(held) : change{.segment = held.segment};
    const gate& entrance = gates[held.segment];
    const bool is_safe =
        !has_backups_ || (!made.modifies && !made.erases && entrance.stamp < entrance.confirmed);
    result<> outcome;
    if (!is_safe) outcome = failure(errc::stopped, "this member or its handoff map has stopped");
    if (!made.error.empty() && !objects_.is_closed())
      outcome = failure(errc::keys_lost, "the object could not be saved: " + made.error);
    end_lock(held, &made, !is_safe && made.error.empty() ? &waiting : nullptr);
    if (waiting.done) waiting.done(std::move(outcome));
  }

  /// Publishes the lock's change, and passes the key on. Leaves `waiting` alone if the handoff has
  /// ended.
  void end_lock(entry& held, change* made = nullptr, commit* waiting = nullptr) {
    if (expires() && !held.is_visit) held.used_at.store(coarse_now(), std::memory_order_relaxed);
    held.is_blocking = held.is_visit = false;
    if (made != nullptr && (made->modifies || made->erases || waiting != nullptr)) {
      made->key = held.key;
      if (made->object) made->object->used_at = held.used_at;
      if (waiting != nullptr) waiting->segment = held.segment;
      if (publish(std::move(*made), held.dots, wall_time(), waiting)) wake();
    }
    bucket_guard guard(held.home.mutex);
    if (held.owed_to != 0 || objects_.needs_notice(held)) [[unlikely]]
      catch_up(held, guard);
    held.is_locked = false;
    pass_on(held, guard, /*wakes=*/true);
  }

  /// Does what the handoff has left undone because the key was locked.
  void catch_up(entry& held, bucket_guard& guard) {
    std::optional<change> found;
    while ((held.owed_to != 0 && !found) || objects_.needs_notice(held)) {
      const bool saves = held.owed_to != 0 && !found;
      guard.unlock();
      objects_.notify(held);
      if (saves) found = objects_.describe(held);
      guard.lock();
    }
    if (!found) return;
    // The handoff may replace the object as soon as it has this, so we keep the mutex from here on.
    found->key = held.key;
    found->capture = std::exchange(held.owed_to, 0);
    if (publish(std::move(*found), held.dots, wall_time())) wake();
  }

  /// Calls `work` under the key's lock, or else `if_locked` under the bucket's mutex.
  template <class IfLocked = void (*)(entry&)>
  void borrow(std::string_view key, const auto& work, IfLocked if_locked = [](entry&) {}) {
    bucket& home = this->bucket_of(key);
    bucket_guard guard(home.mutex);
    entry* const found = base::find(home, key);
    if (found != nullptr) found->is_locked ? if_locked(*found) : use(*found, guard, work);
  }

  // The remaining functions require the bucket's mutex. Those that take its guard may release it.

  /// A lock of the handoff. Unlike unlock(), its end calls no callback.
  void use(entry& held, bucket_guard& guard, const auto& work) {
    const auto release = [this, &guard](entry* used) {
      objects_.notify(*used);
      guard.lock();
      used->is_locked = false;
      if (!used->waiters.empty()) park(*used);
      set_aside(*used, guard);
    };
    held.is_locked = true;
    guard.unlock();
    const std::unique_ptr<entry, decltype(release)> at_exit(&held, release);
    work(held);
  }

  entry& add(bucket& home, std::string_view key, std::uint32_t segment) {
    entry& added = base::add(home, key);
    added.segment = segment;
    residents_.add(added);
    return added;
  }

  bool unlink_if_unused(entry& kept) {
    if (kept.is_locked || kept.is_parked || (kept.object && !objects_.is_closed())) return false;
    residents_.remove(kept);
    return true;
  }

  /// Removes the entry if it has no further use. That may free this table.
  void set_aside(entry& kept, bucket_guard& guard) {
    entry_list removed;
    if (unlink_if_unused(kept))
      this->remove_if(kept.home, removed, [&](const entry& each) { return &each == &kept; });
    guard.unlock();
  }

  void park(entry& target) {
    if (std::exchange(target.is_parked, true)) return;
    const std::lock_guard guard(parked_mutex_);
    parked_.push_back(&target);
  }

  verdict decide(const entry& wanted, milliseconds now) {
    if (now < open_until.load() && gates[wanted.segment].is_open)
      return wanted.object || size_ <= capacity_ ? verdict::grant : verdict::full;
    if (objects_.is_closed()) return verdict::stopped;
    if (!cluster_.ring(service_).owns(cluster_.name(), wanted.key)) return verdict::not_owner;
    if (has_ended) return verdict::stopped;
    if (is_isolated) return verdict::isolated;
    const std::lock_guard guard(parked_mutex_);
    return parked_.size() < max_parked ? verdict::wait : verdict::full;
  }

  handoff_lock<T> grant(entry& wanted, milliseconds now, bucket_guard& guard) {
    wanted.is_locked = true;
    guard.unlock();
    expires() ? expire_if_idle(wanted, now) : wanted.used_at.store(now, std::memory_order_relaxed);
    objects_.notify(wanted);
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
  const milliseconds backup_wait_;
  const std::size_t capacity_;
  const bool has_backups_;
  objects<T> objects_;
  residents residents_{gates};
  std::mutex parked_mutex_;
  std::vector<entry*> parked_;
  std::size_t swept_ = 0;  ///< The sweep's position, which advances with the clock.
};

}  // namespace lifering::handoff_detail
