// Accepts clients, and spreads them over threads that each run an io_context.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <deque>
#include <lifering/shards.hpp>
#include <set>
#include <thread>

namespace memcache {

/// Clients choose their dialect by the version: this one has gat, and no meta commands.
inline constexpr std::string_view protocol_version = "1.5.3-lifering";

class session;
using executor = asio::io_context::executor_type;
using client_socket = asio::basic_stream_socket<asio::ip::tcp, executor>;

struct alignas(64) worker {
  using counter = std::atomic<std::uint64_t>;

  std::set<session*> sessions;
  counter connections{};
  counter total_connections{};
  counter hits{};
  counter misses{};
  counter sets{};
  asio::io_context io{1};
  std::jthread thread;
  asio::executor_work_guard<executor> work{io.get_executor()};
};

class server {
 public:
  static constexpr std::size_t clients_max = 16384;

  /// Takes the port, but refuses clients until start(). Throws if the port can't be had.
  server(const lifering::endpoint& at, unsigned threads, lifering::shards::node& node,
         const lifering::shards::memory_store& items, std::size_t memory);
  /// Answers the commands that are under way, and closes all connections.
  ~server();

  void start();

  lifering::shards::node& node() const { return node_; }
  std::string stats() const;
  /// Replaces the delayed flush that is pending at this instance; 0 only cancels it.
  void schedule_flush(std::chrono::seconds delay);

 private:
  void accept();
  std::uint64_t sum(worker::counter worker::*which) const;

  lifering::shards::node& node_;
  const lifering::shards::memory_store& items_;
  const std::size_t memory_;
  const std::chrono::steady_clock::time_point started_ = std::chrono::steady_clock::now();
  std::deque<worker> workers_;

  // Used on the first worker's thread.
  asio::ip::tcp::acceptor acceptor_;
  asio::steady_timer accept_timer_;
  asio::steady_timer flush_timer_;
  std::size_t accepted_ = 0;
  bool flush_pending_ = false;
};

}  // namespace memcache
