// The I/O driver of a cache node. It runs the node's state machine on a thread, and connects it to
// the cluster, the network and the application's threads. All decisions are the state machine's.
// The embedded cache and the program lifering-cache each run one such node.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/steady_timer.hpp>
#include <chrono>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/metrics.hpp>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "base/limited_log.hpp"
#include "base/threads/mutex.hpp"
#include "base/wait_table.hpp"
#include "cache/driver/address_monitor.hpp"
#include "cache/driver/network.hpp"
#include "cache/driver/port_checker.hpp"
#include "cache/driver/request_table.hpp"
#include "cache/shards/forwarder.hpp"
#include "cache/shards/machine.hpp"
#include "cache/store/read_gate.hpp"
#include "internal/host.hpp"
#include "internal/internal_services.hpp"
#include "internal/segments.hpp"

namespace lifering::cache_detail {

/// The base-2 logarithm of the number of shards. Throws errc::invalid_placement if the cache can't
/// follow the cluster's placement.
inline unsigned shard_bits_of(const cluster& members) {
  return count_shard_bits(members, "the cache");
}

/// Runs one cache node, and accepts requests for it from any thread.
///
/// The error of a request tells whether it was executed:
///   - Not executed: errc::unreachable, errc::busy and errc::stopped.
///   - Perhaps executed, possibly even later: errc::timed_out.
///   - Executed: std::errc::io_error (the store threw) and std::errc::value_too_large.
class node_driver final : effects, component, network::listener {
 public:
  /// Starts the cluster. The store must be empty. Both must outlive the node.
  node_driver(cluster& members, memory_store& entries, cache_node_options given = {},
              entry_source source = entry_source::clients);
  ~node_driver() override { stop(); }

  // These functions may be called from any thread. Their callbacks run without `mutex_` held,
  // either on the node's thread or before the function returns.

  /// Executes the request at the owner of its key or shard, and calls `done` with the response. The
  /// request's id and its key's shard are filled in here. A `timeout_ms` of 0 stands for
  /// `request_timeout`. The key and the body must not exceed `max_key_size` and `max_value_size`.
  void submit(shard_request request, reply done);
  void submit_many(read_list reads, multi_reply done);
  /// Erases the entries whose keys begin with `prefix`, on all nodes. After an error, some shards
  /// may still have theirs.
  void clear(std::string prefix, std::function<void(result<>)> done);
  /// Calls `done` once this node serves requests and no shard has to move to it or from it.
  /// Otherwise `done` gets errc::timed_out or errc::stopped.
  void when_balanced(std::chrono::milliseconds timeout, reply done);
  /// Executes a read on the calling thread, if we own the key and may serve it right now. Where it
  /// is safe, this also lets later reads of the key's shard skip the mutex for a while; see
  /// read_gate.hpp. `arrived` may be any time since the request was made, so that many requests
  /// can share one reading of the clock.
  std::optional<std::string> try_read(std::string_view key, std::string_view body,
                                      instant arrived = clock_now());
  /// Like try_read(), for a write to a key that has no other replica. It overtakes the requests in
  /// progress. If it returns nothing, it has executed nothing.
  std::optional<result<std::string>> try_write(std::string_view key, std::string_view body,
                                               instant arrived = clock_now());
  /// The id of the node that owns the key, or 0.
  node_id owner_of(std::string_view key);
  /// The name of the member that owns the key, if any does.
  std::optional<std::string> owner(std::string_view key);
  /// This node's id, or 0 once it has handed off its shards for a leave or has stopped.
  node_id own_id();
  /// Whether that node has been removed from the group of cache nodes.
  bool was_removed(node_id id);
  cache_node_stats stats();

  // These functions block, so they must not be called on the node's thread.

  /// Waits until this node serves requests and no shard has to move to it or from it.
  result<> wait_balanced(std::chrono::milliseconds timeout);
  /// Hands off all shards, and then stops. The result is errc::timed_out if that took too long,
  /// and errc::unreachable if the node was removed meanwhile.
  result<> leave(std::chrono::milliseconds timeout);
  /// Stops the state machine, and waits until nothing is left to do on io().
  void stop();

  /// Handlers on this context delay the node's own work, so they must be short and must not throw.
  asio::io_context& io() { return io_; }
  const cluster& member() const { return cluster_; }
  /// The cluster's thread for the application's callbacks.
  const auto& callbacks() const { return callbacks_of(cluster_); }
  const node_settings& settings() const { return identity_.settings; }

 private:
  /// What must end. After a leave, the forwarder outlives the state machine until stop().
  enum class shutdown : std::uint8_t { none, machine, everything };
  /// The kinds of repeated warnings, each with its own rate limit.
  enum class warning_kind : std::uint8_t { network, unresponsive, address, majority, count_ };
  /// The state that a caller of when_balanced() or leave() waits for.
  enum class goal : std::uint8_t { balanced, left };
  /// A pending call of when_balanced() or leave().
  struct waiter {
    goal wanted;
    reply done;
    /// How often this node had been removed from its group when the wait began. If it is removed
    /// again during the wait, it drops its entries, so a leave has failed to hand them off.
    std::uint64_t resets;
  };

  void send(node_id to, const message& outgoing) override { network_.send(to, outgoing); }
  void send_back(node_id to, const response& resp) override { network_.send_back(to, {0, resp}); }
  void complete(call_id id, outcome ended, std::string body) override LIFERING_REQUIRES(mutex_);
  void complete_many(call_id id, std::vector<response> responses) override
      LIFERING_REQUIRES(mutex_);
  /// Stops lock-free reads of a shard whose owner or replicas are about to change.
  void reassigned(shard_id shard) override { store_.gate().close(shard); }
  void on_connected(node_id to) override;
  void on_disconnected(node_id to) override;
  /// The connection that we dialed at the time `dialed` failed, because the port is closed: no
  /// process listens at `address`.
  void on_port_closed(const std::string& address, instant dialed) override;
  /// The connection that we dialed at the time `dialed` was closed before the end of its handshake.
  void on_handshake_aborted(const std::string& address, instant dialed) override;
  void on_incompatible_group(const std::string& difference, bool is_certain) override;
  void on_messages(node_id from, std::vector<message>& messages) override;
  /// The allow list has rejected a connection.
  void on_source_rejected(const std::string& warning) override;
  void on_error(const std::string& explanation) override;

  /// Calls `done` when the node reaches the state `wanted`, or with an error after the timeout.
  void call_when_reached(goal wanted, std::chrono::milliseconds timeout, reply done);
  result<> wait_until(goal wanted, std::chrono::milliseconds timeout);
  void on_view_change() override;
  void on_leave(std::chrono::milliseconds timeout) override;
  void on_uncordon() override;
  /// Calls `input(*machine_)` under the lock, and schedules run_iteration() to send what results.
  void feed_machine(auto input);
  /// Runs the state machine once, sends its messages, and calls the callbacks of ended requests.
  void run_iteration();
  /// Passes the cluster's members and this member's weight to the state machine if they have
  /// changed, if the periodic work is due, or if the state machine requests it.
  void observe_cluster(instant now);
  /// Updates `gossip_` and the other copies of the cluster's state.
  void read_cluster(bool with_departures);
  bool has_unseen_change() const LIFERING_REQUIRES(mutex_) {
    return must_observe_ || host_.has_new_view();
  }
  /// Lets the state machine handle the queued requests and its timers, and returns its next
  /// deadline. After a leave, it does the same for `forwarder_`.
  instant advance_node();
  /// The periodic work: updates the set of connections, and reports our status to the cluster.
  /// Returns when it is next due, which is never once the state machine has ended.
  instant maintain_if_due(instant now);
  void maintain_soon() { next_maintenance_ = instant::min(); }
  void set_timer(instant at);
  /// Announces this cache node's address to the other members by gossip.
  void publish_address(const std::string& address);
  /// Our entries in member::services.
  service_map service_entries(const std::string& address) const;
  std::string own_address(const lifering::member& self) const;
  void add_metrics(std::vector<metric>& all) override;

  /// Posts a call of run_iteration() to the node's thread, unless one is already pending.
  void schedule_iteration() LIFERING_REQUIRES(mutex_);
  /// The error with which a new request must be rejected, or nothing if we can accept it.
  std::optional<result<std::string>> rejection_for(operation kind) const LIFERING_REQUIRES(mutex_);
  /// Returns the key's shard if we own it, and then brings the state machine's time up to date.
  std::optional<shard_id> begin_local(std::string_view key, std::string_view body, instant arrived)
      LIFERING_REQUIRES(mutex_);
  /// Makes sure that lock-free reads of the store stop when our lease ends. The lease is the time
  /// for which the other nodes have allowed us to serve.
  void limit_reads_to_lease() LIFERING_REQUIRES(mutex_);
  /// Creates the state machine, with a new node id. `carried_over` comes from the previous one.
  void start_machine(rejoin_state carried_over) LIFERING_REQUIRES(mutex_);
  /// Replaces the state machine by one with a new node id, after the group has removed this node.
  void rejoin() LIFERING_REQUIRES(mutex_);
  /// Passes the queued requests to the state machine, runs it, and ends it if the node must stop.
  void advance_machine(instant now) LIFERING_REQUIRES(mutex_);
  /// After a leave, begins to pass this member's requests to the remaining nodes.
  void start_forwarder() LIFERING_REQUIRES(mutex_);
  void submit_queued_requests(instant now) LIFERING_REQUIRES(mutex_);
  /// Completes the waits for balance or for a leave that have succeeded or timed out.
  void check_waiters(instant now) LIFERING_REQUIRES(mutex_);
  /// Tells the cluster whether this node is serving, and whether it still has shards to move.
  void report_to_cluster() LIFERING_REQUIRES(mutex_);
  /// Logs and returns a problem with the advertised addresses, if there is one.
  std::optional<address_problem> check_addresses() LIFERING_REQUIRES(mutex_);
  /// Destroys the state machine, and closes the connections that the forwarder doesn't need.
  void end_machine() LIFERING_REQUIRES(mutex_);

  cluster& cluster_;
  memory_store& store_;  ///< Used only under the lock.
  /// Whether the entries come from a loader (embedded cache) or from clients (lifering-cache).
  const entry_source source_;
  /// What this node presents to its peers in a handshake.
  credentials identity_;
  /// The name in member::services under which each cache node publishes its address.
  const std::string port_service_ = port_service_prefix + settings().name;
  const base::logger log_;       ///< The member's log, with this node's name in front of each line.

  // Used on our thread only.
  asio::io_context io_{1};
  /// Keeps `io_` running until stop(). The state machine may end earlier, when the cluster stops,
  /// but the caches and client connections still post handlers to `io_` after that.
  asio::executor_work_guard<asio::io_context::executor_type> until_stop_{io_.get_executor()};
  network network_;
  asio::steady_timer timer_{io_};
  /// When `timer_` next runs the state machine.
  instant timer_at_ = instant::max();
  gossip_view gossip_;           ///< What read_cluster() has last read.
  bool has_departures_ = false;  ///< Whether that includes the members that have left.
  /// The phase of our cluster member, as read_cluster() last read it.
  member_phase phase_ = member_phase::joining;
  instant next_maintenance_{};  ///< When the periodic work is next due.
  /// The version of the group's member list that we last saw. When it changes, we update our
  /// connections immediately.
  std::uint32_t seen_group_version_ = 0;
  base::limited_log<warning_kind> limited_log_{log_};
  /// The latest warning about connections that the allow list has rejected. Our status report
  /// includes it until `allow_warning_until_`.
  std::string allow_warning_;
  instant allow_warning_until_{};
  address_names monitored_addresses_;  ///< As read_cluster() last read them.
  /// Its grace period lets gossip remove a crashed member first.
  address_monitor address_monitor_{10 * settings().lease};
  port_checker port_checker_{cluster_, port_service_};
  request_table requests_;

  base::mutex mutex_;
  /// The statistics, which are kept here so that they outlive the state machine.
  cache_node_stats counters_ LIFERING_GUARDED_BY(mutex_);
  /// The node's state machine, which is empty once the node has stopped. Any thread may query it,
  /// but only the node's thread calls the functions that send messages or complete requests.
  std::optional<machine> machine_ LIFERING_GUARDED_BY(mutex_);
  /// Once this node has handed off its shards for a leave, this passes the embedded cache's
  /// further requests to the remaining nodes.
  std::optional<forwarder> forwarder_ LIFERING_GUARDED_BY(mutex_);
  /// The requests from submit() and submit_many() that the node's thread has yet to pick up.
  std::vector<std::pair<shard_request, reply>> inbox_ LIFERING_GUARDED_BY(mutex_);
  std::vector<std::pair<read_list, multi_reply>> multi_inbox_ LIFERING_GUARDED_BY(mutex_);
  /// The pending calls of when_balanced() and leave().
  base::wait_table<waiter, instant> waiters_ LIFERING_GUARDED_BY(mutex_);
  /// A call of run_iteration() has been posted.
  bool is_scheduled_ LIFERING_GUARDED_BY(mutex_) = false;
  /// The next iteration must begin with observe_cluster(), and report nothing before that.
  bool must_observe_ LIFERING_GUARDED_BY(mutex_) = true;
  /// The application has made a request, or has waited for the node. Only from then on may the node
  /// start a new group of cache nodes, if it finds none to join.
  bool used_ LIFERING_GUARDED_BY(mutex_) = false;
  bool leave_requested_ LIFERING_GUARDED_BY(mutex_) = false;
  shutdown shutdown_ LIFERING_GUARDED_BY(mutex_) = shutdown::none;

  /// Makes stop() do its work only once.
  std::once_flag stopped_;
  std::jthread thread_;
  host host_;
};

}  // namespace lifering::cache_detail
