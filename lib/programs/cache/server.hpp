// Accepts clients, and spreads them over threads that each run an io_context. The first of these
// threads is the node's own, where a request for another instance is cheapest.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <deque>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>
#include "cache/shell/node_shell.hpp"

#include "worker.hpp"

namespace memcache {

/// Clients choose their dialect by the version: this one has the meta commands. Some of
/// them accept nothing but three numbers.
inline constexpr std::string_view protocol_version = "1.6.18";

class server : lifering::part {
 public:
  /// Takes the port, but refuses clients until start(). Throws if the port can't be had.
  ///
  /// The node's `memory` is the limit for entries. The limits for clients are derived from it:
  /// their connections may take a quarter as much, and the values on their way an eighth. The
  /// number of threads is reduced if they couldn't each get enough of that eighth.
  server(const lifering::endpoint& at, unsigned threads, const lifering::cluster& cluster,
         lifering::cache_detail::node_shell& node);
  /// Stops the node, unless leave() has done so.
  ~server();

  void start();
  /// Answers the commands that are under way, closes all connections, and calls
  /// node_shell::leave().
  lifering::result<> leave(std::chrono::milliseconds timeout);

  // For sessions, from any thread.
  lifering::cache_detail::node_shell& node() const { return node_; }
  /// Lines of a name, a space and a figure. Nothing if there is no such group.
  std::optional<std::string> stats(std::string_view group) const;
  /// Replaces the delayed flush that is pending at this instance; 0 only cancels it.
  void schedule_flush(std::chrono::seconds delay);

 private:
  struct own_thread {
    asio::io_context io{1};
    asio::executor_work_guard<executor> work{io.get_executor()};
    std::jthread thread;
  };

  void accept();
  worker& next_home();
  std::size_t clients() const;
  std::string general_stats() const;
  void add_metrics(std::vector<lifering::metric>& all) override;

  lifering::cache_detail::node_shell& node_;
  const std::size_t memory_;
  const std::uint16_t port_;
  const std::size_t clients_max_;
  const std::chrono::steady_clock::time_point started_ = std::chrono::steady_clock::now();
  std::atomic<std::uint64_t> accepted_ = 0;
  std::atomic<std::uint64_t> rejected_ = 0;
  const std::size_t threads_;
  std::deque<own_thread> own_threads_;  ///< At least one.
  std::deque<worker> workers_;          ///< That of the node's thread, and one for each own thread.
  bool has_left_ = false;

  // Used on the first of our own threads.
  asio::ip::tcp::acceptor acceptor_;
  asio::steady_timer accept_timer_;
  asio::steady_timer flush_timer_;
  bool flush_pending_ = false;
};

}  // namespace memcache
