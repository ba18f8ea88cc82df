// The client connections of one thread, with the memory that they may borrow for large values and
// for pipelined commands.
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

class connection;
using executor = asio::io_context::executor_type;

/// Wraps a handler as a callback for the cache node. The callback posts the handler and its
/// argument to the executor `target`, where the handler is also destroyed.
auto posted_to(executor target, auto handler) {
  return [work = asio::make_work_guard(target), handler = std::move(handler)](auto result) mutable {
    asio::post(work.get_executor(),
               [call = std::move(handler), argument = std::move(result)]() mutable {
                 call(std::move(argument));
               });
    work.reset();
  };
}

/// Lends a fixed amount of memory to the connections of one thread, in two ways:
/// - try_borrow() never waits, and succeeds only while half of the memory stays free.
/// - borrow() waits, and may use all of the memory. A connection calls it only for its oldest
///   command, which can then finish and release the memory.
///
/// So connections that wait hold at most half of the memory, and can't deadlock. When memory is
/// short, the worker disconnects clients that block memory without reading or sending.
class alignas(64) worker {
 public:
  /// The least memory of a worker. Half of it is enough for the largest value.
  static constexpr std::size_t min_memory = 4 * max_value_size;

  worker(asio::io_context& context, std::size_t memory) : io(context), memory_(memory) {}

  // The next four functions may be called only on the worker's thread.
  bool try_borrow(std::size_t bytes);
  /// Waits for memory. Posts `done` with true once the bytes are lent, or with false at the
  /// deadline.
  void borrow(std::size_t bytes, std::chrono::steady_clock::time_point deadline,
              std::function<void(bool)> done);
  /// Returns borrowed memory, and lends it to the connections that are waiting for it.
  void release(std::size_t bytes);
  /// Counts a completed command for the statistics.
  void count(verb name, outcome result);

  /// How many commands of a kind have ended with `result`, or with any outcome. Any thread may call
  /// this.
  std::uint64_t command_count(verb name, std::optional<outcome> result) const;

  asio::io_context& io;
  std::set<connection*> connections;
  /// The number of clients, including accepted ones that aren't in `connections` yet.
  std::atomic<std::size_t> clients = 0;

 private:
  /// A call of borrow() that is waiting for memory.
  struct waiter {
    std::size_t bytes;
    std::chrono::steady_clock::time_point deadline;
    std::function<void(bool)> done;
  };

  /// Schedules a check that disconnects the clients which tie up memory without making progress.
  void schedule_stall_check();
  /// Rejects the waiters whose deadline has passed, and schedules a stall check if others remain.
  void check_waiters();

  const std::size_t memory_;  ///< The bytes that this worker can lend in total.
  std::size_t lent_ = 0;      ///< The bytes that connections have borrowed at the moment.
  std::list<waiter> waiters_;
  /// Runs the check for stalled clients.
  asio::steady_timer timer_{io};
  bool is_check_scheduled_ = false;  ///< `timer_` is set for the next check for stalled clients.

  static constexpr auto verb_count = static_cast<std::size_t>(verb::quit) + 1;
  static constexpr auto outcome_count = static_cast<std::size_t>(outcome::last) + 1;
  /// The number of completed commands, by kind and by outcome.
  std::array<std::array<std::atomic<std::uint64_t>, outcome_count>, verb_count> counts_{};
};

}  // namespace memcache
