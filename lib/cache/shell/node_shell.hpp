// The I/O driver of a cache node. It runs the state machine on a thread, between the cluster, the
// network and the application's threads, and decides nothing. The embedded cache and lifering-cache
// each run one such node.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/steady_timer.hpp>
#include <chrono>
#include <functional>
#include <future>
#include <lifering/cluster.hpp>
#include <lifering/cluster/metrics.hpp>
#include <lifering/detail/extension.hpp>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/threads/mutex.hpp"
#include "cache/shards/forwarder.hpp"
#include "cache/shards/machine.hpp"
#include "cache/shell/network.hpp"
#include "cache/store/read_gate.hpp"

namespace lifering::cache_detail {

/// The error of a request tells whether it was executed:
///   - Not executed: errc::unreachable, errc::busy and errc::stopped.
///   - Perhaps executed, possibly even later: errc::timed_out.
///   - Executed: std::errc::io_error (the store threw) and std::errc::value_too_large.
class node_shell final : effects, part, network::listener {
 public:
  /// The cluster must have been started and the store must be empty. Both must outlive the node.
  node_shell(cluster& members, memory_store& entries, cache_node_options given = {},
             entry_source source = entry_source::clients);
  ~node_shell();

  // These functions may be called from any thread. A reply is called without the lock, either on
  // our thread or within the call.

  /// Fills in the request's id and, if it has a key, its shard. A `timeout_ms` of 0 stands for
  /// `request_timeout`. The key and the body must not exceed `key_size_max` and `value_size_max`.
  void submit(shard_request request, reply done);
  void submit_many(read_list reads, multi_reply done);
  /// Erases the entries whose keys begin with `prefix`, on all nodes. After an error, some shards
  /// may still have theirs.
  void clear(std::string prefix, std::function<void(result<>)> done);
  /// Calls `done` when we serve and hold exactly our shards, or with errc::timed_out or stopped.
  void when_balanced(std::chrono::milliseconds timeout, reply done);
  /// Executes a read on the calling thread, if we own the key and may serve it right now.
  /// Also opens the shard at the store's gate, if it may be read without the lock. The gate is
  /// closed before that right ends.
  std::optional<std::string> try_read(std::string_view key, std::string_view body);
  /// The id of the node that owns the key, or 0.
  node_id owner_of(std::string_view key);
  /// The name of the member that owns the key, if any does.
  std::optional<std::string> owner(std::string_view key);
  /// This node's id, or 0 once it has handed its shards over for a leave or has stopped.
  node_id own_id();
  bool was_removed(node_id id);
  cache_node_stats stats();

  // These functions block, so they must not be called on the node's thread.

  result<> wait_balanced(std::chrono::milliseconds timeout);
  /// Hands all shards over, and then stops. The result is errc::timed_out if that took too long,
  /// and errc::unreachable if the node was removed meanwhile.
  result<> leave(std::chrono::milliseconds timeout);
  /// Stops the state machine, and waits until nothing is left to do on io().
  void stop();

  /// Handlers on this context delay the node's own work, so they must be short and must not throw.
  asio::io_context& io() { return io_; }
  const cluster& member() const { return cluster_; }
  const auto& callbacks() const { return extension(cluster_).callbacks(); }
  const cache_node_options& settings() const { return identity_.settings; }

 private:
  /// The state that a caller of when_balanced() or leave() waits for.
  enum class goal : std::uint8_t { balanced, left };
  struct waiter {
    goal wanted;
    instant deadline;
    reply done;
    std::uint64_t resets;  ///< The value of cache_node_stats::resets when the wait began.
  };

  /// A test whether a member's gossip port is closed, which would show that its process is gone.
  struct port_check {
    instant dialed;
    std::shared_future<bool> is_closed;
  };

  void send(node_id to, const message& outgoing) override { network_.send(to, outgoing); }
  void send_back(node_id to, const response& answer) override {
    network_.send_back(to, {0, answer});
  }
  void complete(call_id id, outcome ended, std::string body) override LIFERING_REQUIRES(mutex_);
  void complete_many(call_id id, std::vector<response> responses) override
      LIFERING_REQUIRES(mutex_);
  void reassigned(shard_id shard) override { store_.gate().close(shard); }
  void on_connected(node_id to) override;
  void on_disconnected(node_id to) override;
  void on_refused(const std::string& address, instant dialed) override;
  void on_unanswered(const std::string& address, instant dialed) override;
  void on_incompatible_group(const std::string& difference, bool is_certain) override;
  void on_messages(node_id from, std::vector<message>& messages) override;
  void on_turned_away(const endpoint& source) override;
  void on_error(const std::string& explanation) override;

  void call_when_reached(goal wanted, std::chrono::milliseconds timeout, reply done);
  result<> wait_until(goal wanted, std::chrono::milliseconds timeout);
  void on_leave(std::chrono::milliseconds timeout) override;
  /// Calls `input` with the state machine under the lock, and schedules an iteration.
  void feed(auto input);
  void run_iteration();
  bool must_observe(instant now);
  void observe_cluster();
  instant advance();
  void maintain();
  void set_timer(instant at);
  void publish_address(const std::string& address) const;
  std::string own_address() const;
  void warn(const std::string& explanation) const;
  void add_metrics(std::vector<metric>& all) override;

  void schedule_iteration() LIFERING_REQUIRES(mutex_);
  std::optional<result<std::string>> refusal(operation kind) const LIFERING_REQUIRES(mutex_);
  void note_use() LIFERING_REQUIRES(mutex_);
  /// Ends lock-free reading no later than the lease ends.
  void limit_readers() LIFERING_REQUIRES(mutex_);
  void start_machine(rejoin_state carried_over) LIFERING_REQUIRES(mutex_);
  void rejoin() LIFERING_REQUIRES(mutex_);
  void advance_machine(instant now) LIFERING_REQUIRES(mutex_);
  void start_forwarder() LIFERING_REQUIRES(mutex_);
  void advance_requests(instant now) LIFERING_REQUIRES(mutex_);
  void check_waiters(instant now) LIFERING_REQUIRES(mutex_);
  void report_to_cluster() LIFERING_REQUIRES(mutex_);
  void end_machine() LIFERING_REQUIRES(mutex_);

  cluster& cluster_;
  memory_store& store_;  ///< Used only under the lock.
  const entry_source source_;
  credentials identity_;
  lifering::listener listener_;

  // Used on our thread only.
  asio::io_context io_{1};
  /// Keeps other handlers running until stop(), even if the node has stopped with its cluster.
  asio::executor_work_guard<asio::io_context::executor_type> until_stop_{io_.get_executor()};
  network network_;
  asio::steady_timer timer_{io_};
  instant timer_at_ = instant::max();
  gossip_view gossip_;
  member_phase phase_ = member_phase::joining;
  instant next_maintenance_{};
  std::uint32_t maintained_round_ = 0;
  instant next_error_log_{};
  instant next_unresponsive_log_{};
  /// The warning about connections that the allow list has refused. The member's report shows it
  /// until the following time.
  std::string turned_away_;
  instant turned_away_until_{};
  std::map<std::string, port_check> port_checks_;  ///< By the node's address.
  std::unordered_map<call_id, reply> replies_;
  std::unordered_map<call_id, multi_reply> multi_replies_;
  call_id last_call_ = 0;
  std::vector<std::pair<reply, result<std::string>>> completions_;
  std::vector<std::pair<multi_reply, read_results>> multi_completions_;

  base::mutex mutex_;
  cache_node_stats counters_ LIFERING_GUARDED_BY(mutex_);
  /// Empty once the node has stopped. Only the node's thread calls its functions that cause
  /// effects.
  std::optional<machine> machine_ LIFERING_GUARDED_BY(mutex_);
  /// Takes the embedded cache's requests once a leave has closed or ended the state machine.
  std::optional<forwarder> forwarder_ LIFERING_GUARDED_BY(mutex_);
  std::vector<std::pair<shard_request, reply>> inbox_ LIFERING_GUARDED_BY(mutex_);
  std::vector<std::pair<read_list, multi_reply>> multi_inbox_ LIFERING_GUARDED_BY(mutex_);
  std::vector<waiter> waiters_ LIFERING_GUARDED_BY(mutex_);
  bool is_scheduled_ LIFERING_GUARDED_BY(mutex_) = false;
  bool cluster_changed_ LIFERING_GUARDED_BY(mutex_) = true;
  bool used_ LIFERING_GUARDED_BY(mutex_) = false;
  bool asked_to_leave_ LIFERING_GUARDED_BY(mutex_) = false;
  bool stopping_ LIFERING_GUARDED_BY(mutex_) = false;       ///< The state machine must end.
  bool asked_to_stop_ LIFERING_GUARDED_BY(mutex_) = false;  ///< The forwarder must end too.

  std::once_flag stopped_;
  std::jthread thread_;
};

}  // namespace lifering::cache_detail
