// Counts pending asynchronous operations and keeps their owner alive until the last has ended.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "net/io.hpp"

namespace lifering::net {

/// Counts the asynchronous operations of an object (the owner), and keeps that object alive until
/// the last one has ended. Make this a data member of the owner, and use it only on the owner's
/// strand.
class pending_operations {
  /// The deleter of work_guard, which counts the operation as ended.
  struct end_operation {
    void operator()(pending_operations* operations) const { operations->end(); }
  };

 public:
  /// Represents one pending operation. Capture it in the operation's handler. The operation counts
  /// as ended when the handler is destroyed, whether or not the handler has run.
  using work_guard = std::unique_ptr<pending_operations, end_operation>;

  explicit pending_operations(io::executor executor) : executor_(std::move(executor)) {}
  pending_operations(const pending_operations&) = delete;
  pending_operations& operator=(const pending_operations&) = delete;
  ~pending_operations() { LIFERING_CHECK(count_ == 0); }

  /// Sets the owner, which is kept alive while any operation is pending.
  void set_owner(std::weak_ptr<void> owner) { owner_ = std::move(owner); }

  /// Counts one more pending operation, until the returned guard is destroyed.
  work_guard begin();
  std::size_t count() const noexcept { return count_; }

  /// Posts `work` to the strand, and counts it as a pending operation until it has run.
  void post(std::function<void()> work);

  /// Runs `work` when the timer expires, unless the timer is canceled. The wait counts as a pending
  /// operation.
  void wait(io::timer& timer, std::function<void()> work);

  /// Posts `done` to the strand as soon as nothing is pending.
  void when_idle(std::function<void()> done);

 private:
  /// Counts one operation as ended. After the last one, releases the owner.
  void end();

  io::executor executor_;
  std::weak_ptr<void> owner_;
  /// A strong reference to the owner, which is set only while operations are pending.
  std::shared_ptr<void> owner_kept_alive_;
  std::size_t count_ = 0;  ///< How many operations are pending.
  std::vector<std::function<void()>> idle_callbacks_;
};

}  // namespace lifering::net
