// Accepts memcached clients, and spreads them over threads that each run an io_context. The first
// of these threads is the cache node's own, where a request to another member is cheapest.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <deque>
#include <lifering/cluster/monitor.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>
#include "base/allow_list.hpp"
#include "base/limited_log.hpp"
#include "cache/driver/node_driver.hpp"
#include "internal/host.hpp"

#include "worker.hpp"

namespace memcache {

/// The version of memcached that we claim to be. Clients choose their commands by it, and this
/// version has the meta commands. Some clients accept nothing but three numbers here.
inline constexpr std::string_view protocol_version = "1.6.18";

class server final : lifering::component {
 public:
  /// Binds the port, but doesn't listen for clients until start(). Throws if the port can't be
  /// bound.
  ///
  /// The cache node's `memory` is the limit for entries. The limits for clients are derived from
  /// it: their connections may take a quarter as much, and values in transit an eighth. The number
  /// of threads is reduced if that eighth doesn't give each of them `worker::min_memory`.
  server(const lifering::endpoint& address, lifering::base::allow_list allowed, unsigned threads,
         const lifering::cluster& cluster, lifering::cache_detail::node_driver& node);
  /// Stops the cache node, unless leave() has done so.
  ~server();

  /// Begins to accept clients.
  void start();
  /// Completes the commands that are in progress, closes all connections, and calls
  /// node_driver::leave().
  lifering::result<> leave(std::chrono::milliseconds timeout);

  // Connections call the next three functions, from any thread.
  lifering::cache_detail::node_driver& node() const { return node_; }
  /// The response to memcached's `stats GROUP`, as lines of the form "NAME NUMBER". Returns nothing
  /// for an unknown group.
  std::optional<std::string> stats(std::string_view group) const;
  /// Schedules memcached's flush_all, which erases all entries after the delay. It replaces any
  /// flush that this member has scheduled before. A delay of 0 only cancels that earlier flush.
  void schedule_flush(std::chrono::seconds delay);

 private:
  struct io_thread {
    asio::io_context io{1};
    asio::executor_work_guard<executor> work{io.get_executor()};
    std::jthread thread;
  };

  enum class log_topic { stranger, count_ };

  void accept();
  /// Returns the error line for a client that must be turned away, or else an empty string.
  std::string_view reason_to_reject(const asio::ip::tcp::endpoint& client);
  std::size_t client_count() const;
  /// How many commands of these kinds all workers have completed with `result`, or with any
  /// outcome.
  std::uint64_t count_commands(std::initializer_list<verb> verbs,
                               std::optional<outcome> result = {}) const;
  /// The response to memcached's `stats` command without an argument.
  std::string general_stats() const;
  void add_metrics(std::vector<lifering::metric>& all) override;

  lifering::cache_detail::node_driver& node_;
  const std::size_t memory_;  ///< The limit for the cache's entries, in bytes.
  const std::uint16_t port_;
  const lifering::base::allow_list allowed_;
  const std::size_t max_clients_;
  const std::chrono::steady_clock::time_point started_ = std::chrono::steady_clock::now();
  std::atomic<std::uint64_t> accepted_clients_ = 0;
  /// How many clients were rejected because of `allowed_` or `max_clients_`.
  std::atomic<std::uint64_t> rejected_clients_ = 0;
  const std::size_t thread_count_;  ///< The threads that serve clients, including the cache node's.
  std::deque<io_thread> io_threads_;  ///< The threads beside the cache node's; at least one.
  /// The worker of the cache node's thread, followed by one for each of `io_threads_`.
  std::deque<worker> workers_;

  // The remaining fields are used only on the first of `io_threads_`.
  asio::ip::tcp::acceptor acceptor_;
  asio::ip::tcp::endpoint next_client_;  ///< The pending accept stores its client's address here.
  lifering::base::limited_log<log_topic> log_;
  asio::steady_timer accept_timer_;  ///< Delays the next accept() after an error.
  asio::steady_timer flush_timer_;   ///< Runs a flush_all that a client has requested with a delay.
  bool flush_pending_ = false;       ///< A delayed flush_all is waiting for `flush_timer_`.

  /// Set once the workers exist, whose counters the metrics read.
  std::optional<lifering::host> host_;
};

}  // namespace memcache
