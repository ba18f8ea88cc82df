// The sessions of one thread, with the memory that they may borrow for large values and for
// pipelined commands.
#pragma once

#include <array>
#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <chrono>
#include <functional>
#include <list>
#include <set>

#include "command.hpp"

namespace memcache {

class session;
using executor = asio::io_context::executor_type;

/// Makes a reply for the node, which posts the handler with its argument to `home`. The handler is
/// destroyed there too.
auto posted_to(executor home, auto handler) {
  return [work = asio::make_work_guard(home), handler = std::move(handler)](auto outcome) mutable {
    asio::post(work.get_executor(),
               [call = std::move(handler), with = std::move(outcome)]() mutable {
                 call(std::move(with));
               });
    work.reset();
  };
}

/// Memory is lent in two ways. A session that works ahead of its oldest command gets it at once or
/// not at all, and only while half is free. A session waits for memory only for its oldest command.
/// So those who wait hold at most half between them, and can't block each other.
///
/// When memory is short, clients that hold some or wait for some, but don't read or don't send,
/// are disconnected.
class alignas(64) worker {
 public:
  /// Half of this holds the largest value.
  static constexpr std::size_t memory_min = 4 * item_max;

  worker(asio::io_context& context, std::size_t memory) : io(context), memory_(memory) {}

  // Only on the worker's thread.
  bool try_borrow(std::size_t bytes);
  /// Posts `done` with true when the bytes are the caller's, or with false at the deadline.
  void borrow(std::size_t bytes, std::chrono::steady_clock::time_point deadline,
              std::function<void(bool)> done);
  void give_back(std::size_t bytes);
  void count(verb name, outcome result);

  /// How many commands of a kind have had that outcome, or any outcome. Safe from any thread.
  std::uint64_t counted(verb name, outcome result) const;
  std::uint64_t counted(verb name) const;

  asio::io_context& io;
  std::set<session*> sessions;
  std::atomic<std::size_t> clients = 0;  ///< Includes those whose session is about to be made.

 private:
  struct waiter {
    std::size_t bytes;
    std::chrono::steady_clock::time_point deadline;
    std::function<void(bool)> done;
  };

  void watch_slow_clients();
  void refuse_overdue_waiters();

  const std::size_t memory_;
  std::size_t lent_ = 0;
  std::list<waiter> waiters_;
  asio::steady_timer timer_{io};
  bool watching_ = false;

  static constexpr auto verbs = static_cast<std::size_t>(verb::quit) + 1;
  static constexpr auto outcomes = static_cast<std::size_t>(outcome::last) + 1;
  std::array<std::array<std::atomic<std::uint64_t>, outcomes>, verbs> counts_{};
};

}  // namespace memcache
