// The cluster: this process as a member, the others it knows, and the owner of each key.
//
//     lifering::cluster cluster(options);
//     cluster.on_event([](const lifering::event& event) { ... });
//     cluster.start();
//     std::error_code error;  // The first member finds no seed and carries on; others find it.
//     cluster.join({"10.0.0.1:7946", "10.0.0.2:7946"}, error);
//     const auto owner = cluster.owner(key);  // An empty key has none.
//     if (owner && owner->name != options.name) forward_to(owner->service);
//
// Guarantees:
//   - The ring is a function of the (name, weight, zone) of the serving members, so equal views
//     give equal owners on every machine. It is replaced atomically, and readers never wait.
//   - A member that comes or goes moves only the keys that it gains or had. A suspicion moves none,
//     nor does a restart under the same name before the member has been declared failed.
//   - A crash is reported as `failed`, leave() as `left`. A member comes back by itself after a
//     pause, a partition, a start before its seeds, or at its host's new address.
//   - Of two processes with one name, the first stays while it answers and the second is refused.
//     If both were admitted, on two sides of a partition, one is `superseded` when the sides meet.
//   - There is no consensus. Rings differ while an update travels, for tenths of a second, and each
//     side of a partition has its own. A service must tolerate requests for keys that have moved.
//
// Threads: by default "lifering" runs the protocol and "lifering-events" your listeners, and you
// need not know Asio. Given an executor, both run there. Ring builds that might take a millisecond
// run on "lifering-ring", a thread that all members on one execution context share.
//
// Errors: functions throw std::system_error, or set the std::error_code that you pass. The `async_`
// functions take any completion token: a callback, asio::use_future, asio::use_awaitable.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/async_result.hpp>
#include <asio/io_context.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/asio.hpp>
#include <lifering/config.hpp>
#include <lifering/error.hpp>
#include <lifering/event.hpp>
#include <lifering/member.hpp>
#include <lifering/metrics.hpp>
#include <lifering/options.hpp>
#include <lifering/ring.hpp>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering {

namespace cluster_detail {
class engine;
}  // namespace cluster_detail

/// Checks the syntax of a seed as join() does, without resolving it.
LIFERING_API std::optional<problem> validate_seed(std::string_view text);

/// Identifies a listener of one cluster object, for remove_listener().
enum class listener_id : std::uint64_t {};

/// How a service in this process is doing; see cluster::report_service().
struct service_report {
  bool available = true;  ///< It can answer requests.
  /// The phase of ours for which its data is where it belongs. Empty while data moves.
  std::optional<member_phase> settled_in{};
};

/// A member of a cluster.
///
/// Thread safety: every function may be called from any thread, also from a listener, the health
/// check or a completion handler. On a thread that runs the executor given to the constructor,
/// calls that wait are refused with errc::would_deadlock. On the library's own threads they work.
///
/// Listeners and the health check are called one at a time, never under a lock, and in the order
/// that lifering/event.hpp describes; with your executor, on a strand of it. A slow listener delays
/// later calls but not the protocol. Exceptions are caught, logged and counted.
///
/// The library handles no signal, and its threads run with all signals blocked.
///
/// A child made by fork() has a copy of the object, but not its threads. There stop() and the
/// destructor do nothing, ring() and owns() answer from the last ring, and functions that report
/// errors fail, mostly with errc::stopped. The child must call nothing else, nor run the object's
/// executor. Our sockets are closed on exec.
class LIFERING_API cluster {
 public:
  using event_handler = std::function<void(const event&)>;
  using message_handler = std::function<void(const message&)>;
  using query_handler = std::function<void(const incoming_query&)>;
  using inspection_handler = std::function<void(const inspection&)>;
  using milliseconds = std::chrono::milliseconds;
  using member_names = std::vector<std::string>;

  /// How long join() and leave() wait unless told otherwise.
  static constexpr milliseconds default_timeout{10000};

  /// A member that runs on threads of its own. Throws std::system_error with the message of
  /// `options.validate()` if that finds something. Opens nothing yet.
  explicit cluster(lifering::options options);

  /// A member that runs on this executor, which must keep running until stop() has returned or the
  /// object is gone. Several threads may run it. Otherwise as above.
  template <int YourAsio = ASIO_VERSION>
  cluster(asio::any_io_executor executor, lifering::options options)
      : cluster(std::move(executor), std::move(options),
                cluster_detail::asio_threads::yours<YourAsio>()) {}
  template <int YourAsio = ASIO_VERSION>
  cluster(asio::io_context& context, lifering::options options)
      : cluster(context.get_executor(), std::move(options),
                cluster_detail::asio_threads::yours<YourAsio>()) {}

  /// Stops without leaving, which peers see as a crash. Afterwards no listener runs. On the
  /// library's own threads this is stop(). On your executor it waits only for a running listener
  /// and a running ring build; the remaining work ends when the executor next runs, or with its
  /// context.
  ///
  /// May be called from a listener or completion handler of this object.
  ~cluster();

  cluster(const cluster&) = delete;
  cluster& operator=(const cluster&) = delete;

  // Listening and starting.

  /// Adds a listener for events. Every listener gets every event, in the order in which listeners
  /// were added; one that is added after start() misses earlier events. An empty one is ignored.
  listener_id on_event(event_handler listener);

  /// Adds a listener for messages, likewise. While there is none, messages are dropped and reliable
  /// ones are refused with not_listening.
  listener_id on_message(message_handler listener);

  /// Adds a listener for the queries of one topic, likewise.
  listener_id on_query(std::string topic, query_handler listener);

  /// Removes a listener, and waits if another thread is calling it. An unknown id is ignored.
  void remove_listener(listener_id id);

  /// Opens the UDP and TCP port and starts a cluster of one. Waits only to resolve a host name in
  /// `options::advertise`, without a time limit. For a bind to 0.0.0.0 or [::], `towards` may give
  /// a seed's address, so that our advertised address is chosen now and not by the first join().
  ///
  /// Errors: address_in_use and invalid_address, after which nothing is open and it may be tried
  /// again; already_started; stopped.
  void start(std::string_view towards = {});
  void start(std::error_code& error, std::string_view towards = {});

  /// As start(), but returns the error with a message that names the wrong value.
  std::optional<problem> try_start(std::string_view towards = {});

  // Joining and leaving.

  /// Contacts the seeds, up to 32 at once, and returns as soon as one has exchanged its view with
  /// ours; members() and ring() then show that view. A seed is `HOST:PORT`, `HOST`, an address or
  /// `[IPV6]:PORT`; the port defaults to 7946. `srv:NAME`, or a name such as
  /// `_lifering._udp.example.com`, stands for its SRV records. Our own address is ignored, so all
  /// members may have the same list. Returns how many seeds answered.
  ///
  /// Errors after which the member keeps trying in the background: no_seed_answered, and the
  /// refusals wrong_cluster, wrong_version, wrong_placement, wrong_key, too_many_members and
  /// invalid_address (no seed reaches our advertised address). With name_in_use, a running member
  /// has our name: this object gets the event `superseded` and stops. Others: invalid_seed; busy,
  /// during another join or a leave; canceled; not_started; stopped; would_deadlock.
  std::size_t join(std::vector<std::string> seeds, milliseconds timeout = default_timeout);
  std::size_t join(std::vector<std::string> seeds, std::error_code& error,
                   milliseconds timeout = default_timeout);

  /// Asynchronous join(), with the signature `void(std::error_code, std::size_t seeds)`. The
  /// handler is posted to its associated executor, or to get_executor() if it has none.
  /// Cancellation of any type through its slot completes it with errc::canceled, as does destroying
  /// the object. The object must live until the operation has begun, which for use_awaitable is
  /// when it is awaited.
  template <class CompletionToken>
  auto async_join(std::vector<std::string> seeds, milliseconds timeout, CompletionToken&& token) {
    return initiate<void(std::error_code, std::size_t), CompletionToken>(
        [seeds = std::move(seeds), timeout](cluster& self, operation_ptr done) mutable {
          self.start_join(std::move(seeds), timeout, std::move(done));
        },
        token);
  }
  template <class CompletionToken>
  auto async_join(std::vector<std::string> seeds, CompletionToken&& token) {
    return async_join(std::move(seeds), default_timeout, std::forward<CompletionToken>(token));
  }

  /// Leaves without losing a request: drains, waits until every member has the ring without us (for
  /// at most three quarters of the timeout), then announces the leave and waits for
  /// acknowledgements. Keep serving until it returns. Peers report `updated`, then `left`. Returns
  /// how many peers acknowledged. Afterwards the port stays open, members() and ring() are no
  /// longer updated, and join() starts a new instance of the same name. Calls that overlap share
  /// one leave, with the earliest of their deadlines.
  ///
  /// Errors: timed_out, if we have left but members lacked the ring (`lagging`, the exception and
  /// the log name them) or too few acknowledged; canceled, which ends only the waiting;
  /// not_started; stopped, also after a leave; would_deadlock.
  std::size_t leave(milliseconds timeout = default_timeout);
  std::size_t leave(std::error_code& error, milliseconds timeout = default_timeout);
  std::size_t leave(std::error_code& error, milliseconds timeout, member_names& lagging);

  /// Asynchronous leave(), with the signature `void(std::error_code, std::size_t peers)`.
  template <class CompletionToken>
  auto async_leave(milliseconds timeout, CompletionToken&& token) {
    return initiate<void(std::error_code, std::size_t), CompletionToken>(
        [timeout](cluster& self, operation_ptr done) {
          self.start_leave(timeout, std::move(done));
        },
        token);
  }
  template <class CompletionToken>
  auto async_leave(CompletionToken&& token) {
    return async_leave(default_timeout, std::forward<CompletionToken>(token));
  }

  /// Stops without leaving: closes the port and completes pending operations with errc::canceled.
  /// Idempotent. Returns when that is done and, on the library's own threads, earlier events and
  /// messages are delivered (unless a listener calls it). It doesn't wait on a thread that runs
  /// your executor, and gives up when that executor has run nothing for two seconds. members() and
  /// ring() keep the last view.
  void stop();

  // Reading. None of them waits for the network, except wait_for().

  /// The current ring, for lookups on the request path: a few nanoseconds, no lock, no allocation.
  /// See lifering/ring.hpp. Release the view before the cluster object is destroyed.
  ring_view ring() const noexcept;

  /// All present members, ourselves included. The first call after a change copies them (0.15 us
  /// each, plus metadata); later calls share that list.
  member_list members() const;

  /// The member of that name if it is present.
  std::optional<member> find(std::string_view name) const;

  /// Our own member record. Before start(), it holds what the options say.
  member self() const;

  /// The owner of a key with its addresses, or nothing for an empty key or when nobody owns keys.
  /// Copies the member, some 200 ns; where the name is enough, ask ring().
  std::optional<member> owner(std::string_view key) const;

  /// The first n members of the key's preference order; see ring_table::owners().
  std::vector<member> owners(std::string_view key, std::size_t n) const;

  /// The member that owned the key before its latest move, if that was within
  /// `options::previous_owner_time` and the last eight rings. If that member has gone since, the
  /// result is its record from before the move; find() tells whether it is still present.
  std::optional<member> previous_owner(std::string_view key) const;

  /// Whether we are alone, have joined, are refused or are isolated. No lock.
  lifering::connectivity connectivity() const noexcept;

  /// How often we have learned that peers had declared us failed and taken over our keys. It rises
  /// at that moment, even while a slow listener delays the `evicted` event, so the request path can
  /// compare it before it serves stored data. No lock.
  std::uint64_t evictions() const noexcept;

  /// Whether the key is ours. No lock, no allocation.
  bool owns(std::string_view key) const noexcept;

  /// Waits until at least n members are present, ourselves included; false if they are not when the
  /// time is up or the object is stopped. Throws std::system_error with errc::would_deadlock.
  bool wait_for(std::size_t n, milliseconds timeout) const;
  bool wait_for(std::size_t n, milliseconds timeout, std::error_code& error) const;

  /// Failed and left members, sorted by name, within `limits.tombstones` and
  /// `protocol.tombstone_time`. At most a second old.
  std::vector<member> tombstones() const;

  /// Which peers have our current ring, with each one's round trip and when it was last heard.
  /// Linear in the members. On your executor, the data about peers is up to a second old.
  ring_agreement agreement() const;

  /// Every counter and gauge; those of the protocol are at most a second old.
  std::vector<metric> stats() const;

  // Changing our own record. On the library's own threads these functions return when self() and
  // ring() show the change; on your executor they return at once, and an `updated` event follows.
  // Peers learn of a new weight or phase only after our own ring has it. After a leave, changes are
  // kept for the next join. Errors: not_started; stopped.

  /// Replaces our metadata. metadata_too_large over 512 bytes, or if our record would no
  /// longer fit into a datagram.
  void set_metadata(std::string metadata);
  void set_metadata(std::string metadata, std::error_code& error);

  /// Replaces our service address. service_too_long over 255 bytes, or if our record would no
  /// longer fit into a datagram.
  void set_service(std::string service);
  void set_service(std::string service, std::error_code& error);

  /// Sets one entry of member::services, or removes it if `address` is empty. service_too_long if
  /// the limits of service_map are broken, or if our record would no longer fit into a datagram.
  void set_service(std::string name, std::string address);
  void set_service(std::string name, std::string address, std::error_code& error);

  /// Changes our share of the ring; moves keys only to us or from us. 0 makes us an observer, which
  /// is a member like others and owns nothing.
  void set_weight(lifering::weight value);
  void set_weight(lifering::weight value, std::error_code& error);

  /// From `joining` or `draining` to `serving`: we take our share of the keys.
  void ready();
  void ready(std::error_code& error);

  /// To `draining`: we stay a member, answer, and give our keys away, as before a planned stop.
  void drain();
  void drain(std::error_code& error);

  /// Reports the application's health; health_options says when reports move keys. The latest
  /// report counts, from here or from the check. Good health doesn't undo drain(). Never waits.
  void set_health(bool good);
  void set_health(bool good, std::error_code& error);

  // For layers on top of a cluster, such as lifering::shards. None of these functions waits.

  /// Replaces the report of that name; an empty one withdraws it. Reports move no keys and are not
  /// gossiped. The control address reads them: /ready needs every service available, and `lifering
  /// status`, `drain --wait` and `rolling` also need it settled in our current phase.
  void report_service(const std::string& name, std::optional<service_report> report);
  std::map<std::string, service_report> service_reports() const;

  /// Writes a line to this member's log, while it runs.
  void log(log_level level, std::string line);

  // Waiting for agreement. These functions wait until every present member has confirmed that it
  // has our current ring, which costs at least one ping to each. They return the members that
  // hadn't at the deadline, so an empty list means success; alone, that is at once. At the deadline
  // `error` is timed_out, but nothing is thrown. Errors: canceled; not_started; stopped;
  // would_deadlock.

  member_names agreed(milliseconds timeout);
  member_names agreed(milliseconds timeout, std::error_code& error);

  /// ready() or drain(), followed by agreed().
  member_names ready(milliseconds timeout);
  member_names ready(milliseconds timeout, std::error_code& error);
  member_names drain(milliseconds timeout);
  member_names drain(milliseconds timeout, std::error_code& error);

  /// Asynchronous agreed(), with the signature `void(std::error_code, member_names lagging)`. The
  /// ring that it waits for includes every earlier ready(), drain() and set_weight().
  template <class CompletionToken>
  auto async_agreed(milliseconds timeout, CompletionToken&& token) {
    return initiate<void(std::error_code, member_names), CompletionToken>(
        [timeout](cluster& self, operation_ptr done) {
          self.start_agreed(timeout, std::move(done));
        },
        token);
  }

  // Messages to the applications of other members. A payload holds any bytes and may be empty.
  //
  // Errors: unknown_member, also for ourselves; message_too_large, whose message says how many
  // bytes would fit; not_started; stopped, also after a leave.

  /// Sends one datagram, which may be lost or duplicated. The payload limit is about
  /// `limits.datagram` less 100 bytes and our name, and 70 lower with a keyring. Doesn't wait.
  void send(std::string_view to, std::string payload);
  void send(std::string_view to, std::string payload, std::error_code& error);

  /// Gossips a message to all other members; without a partition each gets it once, within about a
  /// second. The payload limit is about `limits.datagram` less 400 bytes and our name, and 130
  /// lower with a keyring. Meant for some ten messages a second in the whole cluster; of a burst of
  /// more than 64, the first may be lost. Doesn't wait.
  void broadcast(std::string payload);
  void broadcast(std::string payload, std::error_code& error);

  /// Sends up to 1 MiB over a stream, and waits until the receiver has queued it for its
  /// application. After an error the message may still have arrived, but never twice. Further
  /// errors: busy, if too many streams are open or the receiver's queue is full; not_listening;
  /// unreachable; timed_out after `protocol.stream_timeout`; canceled; would_deadlock.
  void send_reliably(std::string_view to, std::string payload);
  void send_reliably(std::string_view to, std::string payload, std::error_code& error);

  /// Asynchronous send_reliably(), with the signature `void(std::error_code)`.
  template <class CompletionToken>
  auto async_send_reliably(std::string to, std::string payload, CompletionToken&& token) {
    return initiate<void(std::error_code), CompletionToken>(
        [to = std::move(to), payload = std::move(payload)](cluster& self,
                                                           operation_ptr done) mutable {
          self.start_send(std::move(to), std::move(payload), std::move(done));
        },
        token);
  }

  /// Asks members a question, and returns when all have replied or the time is up. Silent members
  /// are a result, not an error. Costs two datagrams per member, at some 2500 members a second;
  /// lost ones are repeated, then TCP is tried. Meant for some ten queries a second in the whole
  /// cluster. Called from a listener, it finds us silent. Further errors: busy, with 128 queries
  /// under way; canceled; would_deadlock.
  query_result query(question asked, milliseconds timeout);
  query_result query(question asked, milliseconds timeout, std::error_code& error);

  /// Asynchronous query(), with the signature `void(std::error_code, query_result)`.
  template <class CompletionToken>
  auto async_query(question asked, milliseconds timeout, CompletionToken&& token) {
    return initiate<void(std::error_code, query_result), CompletionToken>(
        [asked = std::move(asked), timeout](cluster& self, operation_ptr done) mutable {
          self.start_query(std::move(asked), timeout, std::move(done));
        },
        token);
  }

  // Failures.

  /// Asks the process at an address, member or not, who it is: over UDP and TCP separately, and
  /// without joining it. `done` is called like a listener within 14 probe timeouts, unless we stop
  /// first. Throws invalid_address, not_started and stopped.
  void inspect(const endpoint& address, inspection_handler done);

  /// The last 32 senders that we have turned away, oldest first. At most a second old.
  std::vector<rejection> rejections() const;

  /// Probes a member now instead of in its turn, for example after a connection to it broke. It is
  /// only a hint: a member that answers isn't suspected. Doesn't wait. Errors: unknown_member, also
  /// for ourselves; not_started; stopped.
  void suspect(std::string_view name);
  void suspect(std::string_view name, std::error_code& error);

  /// Marks a failed member as left in the whole cluster, so that members stop trying to reconnect
  /// to it (Serf's force-leave). Waits until tombstones() shows that. Errors: unknown_member, also
  /// for a member that is present or has left; would_deadlock; not_started; stopped.
  void forget(std::string_view name);
  void forget(std::string_view name, std::error_code& error);

  /// Asynchronous forget(), with the signature `void(std::error_code)`.
  template <class CompletionToken>
  auto async_forget(std::string name, CompletionToken&& token) {
    return initiate<void(std::error_code), CompletionToken>(
        [name = std::move(name)](cluster& self, operation_ptr done) mutable {
          self.start_forget(std::move(name), std::move(done));
        },
        token);
  }

  /// The executor of listeners, and by default of completion handlers. With the library's own
  /// threads, don't use it after this object is destroyed.
  template <int YourAsio = ASIO_VERSION>
  asio::any_io_executor get_executor() const noexcept {
    cluster_detail::require_same_asio<YourAsio>();
    return executor();
  }

  /// The bound address, once start() has succeeded.
  endpoint local_address() const;

  /// Whether start() has succeeded, and neither stop() nor `superseded` has followed.
  bool running() const;

  /// The options as they were given to the constructor.
  const lifering::options& settings() const noexcept;

  /// Replaces `options::level` from the next log line on.
  void set_log_level(log_level level) noexcept;

 private:
  using operation_ptr = std::unique_ptr<cluster_detail::operation>;

  cluster(asio::any_io_executor executor, lifering::options options,
          const cluster_detail::asio_threads& yours);
  asio::any_io_executor executor() const noexcept;

  /// Begins an operation whose completion has that signature.
  template <class Signature>
  struct initiation {
    cluster* self;
    asio::any_io_executor get_executor() const noexcept { return self->get_executor(); }
    template <class Handler, class Begin>
    void operator()(Handler&& handler, Begin begin) const;
  };
  template <class Signature, class CompletionToken, class Begin, int YourAsio = ASIO_VERSION>
  auto initiate(Begin begin, std::remove_reference_t<CompletionToken>& token) {
    cluster_detail::require_same_asio<YourAsio>();
    return asio::async_initiate<CompletionToken, Signature>(initiation<Signature>{this}, token,
                                                            std::move(begin));
  }

  void start_join(std::vector<std::string> seeds, milliseconds timeout, operation_ptr done);
  void start_leave(milliseconds timeout, operation_ptr done);
  void start_agreed(milliseconds timeout, operation_ptr done);
  void start_send(std::string to, std::string payload, operation_ptr done);
  void start_query(question asked, milliseconds timeout, operation_ptr done);
  void start_forget(std::string name, operation_ptr done);

  std::shared_ptr<cluster_detail::engine> engine_;
};

template <class Signature>
template <class Handler, class Begin>
void cluster::initiation<Signature>::operator()(Handler&& handler, Begin begin) const {
  using made = cluster_detail::handler_operation<Signature, std::decay_t<Handler>>;
  begin(*self, std::make_unique<made>(std::forward<Handler>(handler), get_executor()));
}

}  // namespace lifering
