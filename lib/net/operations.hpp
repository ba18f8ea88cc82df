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

/// A data member of the object whose operations it counts. To be used on that object's strand.
class operations {
  struct ender {
    void operator()(operations* of) const { of->end(); }
  };

 public:
  /// Stands for one pending operation. It is captured by the operation's handler and ends with it,
  /// whether the handler runs or is destroyed with its executor.
  using token = std::unique_ptr<operations, ender>;

  explicit operations(io::executor executor) : executor_(std::move(executor)) {}
  operations(const operations&) = delete;
  operations& operator=(const operations&) = delete;
  ~operations() { LIFERING_CHECK(count_ == 0); }

  /// Names the object to keep alive while anything is pending.
  void keep(std::weak_ptr<void> owner) { owner_ = std::move(owner); }

  token begin();
  std::size_t count() const noexcept { return count_; }

  /// Runs `work` on the strand, as a counted operation.
  void post(std::function<void()> work);

  /// Runs `work` when the timer expires, and not if it is canceled, as a counted operation.
  void wait(io::timer& timer, std::function<void()> work);

  /// Posts `done` to the strand as soon as nothing is pending.
  void when_none(std::function<void()> done);

 private:
  void end();

  io::executor executor_;
  std::weak_ptr<void> owner_;
  std::shared_ptr<void> kept_;
  std::size_t count_ = 0;
  std::vector<std::function<void()>> waiting_;
};

}  // namespace lifering::net
