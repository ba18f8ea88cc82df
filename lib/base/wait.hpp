// The blocking form of every operation; see <lifering/detail/operation.hpp>.
#pragma once

#include <chrono>
#include <future>
#include <lifering/detail/operation.hpp>
#include <memory>
#include <optional>
#include <utility>

namespace lifering::base {

/// Begins an operation and blocks until it ends. The operation enforces its own timeout.
///
/// Returns nothing if the operation is destroyed without a result, as happens when its executor
/// is, or if `gives_up` returns true. That function is asked ten times a second. It is for callers
/// whose operation depends on threads of the application, which may never run.
template <class Result>
std::optional<Result> wait_for_result(const async_detail::request<Result>& begin,
                                      const std::function<bool()>& gives_up = {}) {
  struct promised final : async_detail::completion<Result> {
    void complete(Result ended) override { promise.set_value(std::move(ended)); }
    std::promise<Result> promise;
  };
  auto done = std::make_shared<promised>();
  auto ended = done->promise.get_future();
  begin(std::move(done));
  while (gives_up && ended.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (gives_up()) return std::nullopt;
  }
  try {
    return ended.get();
  } catch (const std::future_error&) {
    return std::nullopt;
  }
}

}  // namespace lifering::base
