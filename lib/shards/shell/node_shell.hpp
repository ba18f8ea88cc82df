// Runs the machine on a thread, between the cluster, the network and the application's threads.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/steady_timer.hpp>
#include <lifering/extension.hpp>
#include <lifering/monitor.hpp>
#include <lifering/shards.hpp>
#include <mutex>
#include <optional>
#include <thread>
#include <unordered_map>
#include <vector>

#include "shards/machine.hpp"
#include "shards/shell/network.hpp"
#include "shards/store/read_gate.hpp"

namespace lifering::shards::detail {

class node_shell final : effects, network::listener {
 public:
  enum class goal : std::uint8_t { balanced, left };

  node_shell(cluster& members, store& entries, options given);
  ~node_shell();

  // These functions are safe from any thread. Callbacks run without the lock, on our thread or
  // within the call.

  void submit(request asked, std::chrono::milliseconds timeout, callback done);
  std::optional<std::string> try_read(std::string_view key, std::string_view body);
  /// From now on, try_read() opens the gate for shards that may be read without the lock. The gate
  /// is closed before that right ends.
  void admit_readers(read_gate& gate);
  bool owns(std::string_view key);
  result<> wait_until(goal wanted, std::chrono::milliseconds timeout);
  void stop();
  std::optional<std::string> owner(std::string_view key);
  status stats();
  asio::io_context& io() { return io_; }
  const options& settings() const { return ours_.settings; }

 private:
  struct waiter {
    goal wanted;
    instant deadline;
    callback done;
    std::uint64_t resets;  ///< The node's count when the wait began.
  };
  struct completion {
    callback done;
    std::error_code error;
    std::string body;
  };

  void send(session_id to, const message& what) override { network_.send(to, what); }
  void complete(call_id id, outcome result, std::string body) override;
  void reassigned(shard_id shard) override;
  void limit_readers();
  void on_connected(session_id to) override;
  void on_disconnected(session_id to) override;
  void on_refused(const std::string& address, instant dialed) override;
  void on_messages(session_id from, std::vector<message>& messages) override;
  void on_fault(const std::string& explanation) override;

  void feed(auto input);
  void schedule_turn(std::unique_lock<std::mutex> lock);
  void note_use();
  void turn();
  void observe_cluster();
  void report_to_cluster();
  bool may_found(instant now) const;
  void advance_machine(instant now);
  void check_waiters(instant now);
  void start_session();
  void shut_down();
  void set_timer(instant at);
  void publish_address(const std::string& address) const;
  std::string own_address() const;
  void warn(const std::string& explanation) const;

  cluster& cluster_;
  store& store_;
  credentials ours_;
  endpoint bound_;
  lifering::listener listener_;

  // Used on our thread only.
  asio::io_context io_{1};
  /// A custom transport leaves the context without work between a timer and the turn that another
  /// thread is about to post. The thread must not end then.
  asio::executor_work_guard<asio::io_context::executor_type> work_{io_.get_executor()};
  /// The application's handlers run until stop(), even if the node has stopped with its cluster.
  asio::executor_work_guard<asio::io_context::executor_type> until_stop_{io_.get_executor()};
  network network_;
  asio::steady_timer timer_{io_};
  std::optional<instant> timer_at_;
  std::string address_;
  std::set<std::string> discovered_;
  member_phase phase_ = member_phase::joining;
  std::uint32_t weight_ = 0;
  node_claims claims_;
  bool all_advertise_ = false;  ///< Every member of the cluster has published a node.
  bool awaits_seed_ = false;    ///< A seed is there, but hasn't answered yet.
  instant no_founding_until_{};
  instant next_maintenance_{};
  std::uint32_t maintained_round_ = 0;
  instant next_fault_log_{};
  std::unordered_map<call_id, callback> callbacks_;
  call_id last_call_ = 0;
  std::vector<completion> completions_;

  // Guards the store and the members below. Only our thread makes the machine cause effects.
  std::mutex mutex_;
  status counters_;
  read_gate* gate_ = nullptr;
  std::optional<machine> machine_;  ///< Empty once stopped.
  std::vector<std::pair<request, callback>> inbox_;
  std::vector<waiter> waiters_;
  std::optional<instant> first_used_;
  bool turn_scheduled_ = false;
  bool cluster_changed_ = true;
  bool leaving_ = false;
  bool closed_ = false;  ///< To new requests.
  bool stopping_ = false;

  std::once_flag stopped_;
  std::jthread thread_;
};

}  // namespace lifering::shards::detail
