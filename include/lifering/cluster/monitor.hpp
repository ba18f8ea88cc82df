// Watching and operating a member: its metrics, its connectivity and the application's health.
//
//     lifering::monitor monitor(cluster);
//     if (monitor.connectivity() != lifering::connectivity::joined) raise_alarm();
//     std::cout << lifering::to_prometheus(monitor.stats());
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/metrics.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// Observes and operates a cluster object. It is only a reference to that object, which must
/// outlive it, so it costs nothing to make or to copy. The rules of `cluster` for threads,
/// listeners and errors apply here too. Only the functions that have a callback form wait.
class LIFERING_API monitor {
 public:
  /// Refers to a cluster object, which need not have been started.
  explicit monitor(const cluster& member) noexcept : cluster_(&member) {}

  // This member.

  /// Whether start() has succeeded, and neither stop() nor the event `superseded` has followed.
  bool running() const;

  /// The options as they were given to the constructor.
  const options& settings() const noexcept;

  /// The address that start() has bound, with the port that the system chose if you asked for 0.
  endpoint local_address() const;

  /// Whether we are alone, have joined, are refused or are isolated. Takes no lock.
  lifering::connectivity connectivity() const noexcept;

  /// How often we have learned that our peers had declared us failed and taken over our keys, as
  /// after a long pause. Data that we stored before may then be stale. The number rises at once,
  /// even if a slow listener delays the event `declared_failed`, so a request can compare it with
  /// the number at which its data was stored. Takes no lock.
  std::uint64_t times_declared_failed() const noexcept;

  /// How far the protocol is behind its schedule. It has a task that is due once a second, and this
  /// is how long that task is overdue. So the value is normally 0, and starts to grow within a
  /// second after the protocol's thread has stopped making progress for any reason. Use it for a
  /// liveness check; see also cluster::readiness(). It is 0 before start() and after stop(). Takes
  /// no lock.
  std::chrono::milliseconds protocol_lag() const noexcept;

  /// The counters and gauges of the cluster object and of all parts that are built on it, such as
  /// `ownership`, the cache and the balancer. Those of the protocol are at most a second old.
  std::vector<metric> stats() const;

  /// Reports whether the application can serve. After reports have been bad for `health.bad_for`,
  /// this member gives its keys away; see health_options. A report holds until the next one. Good
  /// health does not undo drain().
  void set_health(bool good) const;

  /// Replaces `options::level`, from the next log line on.
  void set_log_level(log_level level) const noexcept;

  // The other members.

  /// Waits until at least `n` members are present, ourselves included. Returns false if there are
  /// fewer when the timeout has passed, the object stops or the call is canceled.
  [[nodiscard]] bool wait_for(std::size_t n, std::chrono::milliseconds timeout) const;
  pending_call wait_for(std::size_t n, std::chrono::milliseconds timeout,
                        callback<bool> done) const;

  /// The failed and left members that we still remember, sorted by name. `limits.tombstones` and
  /// `protocol.tombstone_time` say how many and for how long. The list is at most a second old.
  std::vector<member> tombstones() const;

  /// Which peers have the same ring as we do, with the round-trip time to each and when we last
  /// heard from it. Linear in the number of members. The data is at most a second old, and newer
  /// just after cluster::agreed() or a query.
  ring_agreement agreement() const;

  // Failures.

  /// Probes a member now instead of in its turn, for example after your own connection to it broke.
  /// This is only a hint: a member that answers is not suspected. Errors: unknown_member, also for
  /// our own name.
  result<> suspect(std::string_view name) const;

  /// Tells the whole cluster that a failed member will not return, so that it counts as having left
  /// and nobody tries to reconnect to it (Serf's force-leave). Waits until tombstones() shows that.
  /// Errors: unknown_member if no failed member has this name.
  result<> forget(std::string_view name) const;
  pending_call forget(std::string_view name, callback<result<>> done) const;

 private:
  const cluster* cluster_;
};

}  // namespace lifering
