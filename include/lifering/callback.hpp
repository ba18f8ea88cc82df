// For event loops, functions that can wait have a second form, which takes a callback and returns
// immediately. <lifering/asio.hpp> adapts it to completion tokens.
//
//     keys.enter(key, [request](lifering::result<lifering::entry> entered) {
//       request->continue_with(std::move(entered));  // Quickly, or post it to your loop.
//     });
//
// The callback is called exactly once, with what the blocking form would return:
//   - If the result is already available, for example on a local cache hit, the callback runs
//     inside the call. Don't hold a lock that the callback acquires.
//   - Otherwise it runs on the member's thread "lifering-calls", under no lock. Don't block there,
//     since all later callbacks would wait.
//   - A callback may make the next call. Such a chain can't overflow the stack.
//   - Destroying an object fails its pending calls with errc::stopped or errc::canceled, so make
//     no further call then. The destructor waits for their callbacks, unless it is itself called
//     from a callback.
//
// The callback form throws the same exceptions as the blocking form, and then does not call the
// callback. An exception from a callback reaches the caller if it runs inside the call, and is
// otherwise logged.
//
// state_map::lock() has its own rules for callbacks; see <lifering/state_map.hpp>.
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/detail/operation.hpp>
#include <memory>
#include <type_traits>
#include <utility>

namespace lifering {

/// The parameter type for callbacks. Pass any callable that accepts a `Result`, even a move-only
/// one. This class only refers to your argument, so don't store it.
template <class Result>
class callback {
 public:
  /// Refers to `function` until the end of the call.
  template <class Function>
  requires std::is_invocable_v<Function&, Result> callback(Function&& function)
  noexcept
      : function_(async_detail::address_of(function)),
        call_(&async_detail::call_borrowed<Function, Result>),
        keep_(&async_detail::keep_borrowed<Function, Result>) {}

  callback(const callback&) = delete;
  callback& operator=(const callback&) = delete;

 private:
  friend struct async_detail::access;

  void* function_;
  void (*call_)(void* function, Result&& outcome);
  std::unique_ptr<async_detail::kept_function<Result>> (*keep_)(void* function);
};

/// The handle by which a call with a callback can be canceled. Destroying it changes nothing. It
/// may be copied, and may outlive the call.
class pending_call {
 public:
  /// An empty handle, as returned when the callback has already run.
  pending_call() = default;

  /// Ends the call with errc::canceled, unless it has already completed. The callback still runs
  /// once, never inside this function. Work that has begun is not undone. Thread-safe and
  /// idempotent.
  void cancel() const {
    if (const auto call = call_.lock()) call->cancel();
  }

 private:
  friend struct async_detail::access;

  std::weak_ptr<async_detail::cancelable> call_;
};

}  // namespace lifering
