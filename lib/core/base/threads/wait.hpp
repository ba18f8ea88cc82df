// Turns an asynchronous operation into a blocking call; see <lifering/detail/operation.hpp>.
#pragma once

#include <functional>
#include <future>
#include <lifering/detail/operation.hpp>
#include <memory>
#include <utility>

namespace lifering::base {

/// Wraps `next` as the completion handler of an asynchronous operation, so that `next` can start a
/// further operation with the result. `next` may be called under a lock, so it must neither block
/// nor call the application.
template <class Result>
std::shared_ptr<async_detail::completion<Result>> continue_with(std::function<void(Result)> next) {
  struct continuation final : async_detail::completion<Result> {
    explicit continuation(std::function<void(Result)> given) : function(std::move(given)) {}
    void complete(Result outcome) override { function(std::move(outcome)); }
    const std::function<void(Result)> function;
  };
  return std::make_shared<continuation>(std::move(next));
}

/// Begins an operation and blocks until it ends. The operation enforces its own timeout.
template <class Result>
Result wait_for_result(const async_detail::request<Result>& begin) {
  struct promise_completion final : async_detail::completion<Result> {
    void complete(Result outcome) override { promise.set_value(std::move(outcome)); }
    std::promise<Result> promise;
  };
  auto done = std::make_shared<promise_completion>();
  auto future = done->promise.get_future();
  begin(std::move(done));
  return future.get();
}

}  // namespace lifering::base
