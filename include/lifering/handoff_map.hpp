// Experimental. Keeps an object in memory for each key, and hands it to the key's next owner. It is
// for services without a database, such as a rate limiter or a game lobby.
//
//     lifering::handoff_map<tenant> tenants(cluster, {.name = "tenants"},
//                                           {.save = save, .restore = restore});
//
//     auto held = tenants.lock(key);  // Waits for the object.
//     if (!held) return route_again_or_fail(held.error());  // For example errc::not_owner.
//     tenant& found = held->get_or_emplace();
//
// **Each object has a backup on another member, so it survives the crash, pause or isolation of any
// one member or zone. A change for which commit() has succeeded is never undone by such a fault.
// handoff_lock::intact_for() reports any loss.** examples/guide/handoff.md has the details.
#pragma once

#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/detail/handoff_table.hpp>
#include <lifering/detail/throw_if.hpp>
#include <lifering/error.hpp>
#include <lifering/pending_lock.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace lifering {

/// The options of a handoff_map. All but `name` and `service` may differ between members.
struct LIFERING_API handoff_map_options {
  /// Required. Identifies the same map on other members. 1 to 64 bytes, and unique among this
  /// member's handoff maps.
  std::string name{};

  /// With this many keys on this member, 1 to 100 million, lock() rejects new ones. Objects that
  /// arrive from other members are always accepted, and backups don't count. The map allocates 32
  /// bytes per unit of capacity in advance. Limit the size of your keys and objects yourself.
  std::size_t capacity = 100'000;

  /// An object is removed when its key has not been locked for this long, on any member. That
  /// doesn't count as a loss. At least 1 ms. By default, objects stay until you erase them.
  std::chrono::milliseconds idle_time = std::chrono::milliseconds::max();

  /// The maximum number of requests that wait for one key, at least 1. Further ones fail with
  /// errc::busy.
  std::size_t max_waiters = 1024;

  /// The service ring by which you route the keys, or empty for the cluster ring.
  std::string service{};

  /// 1 keeps a backup of each object on the member that would own its key next, in another zone if
  /// there is one. With 0, this member's objects have no backup, and it keeps none for others.
  unsigned backups = 1;

  /// How long the end of a blocking lock waits for the backup of its change. 0 or more. It reports
  /// nothing, and doesn't wait while there is no member for a backup; see handoff_lock::commit().
  std::chrono::milliseconds backup_wait{250};

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

LIFERING_API std::string_view to_string(handoff_departure reason) noexcept;

/// The type of handoff_functions::departed, whose last parameter is optional.
template <class T>
struct departure_function : std::function<void(std::string_view, T&, handoff_departure)> {
  using std::function<void(std::string_view, T&, handoff_departure)>::function;

  /// From a function that takes no reason.
  template <std::invocable<std::string_view, T&> Function>
  departure_function(Function function)
      : departure_function([function](std::string_view key, T& object, handoff_departure) mutable {
          function(key, object);
        }) {}
};

/// How objects travel between members. Only `save` and `restore` are required. The functions run on
/// the map's thread or on one that uses a lock, and must not block. An exception is logged.
///
/// Only one of `save`, `restore` and `merge` runs at a time, and those must not use the map.
template <class T>
struct handoff_functions {
  /// Returns at most 64 MiB. It runs after each lock that may have changed the object, and equal
  /// bytes mean that it has not. An object that can't be saved is lost when it has to move.
  std::function<std::string(const T&)> save{};
  /// During a rollout, the bytes may come from an earlier or a later version of your program. An
  /// exception loses only that object.
  std::function<T(std::string_view)> restore{};

  /// Adds `other` to `kept`, if both sides of a partition have created an object for this key.
  /// Objects with a common past are never merged. By default, `other` is dropped.
  std::function<void(std::string_view key, T& kept, T other)> merge{};

  /// The object has become active on this member, also by emplace(). For each key, `arrived` and
  /// `departed` alternate, and run under its lock. They must not change what `save` returns.
  std::function<void(std::string_view key, T& object)> arrived{};
  /// The object is no longer active on this member. The map's destructor doesn't call this.
  departure_function<T> departed{};
};

/// The result of handoff_map::stats(). The counts are since construction.
struct handoff_map_stats {
  std::size_t entries = 0;     ///< The number of keys that have an object, a lock or a request.
  std::uint64_t sent = 0;      ///< The objects that other members have accepted from this one.
  std::uint64_t received = 0;  ///< The objects that have arrived from other members.
  /// The objects that this member has had to drop. Nobody can count those of a crashed member, and
  /// only the result of a leave counts those that it has left here.
  std::uint64_t lost = 0;
  std::size_t unprotected = 0;  ///< The keys here that have no backup, unless `backups` is 0.
};

template <class T>
class handoff_map;

/// Exclusive access to one key's object, which may be absent. Every change stays when the lock
/// ends. A lock can move between threads, be held across `co_await`, and outlive its map and the
/// cluster. One thread at a time may use it.
///
/// **Hold it briefly.** The key's ring segment can't move meanwhile, so after a change of its
/// owner, all keys of that segment wait.
///
/// After unlock(), commit() or a move, has_value() is false, and the other accessors abort.
template <class T>
class [[nodiscard]] handoff_lock {
 public:
  /// Locks nothing.
  handoff_lock() = default;

  /// False after unlock(), commit() or a move.
  bool is_locked() const noexcept { return entry_ != nullptr; }

  /// Whether the object is present.
  bool has_value() const noexcept { return entry_ && entry_->object; }

  /// Constructs the object, in place of the current one.
  template <class... Arguments>
  T& emplace(Arguments&&... arguments) {
    locked().parent->clear(locked());
    return locked().object.emplace(std::forward<Arguments>(arguments)...);
  }

  /// The object. If it is absent, this first constructs it from the arguments, or from the result
  /// of a single function.
  template <class... Arguments>
  T& get_or_emplace(Arguments&&... arguments) {
    return state_detail::get_or_emplace<T>(*this, std::forward<Arguments>(arguments)...);
  }

  /// Removes the object, if any. The key stays locked.
  void erase() noexcept { locked().parent->erase(locked()); }

  /// The object, which you may use until the lock ends. Throws std::bad_optional_access if it is
  /// absent.
  T& value() const {
    T& object = locked().object.value();
    entry_->parent->touch(*entry_);
    return object;
  }
  /// The same as value().
  T& operator*() const { return value(); }
  /// Accesses a member of value().
  T* operator->() const { return std::addressof(value()); }
  /// The object, or null. If a lock only peeks, its end needn't call `save` to look for a change.
  const T* peek() const noexcept {
    return locked().object ? std::addressof(*entry_->object) : nullptr;
  }

  /// The object, or its absence, reflects every lock of this key within this time, on any member.
  /// It restarts when the cluster starts, and whenever a change in the key's ring segment may have
  /// been lost. It is 0 while all peers seem to have failed. Otherwise it can't show the other side
  /// of a partition that hasn't healed.
  std::chrono::milliseconds intact_for() const noexcept {
    return locked().parent->intact_for(locked());
  }

  /// Ends the lock, as the destructor does. If it came from the blocking form of lock(), and has
  /// changed the object, this waits up to `backup_wait` for the backup.
  void unlock() noexcept { entry_.reset(); }

  /// Ends the lock, and waits until the backup has the object as this lock has left it. With
  /// `backups = 0`, it succeeds without waiting. After an error, the change may or may not remain.
  ///
  /// Errors: no_backup if no other member can keep one; timed_out; keys_lost if `save` has failed,
  /// or another member has taken the key over; would_deadlock on the map's thread; stopped.
  result<> commit(std::chrono::milliseconds timeout = default_timeout) {
    return table::commit_and_wait(take(), timeout);
  }

  /// The callback form. <lifering/asio.hpp> has async_commit(). `done` may be move-only, and is
  /// called exactly once: inside this call, on the map's thread, or on the thread that destroys the
  /// map. It must not block, and an exception from it terminates the process.
  template <std::invocable<result<>> Callback>
  void commit(std::chrono::milliseconds timeout, Callback done) {
    auto call = [kept = std::make_shared<Callback>(std::move(done))](result<> outcome) {
      state_detail::call_unnested(std::move(*kept), std::move(outcome));
    };
    table::commit_and_call(take(), timeout, std::move(call));
  }
  template <std::invocable<result<>> Callback>
  void commit(Callback done) {
    commit(default_timeout, std::move(done));
  }

 private:
  using table = handoff_detail::table<T>;
  using entry = typename table::entry;
  friend table;
  friend handoff_map<T>;

  struct unlocker {
    void operator()(entry* held) const noexcept { table::unlock(*held); }
  };

  explicit handoff_lock(entry& held) noexcept : entry_(&held) {}

  entry& locked() const noexcept {
    if (!entry_)
      state_detail::abort_with(
          "lifering: a handoff_lock was used after unlock(), commit() or a move\n");
    return *entry_;
  }

  entry& take() noexcept {
    static_cast<void>(locked());
    return *entry_.release();
  }

  std::unique_ptr<entry, unlocker> entry_;
};

/// A map from keys to objects of any type whose move doesn't throw. It is thread-safe, and the
/// cluster must outlive it. Keys may come from untrusted clients.
///
/// cluster::leave(), and await_agreement() after a drain, wait until the objects have moved. They
/// fail with errc::keys_lost, and state the number, if some were lost.
template <class T>
class handoff_map {
 public:
  /// Construct the map before the member serves, and keep it until the member has left. Doesn't
  /// start the member.
  ///
  /// Throws errc::invalid_option, name_in_use or too_many_rings, and invalid_placement unless the
  /// placement is `slots` with the default hash function and at most 18 segment bits.
  handoff_map(cluster& member, const handoff_map_options& options, handoff_functions<T> functions) {
    if (!functions.save || !functions.restore)
      throw_if(problem{errc::invalid_option, "a handoff_map requires both save and restore"});
    table_ = std::make_shared<handoff_detail::table<T>>(
        member, options, std::move(functions), handoff_detail::count_segments(member, options));
    driver_ = handoff_detail::start_driver(member, options, table_);
  }

  /// Drops the remaining objects, and fails the waiting requests with errc::stopped. Doesn't wait
  /// for locks, which stay usable. No further call may begin.
  ~handoff_map() {
    driver_->close();
    table_->close();
  }

  handoff_map(const handoff_map&) = delete;
  handoff_map& operator=(const handoff_map&) = delete;

  /// Locks a key, after the earlier requests for that key, and after its object has arrived. The
  /// lock is not recursive. Takes constant time, and allocates nothing if the object is here and
  /// unlocked.
  ///
  /// Errors: not_owner, after which you route the request again; map_full if the key is new;
  /// unreachable while this member is isolated; timed_out; busy if `max_waiters` is reached;
  /// empty_key; stopped.
  result<handoff_lock<T>> lock(std::string_view key,
                               std::chrono::milliseconds timeout = default_timeout) {
    result<handoff_lock<T>> held = table_->lock_and_wait(key, timeout);
    if (held) held->entry_->is_blocking = true;
    return held;
  }

  /// The callback form, which has no timeout. <lifering/asio.hpp> has async_lock(), which does.
  /// The end of such a lock never waits for the backup, so call commit() before you respond.
  ///
  /// `done` may be move-only, and is called exactly once: inside this call, on the map's thread, or
  /// on the thread that unlocks the key, cancels the request or destroys the map. It must not
  /// block, and an exception from it terminates the process.
  template <std::invocable<result<handoff_lock<T>>> Callback>
  pending_lock lock(std::string_view key, Callback done) {
    return table_->lock_and_call(key, std::move(done));
  }

  /// Calls `visit(key, object)` for each object that is active on this member, in no order, under
  /// that key's lock. The visit doesn't delay its expiry. An object that arrives or departs
  /// meanwhile may be omitted. Takes linear time.
  ///
  /// Stops with an error of lock() if a key stays locked for `timeout`, so hold no lock yourself.
  template <std::invocable<std::string_view, const T&> Visit>
  result<> for_each(Visit visit, std::chrono::milliseconds timeout = default_timeout) {
    result<> outcome;
    table_->for_each_key([&](const std::string& key) {
      const result<handoff_lock<T>> held = table_->lock_and_wait(key, timeout);
      if (held) {
        held->entry_->is_visit = true;
        if (held->has_value()) visit(std::string_view(key), *held->peek());
      } else if (held.error() != errc::not_owner && held.error() != errc::map_full) {
        outcome = failure(held.error(), held.message());
      }
      return static_cast<bool>(outcome);
    });
    return outcome;
  }

  /// The same figures are in the member's metrics. Takes constant time.
  handoff_map_stats stats() const { return driver_->stats(); }

 private:
  std::shared_ptr<handoff_detail::table<T>> table_;
  std::shared_ptr<handoff_detail::driver> driver_;
};

}  // namespace lifering
