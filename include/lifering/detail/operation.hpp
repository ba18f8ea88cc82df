// Internal. How the library and those that are built on it begin an operation that ends later.
//
// An operation is written once, as a function that checks its arguments and returns a `request`.
// The blocking form of the operation waits for that request, and the `async_` form in
// <lifering/asio.hpp> connects it to a completion token. So no other header needs Asio.
#pragma once

#include <functional>
#include <lifering/detail/config.hpp>
#include <memory>

namespace lifering::async_detail {

/// Receives the result of one operation: a completion handler, or a thread that waits.
template <class Result>
class completion {
 public:
  virtual ~completion() = default;

  /// Called once, from any thread, also from within the request. It only hands the result over and
  /// never calls the application, so the caller may hold a lock.
  virtual void complete(Result ended) = 0;

  /// Offers a function that cancels the operation. Call this from within the request, before
  /// another thread can complete it. `cancel` may be called from any thread and at any later time,
  /// and must do nothing once the operation has ended. Without it the operation can't be canceled.
  virtual void on_cancel([[maybe_unused]] std::function<void()> cancel) {}
};

/// An operation whose arguments have been checked. Calling it, once, begins the operation.
template <class Result>
using request = std::function<void(std::shared_ptr<completion<Result>>)>;

}  // namespace lifering::async_detail
