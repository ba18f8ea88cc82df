// Using lifering from an event loop. Every function of a member that can wait has a second form,
// which takes a callback as its last argument and returns at once. It needs no Asio, so it suits
// gRPC, libuv or a loop of your own. <lifering/asio.hpp> adapts it to completion tokens.
//
//     tenants.enter(key, [request](lifering::result<lifering::entry> entered) {
//       request->continue_with(std::move(entered));  // Quickly, or post it to your loop.
//     });
//
// The callback is called exactly once, with what the blocking form would return:
//   - If the answer is ready, as for a tenant that is held here or a hit in this member's memory,
//     the callback runs inside the call, and the call allocates no more than the blocking form.
//   - Otherwise it runs later on the member's thread "lifering-calls", which does nothing else. So
//     no listener, handler or loader can hold it up. We never call it under a lock of ours.
//   - A callback may make the next call. When 16 callbacks are nested on a thread, the next ready
//     answer goes to "lifering-calls" too, so that a chain of any length can't overflow the stack.
//   - An object that is destroyed ends its pending calls with an error, and waits for their
//     callbacks and chains, unless a callback destroys it. So end a chain at errc::stopped.
//
// What you must observe:
//   - Don't hold a lock across the call if the callback takes that lock, since it may run inside
//     the call. For the same reason, finish setting up what the callback uses before the call.
//   - Don't block in a callback. All later answers of this member would wait behind it.
//   - What the blocking form would throw, the callback form throws too, and the callback is then
//     not called. An exception from your callback passes to the caller if it runs inside the call.
//     On "lifering-calls" it is caught, logged and counted.
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/detail/operation.hpp>
#include <memory>
#include <type_traits>
#include <utility>

namespace lifering {

/// The type of the last parameter of a callback form. Pass any function or function object that
/// accepts a `Result`; it need not be copyable. It is moved or copied to the heap only if the
/// answer comes later. This class only refers to your argument, so don't make variables of it.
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
  void (*call_)(void* function, Result&& answer);
  std::unique_ptr<async_detail::kept_function<Result>> (*keep_)(void* function);
};

/// The handle of a call whose callback has yet to run. You need it only to cancel the call:
/// destroying it changes nothing. Copies refer to the same call, and may outlive everything else.
class pending_call {
 public:
  /// A handle of no call, as it is returned when the callback has run inside the call.
  pending_call() = default;

  /// Ends the call with errc::canceled, unless it has its answer already. Either way the callback
  /// is called once, and never from within this function. What the call has begun may go on: a
  /// join, a leave, a load or a change is not undone. Safe from any thread, and more than once.
  void cancel() const {
    if (const auto call = call_.lock()) call->cancel();
  }

 private:
  friend struct async_detail::access;

  std::weak_ptr<async_detail::cancelable> call_;
};

}  // namespace lifering
