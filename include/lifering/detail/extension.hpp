// Internal, and not installed. What the parts that are built on a cluster need from it: the cache,
// ownership, the balancer and the control address.
//
//     class queue : lifering::part {
//       void add_metrics(std::vector<lifering::metric>& all) override { ... }
//     };
//     lifering::extension(cluster).attach(*this, "queue");
//     lifering::extension(cluster).report(*this, lifering::service_report{.available = false});
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/cluster/metrics.hpp>
#include <lifering/detail/diagnostics.hpp>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

namespace base {
class callback_thread;
}  // namespace base

/// The condition of a service that keeps data on this member, such as a cache_node.
struct service_report {
  /// Whether the service can answer requests.
  bool available = true;

  /// Empty while the service is moving data to or from other members. When it has finished, set
  /// this to the phase of this member (`self().phase`) that the move was for. For example,
  /// `draining` means "I have seen the drain, and have handed all my data over". A report that
  /// still says `serving` is thereby recognised as older than the drain.
  std::optional<member_phase> settled_in{};

  /// The members for which a move of data is waiting at the moment. `lifering status` names them.
  member_names waiting_for{};

  /// A few words for `lifering status`, such as "12 active keys, 3 shards moving".
  std::string summary{};

  /// An error if the service has settled, but could not hand everything over. cluster::leave()
  /// returns it.
  result<> handed_over{};

  /// The service goes on, but not as it should, like a cache that loads without caching. That holds
  /// up neither readiness nor a drain, but the member is unhealthy. Give the cause in
  /// `summary`.
  bool degraded = false;

  /// The service holds keys by a lease, so no peer can be serving them. The member is then ready
  /// although it is alone or isolated, whatever `options::serve_alone` says.
  bool holds_lease = false;

  /// A move of its keys would leave them without a holder for long, so our balancer waits.
  bool moves_are_slow = false;
};

/// One key that a service holds on this member, as `lifering held` shows it.
struct held_key {
  std::string key;                  ///< The key.
  std::string stage;                ///< One word, such as "acquiring", "active" or "releasing".
  std::chrono::milliseconds age{};  ///< The time since one of its handlers began or ended.
  std::size_t guards = 0;           ///< The requests that are working on it.
  bool is_stuck = false;            ///< One of its handlers is running past its deadline.
};

/// The keys that one service holds on this member; see part::list_keys().
struct held_keys {
  std::string service;           ///< The name of the service.
  std::size_t total = 0;         ///< How many keys it holds.
  std::vector<held_key> keys{};  ///< Some of them. Those that need attention come first.
};

/// The entry of member::services by which a member asks for a default ring. Its value is the name
/// of that ring; see extension::default_ring(). Names that begin with "lifering." are reserved for
/// such entries, and the control address doesn't offer them as rings.
inline constexpr std::string_view default_ring_service = "lifering.default-ring";

LIFERING_API std::string to_string(const service_report& report);

/// What the member asks of a part that is built on it; see extension::attach(). The functions are
/// called under no lock, on any thread, and also on several at once.
class LIFERING_API part {
 public:
  virtual ~part() = default;

  /// The member has begun to leave, for good, and waits `patience` for the part's hand-over. A part
  /// that gives up at that very time still gets its report heard. Called again only if a later
  /// leave() shortens the wait. It runs on the protocol's thread, so it must not block or throw.
  virtual void on_leave(std::chrono::milliseconds /*patience*/) {}

  /// Whether a query of this part has a lasting effect on its receiver. Without encryption such a
  /// query travels over TCP only, because anybody could forge a datagram. Asked of the sender's
  /// parts and of the receiver's, on the protocol's thread.
  virtual bool changes_member(std::string_view /*topic*/, std::string_view /*payload*/) const {
    return false;
  }

  /// Appends the part's metrics, for monitor::stats().
  virtual void add_metrics(std::vector<metric>& /*all*/) {}

  /// Lists at most `limit` of the keys that the part holds, if it is one that holds keys.
  virtual std::optional<held_keys> list_keys(std::size_t /*limit*/) { return std::nullopt; }
};

/// What a library needs from the cluster object that it is built on. It is only a reference to that
/// object, which must outlive it, so it costs nothing to make or to copy. The rules of `cluster`
/// for threads and errors apply here too.
class LIFERING_API extension {
 public:
  /// Refers to a cluster object, which need not have been started.
  explicit extension(const cluster& member) noexcept : cluster_(&member) {}

  // The state of this member.

  /// Whether a service that finds no running instance of itself among members() may conclude that
  /// it is the first. That is so when `options::serve_alone` and `options::bootstrap_expect` allow
  /// us to own keys, and no seed is left to wait for: the join has ended, and each of its seeds has
  /// answered or refused or has had `protocol.stream_timeout`.
  ///
  /// Ask this first, and read members() afterwards, which then shows what the seeds have said. It
  /// is false before start() and after stop(), and again during a later join. No event reports a
  /// change, so ask again while you wait. Takes no lock.
  bool may_found() const noexcept;

  /// Completes "this member is ..." with the reason why nobody should follow its ring, such as "not
  /// running" or "isolated". Empty if its view of the cluster can be trusted.
  std::string reason_out_of_touch() const;

  /// Whether `options::warm_up` is still raising our weight. Takes no lock.
  bool warming_up() const noexcept;

  /// The ring by which the application places its keys, which the balancer and the control address
  /// follow. That is the named ring that at least half of the members which take keys ask for, in
  /// `default_ring_service`. Otherwise the name is empty, which means the main ring. So a single
  /// new member doesn't redirect everybody's clients. The time is linear in the number of members.
  std::string default_ring() const;

  /// The thread "lifering-calls", for the callback forms of a part; see lib/base/calls.hpp.
  const std::shared_ptr<base::callback_thread>& callbacks() const noexcept;

  /// Changes that follow a new ring within this time are published together, in one ring.
  static constexpr std::chrono::milliseconds ring_gather() noexcept {
    return std::chrono::milliseconds(300);
  }

  // Other members.

  /// Those of monitor::tombstones() in whose place no member with a new name has joined, sorted by
  /// name. A member with a weight is replaced only by one with a weight, and an observer only by an
  /// observer. Their age doesn't matter, so they may be running on the other side of a partition. A
  /// member that was gone before we heard from it is not listed here, though it may be at older
  /// members. The list is at most a second old.
  std::vector<member> unreplaced() const;

  /// Those of unreplaced() that had keys, and have been gone for less than `protocol.missing_time`.
  std::vector<member> missing() const;

  /// The members that stay out of the ring because they have failed repeatedly, and for how much
  /// longer; see `protocol.hold_down`. It includes ourselves. For another member, the time is that
  /// at which it will return if it is running. The list is at most a second old.
  std::map<std::string, std::chrono::milliseconds> hold_downs() const;

  /// Asks the process at an address who it is, over UDP and over TCP, without joining it. This
  /// shows which protocol a firewall blocks, or which setting differs. It takes at most 14 probe
  /// timeouts. Whatever is wrong at that address is in the value. Throws invalid_address.
  pending_call inspect(const endpoint& address, callback<result<inspection>> done) const;

  /// The last 32 senders that we have turned away, oldest first. At most a second old.
  std::vector<rejection> rejections() const;

  /// Sends a question as messenger::query() does, but doesn't wait, and ignores the replies. Unlike
  /// a message, it is repeated if it is lost, and the application's listeners don't see it.
  void tell(question asked, std::chrono::milliseconds timeout) const;

  /// Like cluster::agreed(), but waits only until the rings of all members have our own changes so
  /// far. Unlike equal rings, that comes about while other members keep changing.
  result<member_names> confirmed(std::chrono::milliseconds timeout) const;
  pending_call confirmed(std::chrono::milliseconds timeout,
                         callback<result<member_names>> done) const;

  // Parts.

  /// Registers a part. `name` is that of its report, if it makes any.
  void attach(part& added, std::string name = {}) const;

  /// Withdraws the part and its report, and waits until its functions have returned on other
  /// threads. Call it before you destroy what those use. Does nothing if it is not attached.
  void detach(const part& removed) const;

  /// Replaces the report of an attached part, or withdraws it. Never waits. Reports move no keys
  /// and are not gossiped. The member is ready only if every service is available, and `lifering
  /// status`, `drain --wait` and `rolling` also need every service to have settled in our current
  /// phase. So do cluster::leave(), and cluster::agreed() while we drain, but they don't wait for a
  /// service that is not available.
  void report(const part& of, std::optional<service_report> condition) const;

  /// The current reports, by the name of the part.
  std::map<std::string, service_report> service_reports() const;

  /// The metrics of all parts, and those of pins and claims, sorted by name.
  std::vector<metric> service_metrics() const;

  /// The keys of all parts, for GET /held.
  std::vector<held_keys> list_held_keys(std::size_t limit) const;

  // The log.

  /// Writes a line to this member's log, if its level is enabled. Never waits for the log's sink.
  void log(log_level level, std::string_view line) const;

  // Claims; see <lifering/ring/claims.hpp>. `ring` names a service, or is empty for the main ring.
  // Both functions change this member, and return when cluster::update() would. They return
  // too_many_claims, and change nothing, if our record would become too large. They throw
  // invalid_claim for a value outside its range.

  /// Replaces our ring_claims::segments and ring_claims::claims_only on that ring, and leaves our
  /// pins alone. The segments may be in any order. Throws invalid_placement unless the ring's
  /// placement is `slots`.
  result<> claim(std::string_view ring, std::vector<std::uint32_t> segments,
                 bool claims_only = false) const;

  /// Sets our ring_claims::segment_bits for that ring, which must be a named ring.
  result<> set_segment_bits(std::string_view ring, unsigned bits) const;

 private:
  const cluster* cluster_;
};

}  // namespace lifering
