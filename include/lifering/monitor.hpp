// Watching and operating a member: its metrics, its connectivity, the application's health, and
// the tools with which an operator finds out why a process is not a member.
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
#include <lifering/metrics.hpp>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// The condition of a service that keeps data on this member, such as a lifering::shards node.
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
};

/// What a member asks of the services that are built on it; see monitor::on_command().
enum class service_command : std::uint8_t {
  leave,         ///< cluster::leave() has begun.
  force_quorum,  ///< Go on without a majority that is lost for good; see ownership::force_quorum().
};

LIFERING_API std::string to_string(const service_report& report);

/// Observes and operates a cluster object. It is only a reference to that object, which must
/// outlive it, so it costs nothing to make or to copy. The rules of `cluster` for threads,
/// listeners and errors apply here too. Only wait_for() and forget() wait for the network.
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
  /// even if a slow listener delays the `evicted` event, so a request can compare it with the
  /// number at which its data was stored. Takes no lock.
  std::uint64_t evictions() const noexcept;

  /// How far the protocol is behind its schedule. It has a task that is due once a second, and this
  /// is how long that task is overdue. So the value is normally 0, and starts to grow within a
  /// second after the protocol's thread, or your executor, has stopped making progress for any
  /// reason. Use it for a liveness check; GET /ready fails above 3 s. It is 0 before start() and
  /// after stop(). Takes no lock.
  std::chrono::milliseconds protocol_lag() const noexcept;

  /// All counters and gauges. Those of the protocol are at most a second old.
  std::vector<metric> stats() const;

  /// Reports whether the application can serve. After reports have been bad for `health.bad_for`,
  /// this member gives its keys away; see health_options. A report holds until the next one. Good
  /// health does not undo drain().
  void set_health(bool good) const;

  /// Replaces `options::level`, from the next log line on.
  void set_log_level(log_level level) const noexcept;

  // The other members.

  /// Waits until at least `n` members are present, ourselves included. Returns false if there are
  /// fewer when the timeout has passed or the object stops.
  [[nodiscard]] bool wait_for(std::size_t n, std::chrono::milliseconds timeout) const;

  /// The failed and left members that we still remember, sorted by name. `limits.tombstones` and
  /// `protocol.tombstone_time` say how many and for how long. The list is at most a second old.
  std::vector<member> tombstones() const;

  /// Those tombstones that are a gap in the cluster, sorted by name. A member that had keys is
  /// missing until it returns, until a member with a new name has joined in its place, or for
  /// `protocol.missing_time`. A member that was gone before we heard from it is not missing here,
  /// though it may be at older members. The list is at most a second old.
  std::vector<member> missing() const;

  /// Which peers have the same ring as we do, with the round-trip time to each and when we last
  /// heard from it. Linear in the number of members. If the object runs on your executor, the data
  /// is up to a second old.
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

  /// Asks the process at an address who it is, over UDP and over TCP, without joining it. This
  /// shows which protocol a firewall blocks, or which setting differs. On success, `done` is called
  /// like a listener within 14 probe timeouts, unless we stop first. Throws invalid_address.
  result<> inspect(const endpoint& address, std::function<void(const inspection&)> done) const;

  /// The last 32 senders that we have turned away, oldest first. At most a second old.
  std::vector<rejection> rejections() const;

  // For libraries that are built on a cluster, such as lifering::shards.

  /// Replaces the report of the service with this name, or withdraws it if `report` is empty.
  /// Reports move no keys and are not gossiped. The control address reads them: /ready succeeds
  /// only if every service is available, and `lifering status`, `drain --wait` and `rolling` also
  /// need every service to have settled in our current phase. So do cluster::leave(), and
  /// cluster::agreed() while we drain, but they don't wait for a service that is not available.
  void report_service(const std::string& name, std::optional<service_report> report) const;

  /// The current reports, by the name of the service.
  std::map<std::string, service_report> service_reports() const;

  /// Registers a service's function for commands. It may be called on the protocol's thread, so it
  /// must not block. Call remove() on the result before you destroy what the function uses.
  listener on_command(std::function<void(service_command)> obey) const;

  /// Passes a command to all these functions, and returns how many there are.
  std::size_t command_services(service_command command) const;

  /// Registers a function that appends a service's metrics to a list. The control address serves
  /// them in /metrics and shows them on the status page. The function is called by
  /// service_metrics(), on that caller's thread, and never twice at once. It must not add or remove
  /// a collector. Call remove() on the result before you destroy what the function uses.
  listener add_collector(std::function<void(std::vector<service_metric>&)> collect) const;

  /// Calls all collectors, and returns their metrics, sorted by name.
  std::vector<service_metric> service_metrics() const;

  /// Writes a line to this member's log, if its level is enabled. Never waits for the log's sink.
  void log(log_level level, std::string_view line) const;

 private:
  const cluster* cluster_;
};

}  // namespace lifering
