// Start here. A `cluster` object makes this process a member of a cluster. It tells you which other
// members are alive, and which member owns a key.
//
//     lifering::cluster cluster({.name = "cache-1", .cluster = "shop", .bind = "10.0.0.1:7946",
//                                .seeds = {"10.0.0.1:7946", "10.0.0.2:7946"},
//                                .service = "10.0.0.1:8080"});
//     cluster.on_event([](const lifering::member_event& event) { std::cout << event << '\n'; });
//     cluster.start();  // Joins the seeds in the background.
//
//     // For each request:
//     const auto owner = cluster.owner(key);
//     if (!owner) reject_for_now();
//     else if (owner->name == cluster.name() || was_forwarded) serve(key);
//     else forward_to(owner->service);  // Mark the request, so that it is forwarded only once.
//
//     // For a readiness probe:
//     const lifering::readiness state = cluster.readiness();
//
//     // Before the process ends:
//     if (const auto left = cluster.leave(); !left) std::cerr << left.message << '\n';
//
// A service starts and stops in these steps:
//
//     static lifering::cluster cluster(lifering::options_from_environment());
//     std::signal(SIGTERM, [](int) { cluster.begin_leave(); });
//     cluster.start();
//     // Make the cache or other components here, and open your own port.
//     cluster.serve_when_joined();
//     cluster.wait_for_end().or_throw();  // Serve requests until this returns.
//
// The members find each other and detect failures by gossip (SWIM with the Lifeguard extensions).
// Each member keeps its own *view*, the list of members that it believes to be present, and
// computes a consistent-hash *ring* from that view. Lookups read the ring and send nothing.
//
// What you can rely on:
//   - The ring depends only on the names, weights, zones, pins and claims of the serving members.
//     Members with equal views therefore name the same owner for every key, on any machine.
//   - When a member joins or goes, only the keys that it gains or had change their owner. No key
//     moves when a member is merely suspected, or restarts under its name before it is declared
//     failed.
//   - A crash is reported as `failed`, and leave() as `left`. A member rejoins by itself after a
//     pause, a partition, a start before its seeds, or a change of its host's address.
//
// What you cannot rely on: there is no consensus, so two members can both believe that they own a
// key. That lasts for tenths of a second while an update spreads, and for as long as a partition
// lasts. Your service must tolerate a request for a key that has moved. If a key must be on one
// member at a time, use <lifering/ownership.hpp>.
//
// <lifering/callback.hpp> and <lifering/asio.hpp> have the forms that don't block, and
// <lifering/testing.hpp> a network in memory for your tests. In <lifering/cluster/...>, see
// messenger.hpp for messages, monitor.hpp for metrics and health, and routing.hpp for pins.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <functional>
#include <lifering/callback.hpp>
#include <lifering/cluster/event.hpp>
#include <lifering/cluster/member.hpp>
#include <lifering/cluster/options.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <lifering/ring.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering {

namespace cluster_detail {
class engine;
class shared_threads;
struct member_threads;
}  // namespace cluster_detail

/// How long join() and agreed() wait unless you give them a timeout.
///
/// In all of lifering, a timeout of 0 means "don't wait": the operation begins, and fails with the
/// error of a timeout unless it can succeed without waiting for a peer. A negative one means the
/// same. No value stands for a default or for "for ever".
inline constexpr std::chrono::milliseconds default_timeout{10000};

/// How long leave() may take unless you give it a timeout. That is long enough for the slowest
/// hand-over that `ownership` allows by default, and ends within the 30 s that Kubernetes grants.
inline constexpr std::chrono::milliseconds default_leave_timeout{25000};

/// A list of members' names, sorted.
using member_names = std::vector<std::string>;

/// The handle of a function that you have registered, for example with cluster::on_event(). You
/// need it only to remove the function again: destroying the handle leaves the function registered.
class listener {
 public:
  listener() = default;
  /// Makes a handle whose remove() calls `remover`. For libraries that have listeners too.
  explicit listener(std::function<void()> remover) : remover_(std::move(remover)) {}

  /// Unregisters the function. If another thread is running it, waits until it has returned, so
  /// that you can then destroy what it uses. Safe to call from the function itself, more than once,
  /// and after the cluster object has been destroyed.
  void remove() const {
    if (remover_) remover_();
  }

 private:
  std::function<void()> remover_;
};

/// The argument of cluster::update(): `{.weight = 2, .metadata = "version=7"}`. A field that you
/// leave out keeps its current value. See `member` for the meanings and the limits.
struct member_update {
  std::optional<lifering::weight> weight{};  ///< The new share of the keys.
  std::optional<std::string> metadata{};     ///< The new metadata.
  std::optional<std::string> service{};      ///< The new service address.
  /// The entries to add or replace. An entry with an empty address is removed. Others stay.
  service_map services{};
};

/// What cluster::leave() has achieved.
struct leave_report {
  std::size_t acknowledged = 0;  ///< The number of peers that confirmed the leave.
  member_names lagging{};        ///< Members that had not confirmed the ring without us in time.
};

LIFERING_API std::string to_string(const member_update& change);
LIFERING_API std::string to_string(const leave_report& report);

/// One member of a cluster. A process may have several, with different ports.
///
/// Threads. Every function may be called from any thread, also from a listener. The object
/// starts two threads: "lifering" runs the protocol, and "lifering-events" calls your listeners.
/// When they are first needed, "lifering-calls" calls your callbacks and "lifering-ring" builds
/// rings that might take more than a millisecond. Threads called "lifering-dns" look up seeds that
/// are names, and "lifering-log" exists while there are log lines to write (see log_sink).
///
/// Signals. The library handles none; call begin_leave() from your own handler. Threads that run
/// your code have the signal mask of the thread that made the object, and the others block signals.
///
/// Listeners are called one at a time, never under a lock, and in the order that
/// <lifering/cluster/event.hpp> describes. A slow listener delays later events, but not the
/// protocol. If a listener throws, the exception is caught, logged and counted.
///
/// Names. If two processes have one name, the first stays for as long as it answers, and the second
/// is refused. If both were admitted on two sides of a partition, one of them gets the event
/// `superseded` and stops when the sides meet.
///
/// Errors. <lifering/error.hpp> says which are returned and which are thrown. Besides those that
/// each function lists:
///   - Before start(), functions that act on the cluster throw errc::not_started.
///   - After stop() or the event `superseded`, they return errc::stopped, or do nothing if they
///     return no result. A call that is waiting at that moment returns errc::canceled.
///
/// Every function that waits for other members has a callback form; see <lifering/callback.hpp>.
///
/// fork(). The child has a copy of the object, but not its threads, and the copy counts as stopped.
/// The child may call ring() and owns(), which answer from the last ring, and may destroy the
/// object. It must not read anything else. Our sockets are closed in the child, and on exec.
class LIFERING_API cluster {
 public:
  /// Makes a member. Opens no port yet. Throws std::system_error if
  /// `options.validate()` finds a problem.
  explicit cluster(lifering::options options);

  /// Stops without leaving, which peers see as a crash, so call leave() first. It waits for a
  /// running listener and for the callbacks of pending calls, and no listener runs afterwards. It
  /// also waits for the log's sink, for as long as log_sink says. May be called from a listener
  /// or a callback of this object.
  ~cluster();

  cluster(const cluster&) = delete;
  cluster& operator=(const cluster&) = delete;

  /// Registers a function that is called for events. Its parameter selects the events: `const
  /// event&` for all of them, or one kind such as `const member_event&`, `const readiness_event&`
  /// or `const end_event&`. Listeners are called in the order of their registration. Register
  /// before start(), or you miss the first events. An empty std::function is ignored.
  template <class Function = std::function<void(const event&)>>
  listener on_event(Function function);

  /// Opens the UDP and TCP port and starts as a cluster of one member. If there are
  /// `options::seeds`, begins to join them in the background, and keeps trying until one answers.
  /// Blocks only to resolve a host name in `options::advertise`.
  ///
  /// If `options::bind` is a wildcard address, we advertise the local address of the route to the
  /// first seed. If you pass your seeds to join() instead, give one of them here as `towards`, so
  /// that self() has the final address at once. That works for a seed that is an IP address. For a
  /// name, the address is chosen after the first lookup.
  ///
  /// Throws if this process can't use its options: address_in_use or invalid_address, after which
  /// nothing is open and you may call it again. Also throws already_started and stopped.
  ///
  /// Returns this object. Ownership and the cache need a started cluster, so a class that has all
  /// of them as members can write `lifering::cache_node caches{cluster.start()};`.
  cluster& start(std::string_view towards = {});

  /// Contacts the seeds, or `options::seeds` if you give none, and waits until one of them has
  /// exchanged its view with ours. members() and ring() then show the cluster. `options::seeds`
  /// describes how a seed is written. The value is 1 if a seed answered. It is 0, and that is no
  /// error, if the only seed is this member itself. It takes over the join that start() began.
  ///
  /// After these errors the member runs alone and keeps trying in the background:
  ///   - no_seed_answered, which is normal for the first member of a new cluster;
  ///   - the refusals wrong_cluster, wrong_version, wrong_placement, wrong_key, too_many_members,
  ///     and invalid_address (the seed can't reach the address that we advertise).
  /// After name_in_use the member gets the event `superseded` and stops. `busy` means that another
  /// join() is under way, and `stopped` that a leave has begun. Throws invalid_seed.
  result<std::size_t> join(std::vector<std::string> seeds = {},
                           std::chrono::milliseconds timeout = default_timeout);
  pending_call join(std::vector<std::string> seeds, callback<result<std::size_t>> done);
  pending_call join(std::vector<std::string> seeds, std::chrono::milliseconds timeout,
                    callback<result<std::size_t>> done);

  /// Waits until the seeds have answered, or none has within `default_timeout`, as for the first
  /// member of a cluster, and then does what serve() does. Start in the phase `joining`, and call
  /// this when your own port is open.
  ///
  /// If a seed refuses us, the member leaves instead, so that a rollout with a wrong setting stops
  /// at its first process; wait_for_end() returns the refusal. A leave, stop() or drain() ends the
  /// wait without serving. The callback gets an error in all of these cases.
  void serve_when_joined();
  pending_call serve_when_joined(callback<result<>> done);

  /// Leaves the cluster so that no request is lost. Keep serving requests until it returns. It
  /// first drains, and has three quarters of the timeout to wait until every member has the ring
  /// without us, and components such as `ownership` and the cache have handed over what they hold.
  /// It then announces the leave and waits for acknowledgements. Peers get the event `updated` and
  /// then `left`. Overlapping calls share one leave and the earliest deadline.
  ///
  /// A leave is final; to join again, make a new cluster object. The port stays open until stop(),
  /// but members() and ring() are no longer updated.
  ///
  /// Errors: timed_out if we have left, but some members had not confirmed the ring, a component
  /// had not finished, or too few acknowledged the leave; keys_lost if we have left, but
  /// `ownership` could not release all of its keys; stopped if we had left before.
  result<leave_report> leave(std::chrono::milliseconds timeout = default_leave_timeout);
  pending_call leave(callback<result<leave_report>> done);
  pending_call leave(std::chrono::milliseconds timeout, callback<result<leave_report>> done);

  /// Begins what leave() does, and returns at once; wait_for_end() has the outcome. It is
  /// async-signal-safe, and may be called at any time and any number of times. Before start(), it
  /// makes start() leave instead of joining. It does nothing once the member has ended, in a forked
  /// child, and during or after the destruction of a `static` object.
  void begin_leave(std::chrono::milliseconds timeout = default_leave_timeout) noexcept;

  /// Waits until the member has ended, whoever began that, and returns end_event::outcome. The
  /// process should then finish its requests and exit. It may be called before start(), after the
  /// end, and by several threads. The destructor ends the member as stop() does.
  result<> wait_for_end();
  pending_call wait_for_end(callback<result<>> done);

  /// Stops for good without leaving, which peers see as a crash. Closes the port, and ends pending
  /// operations with errc::canceled. members() and ring() keep the last view. May be called twice.
  /// It waits until earlier events and messages have been delivered, unless a listener calls it.
  void stop();

  /// The current ring, for lookups on the request path; see <lifering/ring.hpp>. Takes a few
  /// nanoseconds, without a lock or an allocation. Pointers that you get from the view are valid
  /// only while you hold the view. Release it before the cluster object is destroyed.
  ring_view ring() const noexcept;

  /// The *named ring* of a service: the ring of the serving members that have this name in
  /// member::services. Other members never move its keys. It has the cluster's placement, unless
  /// the service has its own number of segments, as the cache does. The empty name gives the
  /// main ring, and a name that nobody offers an empty ring.
  ///
  /// The first call for a name builds the ring, which takes a lock and some milliseconds. From then
  /// on the ring is kept up to date, and a call costs what ring() does, plus comparing the name.
  /// Throws too_many_rings for the 65th name, so don't pass names from a request unchecked.
  ring_view ring(std::string_view service) const;

  /// The member that owns a key, with its addresses. The view is empty for an empty key, and when
  /// no member owns keys, as before start(). It takes no lock, and costs about two lookups in
  /// ring(). It allocates only when it names a member for the first time since members()
  /// changed.
  member_view owner(std::string_view key) const;

  /// Up to `n` distinct members for a key's replicas, the owner first; see ring_table::owners().
  std::vector<member> owners(std::string_view key, std::size_t n) const;

  /// Whether this member owns the key in its current ring. No lock and no allocation.
  bool owns(std::string_view key) const noexcept;

  /// All members that are alive or suspected, ourselves included, sorted by name. The first call
  /// after a change copies them, at about 0.15 us each. Later calls share that list.
  member_list members() const;

  /// This member's name, as in `options::name`. No lock and no allocation.
  const std::string& name() const noexcept;

  /// A copy of this member as its peers see it, made under a lock. Before start(), it holds what
  /// the options say.
  member self() const;

  /// Whether a load balancer should send requests to this member, and if not, why. Answer your
  /// readiness probe with it, or feed a health service from `readiness_event`. GET /ready of the
  /// control address reports the same. It takes a few short locks, and never waits for the network.
  ///
  /// We are ready if our phase is `serving`, and parts such as `ownership` can answer requests,
  /// except:
  ///   - until our first join has ended, for 10 s after start() at most. If a seed with our cluster
  ///     id has refused that join, as for a wrong encryption key, then until the refusals end;
  ///   - while our peers refuse us, or our protocol is more than 3 s behind its schedule;
  ///   - with `options::serve_alone` off, while we are isolated or all our peers have failed,
  ///     unless we hold keys by a lease of `ownership`.
  lifering::readiness readiness() const;

  // The next three functions change this member, and gossip tells the peers. They return when
  // self() and ring() show the change, which takes as long as building a ring. Peers learn of a new
  // weight or phase only after our own ring has it. A callback gets errc::stopped or errc::canceled
  // if the member has stopped.

  /// Changes our weight, metadata or service addresses. A new weight moves keys only to us or away
  /// from us. Throws metadata_too_large or service_too_long, and then changes nothing, if a value
  /// exceeds its limit or if all of them together no longer fit into a datagram.
  void update(member_update change);
  pending_call update(member_update change, callback<result<>> done);

  /// Takes our share of the keys, by changing our phase to `serving`. Call it after drain(), or
  /// when a member that started with `options::phase` set to `joining` has warmed up.
  void serve();
  pending_call serve(callback<result<>> done);

  /// Gives our keys to the other members, by changing our phase to `draining`. We stay a member. A
  /// member that may not own keys yet (see `options::bootstrap_expect`) stays `joining` until then.
  void drain();
  pending_call drain(callback<result<>> done);

  /// Waits until every present member has confirmed that it has the same rings as we do, with all
  /// named rings and pins, and including the effect of our earlier calls. After drain() and a
  /// successful agreed(), for example, no member routes new requests to us, and services such as
  /// `ownership` have handed everything over. Costs at least one ping to each member. A member that
  /// is alone succeeds at once.
  ///
  /// Errors: timed_out, and the value then names the members that have not confirmed; stopped after
  /// a leave.
  result<member_names> agreed(std::chrono::milliseconds timeout = default_timeout);
  pending_call agreed(callback<result<member_names>> done);
  pending_call agreed(std::chrono::milliseconds timeout, callback<result<member_names>> done);

 private:
  friend class cluster_detail::engine;
  friend class cluster_detail::shared_threads;

  cluster(lifering::options options, std::shared_ptr<cluster_detail::member_threads> shared);
  listener on_any_event(std::function<void(const event&)> function);

  std::shared_ptr<cluster_detail::engine> engine_;
  /// Counts the running calls of begin_leave(). The destructor makes it negative.
  std::atomic<int> leave_callers_{0};
};

template <class Function>
listener cluster::on_event(Function function) {
  static_assert(std::is_copy_constructible_v<Function>, "A listener must be copyable.");
  if constexpr (std::is_invocable_v<Function&, const event&>) {
    return on_any_event(std::move(function));
  } else {
    static_assert(std::is_invocable_v<Function&, const member_event&> ||
                      std::is_invocable_v<Function&, const ring_event&> ||
                      std::is_invocable_v<Function&, const connectivity_event&> ||
                      std::is_invocable_v<Function&, const readiness_event&> ||
                      std::is_invocable_v<Function&, const end_event&>,
                  "A listener takes a const reference to lifering::event, or to one of its kinds.");
    if constexpr (requires { function.target_type(); }) {
      if (!function) return {};
    }
    return on_any_event([function = std::move(function)](const event& any) mutable {
      std::visit(
          [&](const auto& one) {
            if constexpr (std::is_invocable_v<Function&, decltype(one)>) function(one);
          },
          any);
    });
  }
}

}  // namespace lifering
