// Holding a key on one member at a time: a tenant with state in memory, an open file, a running
// job. Link lifering::shards.
//
//     lifering::ownership tenants(cluster, {
//         .acquire = [&](const lifering::tenure& held) { held.state() = load(held.key()); },
//         .release = [&](const lifering::tenure& held) { store(held.get<tenant>()); },
//         .lose = [&](const lifering::tenure& held) { /* Stop its work. Don't write. */ }});
//
//     // For each request:
//     const auto entered = tenants.enter(key);
//     if (!entered) return retry_later(entered.message);
//     const auto& [guard, holder] = entered.value;
//     if (holder) return forward_to(holder->service);  // With a hop limit; 4 is plenty.
//     const auto answer = handle(guard->get<tenant>(), request);
//     return guard->valid() ? answer : retry_later("the key was lost");
//
//     // Before the process ends. It returns when all keys have been released and handed over.
//     const auto left = cluster.leave();
//
// The members that have an `ownership` object of the same name form a *group*. Keys are hashed into
// shards, and each shard is assigned to one member. That member holds keys only while it has a
// *lease*, which a majority of the group renews by answering its pings. A member takes shards in
// proportion to its weight while its phase is `serving`. Ask enter() where a key is. Once moves
// have ended, the named ring `cluster.ring(name)` names the same member.
//
// Guarantees:
//   - Two members never have a valid tenure of one key at the same moment. This holds in crashes,
//     pauses, partitions of any length, one-way links and behind firewalls that reject, whatever
//     gossip believes. Clocks need not agree; their rates must only differ by less than 6 %.
//   - In a planned move (a join, leave, drain or change of weight) the key's guards end first, then
//     `release` runs to its end, and only then can `acquire` begin on the next holder. Requests
//     wait meanwhile. cluster::leave(), cluster::agreed() after drain(), `lifering drain --wait`
//     and `lifering rolling` wait for the releases.
//   - A member that can't renew its lease loses all its keys. Its tenures become invalid by its own
//     clock, and `lose` is called, an eighth of a lease before another member can acquire them.
//   - Only a majority of the group serves. Of two equal halves, the one with the member that has
//     been in the group longest serves. The majority is counted among the current members, so a
//     group may shrink to one member by leaves, or to two by one failure after the other.
//   - With the default options, the keys of a member can be acquired again about 2.6 s after its
//     process was killed, and 3 to 4 s after it froze or was cut off. A member that comes back
//     joins again by itself. A broken link between two members is bridged by a third.
//
// Limits:
//   - A process can stall between its check of valid() and its write, for any length of time. It
//     then writes, and gets its `lose`, after another member has acquired the key. Only the system
//     that you write to can stop that. Let `acquire` raise an epoch in the key's record there, and
//     make every write conditional on that epoch, as examples/tenant_service does.
//   - After `lose`, what the member had not stored is gone. A network outage or a pause of more
//     than half the lease can cause that, even if no other member takes over.
//   - Two groups can be founded apart, and each then holds all keys until they meet. Members found
//     a group when they find none, so a process that starts while it is cut off founds its own. Set
//     the cluster's `options::bootstrap_expect` to prevent that: a group is then founded only by
//     that many members together. More than half of your members is enough unless that many
//     processes start while they are all cut off from a running group. The full number always is.
//   - If the majority is lost, nobody serves until it is back. If its processes have died, the
//     group is founded again as soon as every one of them has been restarted at its old address,
//     under the same rule of `bootstrap_expect`. If they won't come back, see
//     ownership::force_quorum().
//   - Run at least three members. Of two, the younger one stops serving when the older one fails.
//   - While a member doesn't answer but has not yet been removed, no planned move proceeds.
//
// The members connect to each other over TCP, on a port of their own (see
// `ownership_options::bind`), which suits groups of up to about a hundred. The cluster's keyring
// and `allow` list apply.
#pragma once

#include <any>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/asio.hpp>
#include <lifering/cluster.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

namespace lifering {

namespace shards::detail {
struct holding;
class ownership_engine;
}  // namespace shards::detail

/// One unbroken holding of one key by this process, from the start of `acquire` to the end of
/// `release`, or until the key is lost. Copies are cheap and refer to the same holding. They may be
/// kept for any time, used on any thread, and don't delay a release.
class LIFERING_API tenure {
 public:
  /// The key. The reference is valid while a copy of this tenure lives.
  const std::string& key() const noexcept;

  /// Whether this process still holds the key, so that no other does. Once false, it stays false.
  /// It compares the lease with a clock that also counts the time in which the host was suspended,
  /// so it is right at once after a pause. Takes no lock.
  bool valid() const noexcept;

  /// A place for your state of the key, so that you need no table of your own. Assign it in
  /// `acquire`, and only read it afterwards. It is destroyed with the last tenure or guard, so a
  /// request can finish with it after `lose`. Several requests may use it at once: if they change
  /// it, store a std::shared_ptr to an object that has a mutex.
  std::any& state() const noexcept;

  /// The state, which must have exactly this type. Otherwise throws std::bad_any_cast.
  template <class State>
  State& get() const {
    return std::any_cast<State&>(state());
  }

 private:
  friend class guard;
  friend class shards::detail::ownership_engine;
  explicit tenure(std::shared_ptr<shards::detail::holding> held) : held_(std::move(held)) {}

  std::shared_ptr<shards::detail::holding> held_;
};

/// A request's permission to work on a key. While it lives, the key's `release` waits, for at most
/// `ownership_options::release_timeout`. It can't prevent `lose`, so check `guard->valid()` before
/// you write or answer. A key may have many guards at once; they don't exclude each other.
///
/// A guard may be moved to another thread, and may outlive the `ownership` object.
class LIFERING_API guard {
 public:
  /// An empty guard.
  guard() noexcept : tenure_(nullptr) {}
  /// Takes over from `other`, which becomes empty.
  guard(guard&& other) noexcept = default;
  /// Ends this guard, and takes over from `other`.
  guard& operator=(guard other) noexcept {
    std::swap(tenure_, other.tenure_);
    return *this;
  }
  /// Ends the guard. Never waits.
  ~guard();

  /// Whether the guard is not empty. That says nothing about tenure::valid().
  explicit operator bool() const noexcept { return tenure_.held_ != nullptr; }
  /// The tenure of the key. The guard must not be empty.
  const tenure& operator*() const noexcept { return tenure_; }
  /// The tenure of the key. The guard must not be empty.
  const tenure* operator->() const noexcept { return &tenure_; }

 private:
  friend class shards::detail::ownership_engine;
  explicit guard(tenure entered) noexcept : tenure_(std::move(entered)) {}

  tenure tenure_;
};

/// What ownership::enter() returns. On success, exactly one of the two fields is set.
struct entry {
  /// Set if this member holds the key, and `acquire` has finished.
  lifering::guard guard{};
  /// Otherwise the member to forward the request to, which must call enter() in turn. If it doesn't
  /// answer, call enter() again: that waits while the holder is known to be unreachable.
  std::optional<member> holder{};
};

/// One of the application's three handlers. Assign a function of either form:
///   - `void(const tenure&)` may block, and has finished when it returns;
///   - `void(const tenure&, key_handler::completion done)` has finished when it has returned and
///     `done` has been called, which may happen later and on any thread.
/// A handler fails by throwing, or by passing an error to `done`. Failures are logged and counted.
class key_handler {
 public:
  /// Reports the end of a handler. Copies share one call: only the first counts, and if all copies
  /// are destroyed without one, the handler has failed with errc::canceled.
  class completion {
   public:
    /// Makes a completion that calls `report`, for example to test a handler.
    explicit completion(std::function<void(result<>)> report) : report_(std::move(report)) {}
    /// `done()` reports success, and `done({code, "message"})` a failure.
    void operator()(result<> outcome = {}) const { report_(std::move(outcome)); }

   private:
    std::function<void(result<>)> report_;
  };

  /// A handler that does nothing.
  key_handler() : key_handler([](const tenure&) {}) {}

  /// A handler that has finished when it returns.
  template <class Function>
  requires std::is_invocable_v<Function&, const tenure&> key_handler(Function function)
      : function_([function = std::move(function)](const tenure& held, completion done) mutable {
          function(held);
          done();
        }) {}

  /// A handler that reports its end.
  template <class Function>
  requires std::is_invocable_v<Function&, const tenure&, completion> key_handler(Function function)
      : function_(std::move(function)) {}

 private:
  friend class shards::detail::ownership_engine;
  std::function<void(const tenure&, completion)> function_;
};

/// What the application does when a key comes and goes.
///
/// The handlers of one key run one after the other, never at once. Those of different keys run at
/// the same time, on threads named "lifering-keys", and never under a lock. A slow handler delays
/// the requests for its own key and, during a move, those for the other keys of its shard. It never
/// delays leases or gossip. A handler may call any function of `ownership` but the destructor,
/// though enter() for its own key would only wait for its timeout.
struct ownership_handlers {
  /// Loads the key's state or starts its job. It runs at the key's first request on this member, or
  /// without one after keep_active(). Requests wait for it. If it fails, the waiting requests get
  /// its error, neither `release` nor `lose` follows, and the next request tries again. The code of
  /// an exception is that of a std::system_error, and otherwise std::errc::io_error.
  key_handler acquire{};

  /// Stores the key's state or stops its job. It runs after the key's last guard has ended. No
  /// other member acquires the key before it has finished, as long as tenure::valid() is true.
  key_handler release{};

  /// Says that another member may hold the key already. Drop the state and stop the job, quickly,
  /// and don't write. It is called in place of `release`, without waiting for guards. It is also
  /// called after a `release` that has failed, or during which the key was lost.
  ///
  /// If the key is lost while its `acquire` or `release` is running, tenure::valid() becomes false
  /// at once, but `lose` waits for its turn. So a handler that takes long should check valid().
  key_handler lose{};
};

/// The options of an `ownership` object. All members of a group must have the same `name`,
/// `shard_bits`, `lease` and `trust_closed_port`.
struct LIFERING_API ownership_options {
  /// The name of the group, 1 to 64 bytes. The member publishes its address under this name in
  /// member::services. Members that don't are no part of the group, and nobody waits for them.
  std::string name = "ownership";

  /// The `IP:PORT` on which to listen for the other members. Empty means the cluster's IP address
  /// and its port plus 1000, so 8946 by default, or any free port if the cluster's port is 0. A
  /// second group, or a cache, in the same process needs another port.
  std::string bind{};

  /// The `IP:PORT` at which the other members reach `bind`, if that differs, as behind NAT.
  std::string advertise{};

  /// The base-2 logarithm of the number of shards, 1 to 16. The keys of a shard move together.
  unsigned shard_bits = 10;

  /// How long a majority's answer to a ping lets this member hold keys. It pings four times in this
  /// period. A longer lease survives longer pauses and outages, but the keys of a failed member
  /// have no holder for that long. 100 ms to 1 min.
  std::chrono::milliseconds lease{2400};

  /// How long a key that has to go may take for it: for a running `acquire`, its guards and its
  /// `release` together. After that the key is lost, and its shard moves anyway when `lose` has
  /// finished or an eighth of a lease has passed. 1 ms to 1 h. If releases can take more than 7 s,
  /// give cluster::leave() a longer timeout than its default.
  std::chrono::milliseconds release_timeout{30000};

  /// A key that has had no guard for this long is released, after at most half as long again. Its
  /// next request acquires it anew. 10 ms to 1 year, or 0 for never.
  std::chrono::milliseconds idle_timeout{0};

  /// Takes a refused connection as proof that a member's process is gone. Its keys then move in
  /// about a second instead of a lease, and either of two members survives the other's crash. Set
  /// it only if no firewall or proxy between the members ever rejects a connection, because that
  /// would give two holders.
  bool trust_closed_port = false;

  /// How many calls of `acquire` and `release` may block at once; further calls wait for a thread.
  /// `lose` has as many threads of its own. They are started when needed. 1 to 10,000.
  unsigned threads_max = 256;

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// The state of an `ownership` object, and its counters since it was constructed. The control
/// address shows the same in `lifering status`, in /metrics and on the status page.
struct ownership_status {
  bool serving = false;           ///< This member has a lease.
  bool balanced = false;          ///< The group agrees on its members, and `shards_moving` is 0.
  std::size_t members = 0;        ///< The members of the group, including this one.
  std::size_t active_keys = 0;    ///< Keys between the start of `acquire` and their last handler.
  std::size_t shards = 0;         ///< The shards that are assigned to this member.
  std::size_t shards_moving = 0;  ///< Shards that still have to move to this member or away.
  /// The members for which moves are waiting. Our own name stands for our guards and handlers.
  member_names waiting_for{};

  std::uint64_t acquired = 0;  ///< Calls of `acquire` that have succeeded.
  std::uint64_t released = 0;  ///< Calls of `release` that have succeeded in time.
  std::uint64_t lost = 0;      ///< Calls of `lose`.
  std::uint64_t failed = 0;    ///< Calls of any handler that have failed.
};

/// A short description for logs and test reports. `std::cout << value` prints the same text.
LIFERING_API std::string to_string(const ownership_options& settings);
/// A short description for logs and test reports.
LIFERING_API std::string to_string(const ownership_status& state);

/// This member's part in holding keys. Every function may be called from any thread. Besides the
/// handlers' threads, the object runs one for leases and moves, "lifering-shards".
///
/// Functions that take a key throw std::system_error with errc::empty_key if it is empty, and with
/// errc::message_too_large if it has more than 65535 bytes.
class LIFERING_API ownership {
 public:
  /// How long enter() waits unless you give it a timeout. That outlasts the failure of a member.
  static constexpr std::chrono::milliseconds default_wait{5000};

  /// Opens the TCP port and joins the group. The cluster must have been started, and must outlive
  /// this object. Handlers are called only after the first enter() or keep_active().
  ///
  /// If there is no group yet, the first enter(), keep_active() or wait_balanced() on any member
  /// founds it, once that member's phase is no longer `joining`. So if you call cluster::join(), do
  /// that first. A member that has `options::seeds` and is still alone waits 2 s for them.
  ///
  /// Throws std::system_error with errc::invalid_option, invalid_address, address_in_use or
  /// not_started, or with name_in_use if the member has a service of that name already.
  ownership(cluster& members, ownership_handlers handlers, ownership_options settings = {});

  /// Releases the keys that are still active, within `release_timeout`, leaves the group, and waits
  /// for handlers that are blocking. So declare what the handlers use before this object. Calling
  /// cluster::leave() first is better, because requests are then forwarded instead of failing.
  /// A handler whose completion is still outstanding then gets no `lose`; its tenure is invalid.
  ///
  /// After cluster::leave() or cluster::stop() the object has left its group for good. To take part
  /// again after another join, construct a new one.
  ~ownership();

  ownership(const ownership&) = delete;
  ownership& operator=(const ownership&) = delete;

  /// Returns a guard for the key, or the member that holds it. For a key that is active here, that
  /// takes less than 200 ns, allocates nothing, and locks only the key's shard. Otherwise it waits
  /// while the key is being acquired, released or moved, and while its holder is unreachable. After
  /// cluster::leave() it still names the members that took over, so that late requests succeed.
  ///
  /// Don't wait in enter() while you keep a guard: a move that waits for that guard would make you
  /// wait for the timeout. The timeout is 0 to 1 h.
  ///
  /// Errors, after all of which the request may be repeated: errc::timed_out; errc::unreachable if
  /// at the timeout this member had no majority; errc::busy if 65536 calls are waiting;
  /// errc::stopped; and the error of a failed `acquire`.
  result<entry> enter(std::string_view key, std::chrono::milliseconds timeout = default_wait);

  /// Asynchronous enter(), with the signature `void(result<entry>)`. It takes any completion token
  /// of Asio, such as a callback or asio::use_awaitable. The handler is posted to its associated
  /// executor, or else to the cluster's, where it must not block. It can't be canceled.
  template <class CompletionToken>
  auto async_enter(std::string key, CompletionToken&& token,
                   std::chrono::milliseconds timeout = default_wait);

  /// Keeps the key active without requests, for a job or a singleton: whenever its shard is
  /// assigned to this member, it is acquired at once, and it is never idle. A failed `acquire` is
  /// repeated after a second. Call this on every member, since it is not passed on. Doesn't wait.
  void keep_active(std::string_view key);

  /// Undoes keep_active(), and releases the key if it is active on this member. Its next request
  /// acquires it anew. Doesn't wait.
  void deactivate(std::string_view key);

  /// Waits until this member has a lease and exactly the shards that it should have. Requests need
  /// not wait for this, but the next step of a rolling restart should. Errors: timed_out, stopped.
  result<> wait_balanced(std::chrono::milliseconds timeout);

  /// Lets this member, and those that it reaches, go on without a majority that is lost for good.
  /// `lifering force-quorum` does the same through the control address. Call it on one member, and
  /// only when you know that the missing processes have ended: if they are merely cut off, both
  /// sides hold the same keys until they meet. It also founds a group with fewer members than
  /// `bootstrap_expect`. It does nothing if a majority answers.
  ///
  /// Waits as wait_balanced() does, which takes up to three leases.
  result<> force_quorum(std::chrono::milliseconds timeout = default_timeout);

  /// The current state and the counters. The time is linear in the number of shards.
  ownership_status status() const;

 private:
  using callback = std::function<void(result<entry>)>;
  static void check_key(std::string_view key);
  void start_enter(std::string_view key, std::chrono::milliseconds timeout, callback done);

  asio::any_io_executor executor_;
  std::unique_ptr<shards::detail::ownership_engine> engine_;
};

template <class CompletionToken>
auto ownership::async_enter(std::string key, CompletionToken&& token,
                            std::chrono::milliseconds timeout) {
  check_key(key);
  auto initiation = [this, timeout](auto handler, const std::string& wanted) {
    using posted = async_detail::posted_completion<decltype(handler), result<entry>>;
    auto work = asio::make_work_guard(handler, executor_);
    auto held = std::make_shared<std::pair<decltype(handler), decltype(work)>>(std::move(handler),
                                                                               std::move(work));
    start_enter(wanted, timeout, [held = std::move(held)](result<entry> entered) {
      asio::post(held->second.get_executor(), posted{std::move(held->first), std::move(entered)});
      held->second.reset();
    });
  };
  return asio::async_initiate<CompletionToken, void(result<entry>)>(std::move(initiation), token,
                                                                    std::move(key));
}

}  // namespace lifering
