// Implements the callback form of asynchronous calls, with the guarantees that
// <lifering/callback.hpp> documents. The operations themselves only have to report a result.
#pragma once

#include <lifering/callback.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

#include "base/threads/callback_thread.hpp"
#include "base/threads/mutex.hpp"

namespace lifering::async_detail {

/// Gives the library access to the private members of `callback` and `pending_call`.
struct access {
  /// Invokes the application's callback in place.
  template <class Result>
  static void call(callback<Result>& done, Result&& outcome) {
    // NOLINTNEXTLINE(bugprone-move-forwarding-reference): `done` fixes Result.
    done.call_(done.function_, std::move(outcome));
  }
  /// Moves or copies the application's callback to the heap, so that it can be invoked later.
  template <class Result>
  static auto keep(callback<Result>& done) {
    return done.keep_(done.function_);
  }
  /// Makes the handle by which the application can cancel `call`.
  static pending_call handle_of(std::weak_ptr<cancelable> call) {
    pending_call handle;
    handle.call_ = std::move(call);
    return handle;
  }
};

}  // namespace lifering::async_detail

namespace lifering::base {

using callback_thread_ptr = std::shared_ptr<callback_thread>;

/// How deeply the application's callbacks are nested on this thread. They nest when a callback
/// makes another call whose callback is invoked immediately. At the limit, the next callback is
/// posted to the callback thread instead, so that the stack can't overflow.
inline thread_local int nested_callbacks = 0;
inline constexpr int max_nested_callbacks = 16;

/// Queues a call of the application's callback with this result on the callback thread.
template <class Result>
void post_result(callback_thread& to, std::shared_ptr<async_detail::kept_function<Result>> function,
                 Result outcome) {
  // The result is held by a shared_ptr, because std::function must be copyable and the result may
  // be move-only.
  to.post([function = std::move(function), kept = std::make_shared<Result>(std::move(outcome))] {
    (*function)(std::move(*kept));
  });
}

/// Invokes the application's callback immediately with a result that is already available. The
/// caller must hold no lock. It must not use its own `this` afterwards, because the callback may
/// have destroyed that object.
template <class Result>
pending_call complete_inline(const callback_thread_ptr& thread, callback<Result>& done,
                             std::type_identity_t<Result>&& outcome) {
  if (nested_callbacks == max_nested_callbacks) [[unlikely]] {
    thread->start();
    post_result<Result>(*thread, async_detail::access::keep(done), std::move(outcome));
    return {};
  }
  struct nesting_guard {
    nesting_guard() { ++nested_callbacks; }
    ~nesting_guard() { --nested_callbacks; }
  } const depth_guard;
  async_detail::access::call(done, std::move(outcome));
  return {};
}

/// The state of one asynchronous call in progress. It ends with the operation's result or with a
/// cancellation, whichever comes first. The operation owns this object.
template <class Result>
class call_in_progress final : public async_detail::completion<Result>,
                               public async_detail::cancelable {
 public:
  call_in_progress(callback_thread_ptr thread, Result if_canceled)
      : thread_(std::move(thread)), outcome_(std::move(if_canceled)) {}

  /// An operation that is destroyed without a result counts as canceled.
  ~call_in_progress() override { end(std::nullopt); }

  void complete(Result outcome) override { end(std::move(outcome)); }

  void on_cancel(std::function<void()> cancel) override {
    const unique_lock lock(mutex_);
    cancel_ = std::move(cancel);
  }

  void cancel() override {
    if (const auto cancel_operation = end(std::nullopt)) cancel_operation();
  }

  /// Returns the result if it is already available. Otherwise keeps the callback until it comes.
  std::optional<Result> take_result_or_keep(callback<Result>& done) {
    unique_lock lock(mutex_);
    if (has_ended_) return std::move(outcome_);
    // Unlock before storing the callback. Its move or copy constructor is the application's code,
    // which must not run under our lock.
    lock.unlock();
    thread_->start();
    std::shared_ptr<async_detail::kept_function<Result>> kept = async_detail::access::keep(done);
    lock.lock();
    function_ = std::move(kept);
    if (has_ended_) post_result(*thread_, std::move(function_), std::move(outcome_));
    return std::nullopt;
  }

 private:
  /// Ends the call with this result, or as canceled if there is none. Returns the function that
  /// cancels the operation, or null if the call had ended before.
  std::function<void()> end(std::optional<Result> outcome) {
    const unique_lock lock(mutex_);
    if (std::exchange(has_ended_, true)) return nullptr;
    if (outcome) outcome_ = *std::move(outcome);
    if (function_) post_result(*thread_, std::move(function_), std::move(outcome_));
    return std::move(cancel_);
  }

  const callback_thread_ptr thread_;
  mutex mutex_;
  /// The result for the callback. Until the operation completes, this is the result for a
  /// cancellation.
  Result outcome_ LIFERING_GUARDED_BY(mutex_);
  /// The application's callback, while it waits for the result.
  std::shared_ptr<async_detail::kept_function<Result>> function_ LIFERING_GUARDED_BY(mutex_);
  /// The function that cancels the operation.
  std::function<void()> cancel_ LIFERING_GUARDED_BY(mutex_);
  bool has_ended_ LIFERING_GUARDED_BY(mutex_) = false;
};

/// The result of a call that was canceled, for any `result<Value>`.
template <class Result>
Result canceled() {
  return failure(errc::canceled, "the call was canceled");
}

/// Starts an operation by calling `begin`. If the operation completes before `begin` returns, the
/// callback is invoked immediately. Otherwise it is invoked later, on `thread`.
template <class Result>
pending_call complete_async(const callback_thread_ptr& thread, callback<Result>& done,
                            const std::type_identity_t<async_detail::request<Result>>& begin,
                            std::type_identity_t<Result> if_canceled = canceled<Result>()) {
  const auto call = std::make_shared<call_in_progress<Result>>(thread, std::move(if_canceled));
  begin(call);
  if (auto outcome = call->take_result_or_keep(done))
    return complete_inline(thread, done, *std::move(outcome));
  return async_detail::access::handle_of(call);
}

}  // namespace lifering::base
