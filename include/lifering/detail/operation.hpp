// Internal. The types with which the library and its components implement asynchronous operations.
//
// An operation is written once, as a function that checks its arguments and returns a `request`.
// The blocking form of the operation waits for that request, and the callback form connects it to
// the application's function; see <lifering/callback.hpp>.
#pragma once

#include <functional>
#include <lifering/detail/config.hpp>
#include <memory>
#include <type_traits>
#include <utility>

namespace lifering::async_detail {

/// Receives the result of one operation, and passes it to a callback or a waiting thread.
template <class Result>
class completion {
 public:
  virtual ~completion() = default;

  /// Called once, from any thread, possibly before the function that starts the operation has
  /// returned. It only passes the result on, and never calls the application, so the caller may
  /// hold a lock.
  virtual void complete(Result ended) = 0;

  /// Offers a function that cancels the operation. Call this while starting the operation, before
  /// another thread can complete it. `cancel` may be called from any thread and at any later time,
  /// and must do nothing once the operation has ended. It frees what the operation holds.
  virtual void on_cancel([[maybe_unused]] std::function<void()> cancel) {}
};

/// An operation whose arguments have been checked. Calling it, once, begins the operation.
template <class Result>
using request = std::function<void(std::shared_ptr<completion<Result>>)>;

/// Gives the library access to the private members of `callback` and `pending_call`.
struct access;

/// A running operation that a `pending_call` can cancel.
class cancelable {
 public:
  virtual ~cancelable() = default;
  virtual void cancel() = 0;
};

/// The application's function, kept until the result is available. Unlike std::function, this can
/// hold a function that is not copyable.
template <class Result>
class kept_function {
 public:
  virtual ~kept_function() = default;
  virtual void operator()(Result&& outcome) = 0;
};

// The next three functions erase the type of the function that a `callback` refers to. `Function`
// is a reference if the argument was an lvalue, which is then copied instead of moved.

template <class Function>
void* address_of(Function& function) noexcept {
  if constexpr (std::is_function_v<Function>) {
    return reinterpret_cast<void*>(&function);
  } else {
    return const_cast<std::remove_const_t<Function>*>(std::addressof(function));
  }
}

/// Calls the type-erased `function` where it is, without copying it.
template <class Function, class Result>
void call_borrowed(void* function, Result&& outcome) {
  // NOLINTNEXTLINE(bugprone-move-forwarding-reference): Result is never deduced.
  (*reinterpret_cast<std::remove_reference_t<Function>*>(function))(std::move(outcome));
}

/// Moves or copies the type-erased `function` to the heap, so that it can be called later.
template <class Function, class Result>
std::unique_ptr<kept_function<Result>> keep_borrowed(void* function) {
  struct kept final : kept_function<Result> {
    explicit kept(Function&& source) : stored(std::forward<Function>(source)) {}
    void operator()(Result&& outcome) override { stored(std::move(outcome)); }
    std::decay_t<Function> stored;
  };
  return std::make_unique<kept>(
      std::forward<Function>(*reinterpret_cast<std::remove_reference_t<Function>*>(function)));
}

}  // namespace lifering::async_detail
