// The blocking form of every operation; see <lifering/detail/operation.hpp>.
#pragma once

#include <functional>
#include <future>
#include <lifering/detail/operation.hpp>
#include <memory>
#include <utility>

namespace lifering::base {

/// A completion that calls `next`, for an operation that is one step of another. `next` may be
/// called under a lock, so it must neither wait nor call the application.
template <class Result>
std::shared_ptr<async_detail::completion<Result>> continue_with(std::function<void(Result)> next) {
  struct continuation final : async_detail::completion<Result> {
    explicit continuation(std::function<void(Result)> given) : function(std::move(given)) {}
    void complete(Result ended) override { function(std::move(ended)); }
    const std::function<void(Result)> function;
  };
  return std::make_shared<continuation>(std::move(next));
}

/// Begins an operation and blocks until it ends. The operation enforces its own timeout.
template <class Result>
Result wait_for_result(const async_detail::request<Result>& begin) {
  struct promised final : async_detail::completion<Result> {
    void complete(Result ended) override { promise.set_value(std::move(ended)); }
    std::promise<Result> promise;
  };
  auto done = std::make_shared<promised>();
  auto ended = done->promise.get_future();
  begin(std::move(done));
  return ended.get();
}

}  // namespace lifering::base
