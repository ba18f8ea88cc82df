// The ways to run an operation of the engine (asynchronous, detached, waiting) and to report its
// error.
#pragma once

#include <algorithm>
#include <chrono>
#include <future>
#include <memory>
#include <optional>
#include <system_error>
#include <utility>

#include "cluster/engine.hpp"

namespace lifering::cluster_detail {

using std::chrono::milliseconds;

/// An operation that fulfils a promise, for a thread that may wait for it.
struct promised_operation final : operation {
  void complete(outcome result) override { promise.set_value(std::move(result)); }
  void on_cancel(std::function<void()>) override {}

  std::promise<outcome> promise;
};

/// An operation that is ready to begin, unless checking its arguments found an error.
struct request {
  outcome check;
  engine::first_step step;
};

/// Limits a timeout to a year, so that adding it to a time point can't overflow.
inline milliseconds bounded(milliseconds timeout, milliseconds min = milliseconds(1)) {
  return std::clamp<milliseconds>(timeout, min, std::chrono::hours(24 * 365));
}

inline outcome outcome_of(const std::optional<problem>& found) {
  return found ? outcome{found->code, found->text} : outcome{};
}

inline outcome or_throw(outcome result) {
  if (!result.error) return result;
  if (result.reason.empty()) throw std::system_error(result.error);
  if (result.error.category() == error_category()) {
    throw_if(problem{static_cast<errc>(result.error.value()), result.reason});
  }
  throw std::system_error(result.error, result.reason);
}

inline outcome or_set(std::error_code& error, outcome result) {
  error = result.error;
  return result;
}

inline void run_async(engine& on, request what, std::unique_ptr<operation> done) {
  if (what.check.error) return done->complete(std::move(what.check));
  on.begin(std::move(done), std::move(what.step));
}

inline outcome run_detached(engine& on, request what) {
  if (what.check.error) return what.check;
  if (const auto error = on.unavailable()) return {error};
  on.begin(std::make_unique<promised_operation>(), std::move(what.step));
  return {};
}

/// The protocol enforces the timeout. We give up later, in case no thread runs the executor.
inline outcome run_and_wait(engine& on, request what, milliseconds timeout) {
  constexpr milliseconds grace{2000};
  if (what.check.error) return what.check;
  if (const auto error = on.unavailable()) return {error};
  if (!on.may_wait()) return {errc::would_deadlock};
  auto done = std::make_unique<promised_operation>();
  auto result = done->promise.get_future();
  on.begin(std::move(done), std::move(what.step));
  const auto deadline = std::chrono::steady_clock::now() + bounded(timeout) + grace;
  while (result.wait_for(milliseconds(100)) != std::future_status::ready) {
    // The destructor waits for control requests, perhaps on the executor's only thread.
    if (on.abandoned()) return {errc::canceled, "the cluster object is being destroyed"};
    if (std::chrono::steady_clock::now() >= deadline)
      return {errc::timed_out, "the executor of the cluster object has not run in time"};
  }
  try {
    return result.get();
  } catch (const std::future_error&) {
    return {errc::canceled, "the executor of the cluster object was destroyed"};
  }
}

/// For work that needs no network. Waits only with our own threads: a given executor may not be
/// running yet, or may be running this very call.
inline outcome run_locally(engine& on, request what) {
  if (!on.has_own_threads()) return run_detached(on, std::move(what));
  const auto result = run_and_wait(on, std::move(what), milliseconds::max());
  return result.error == errc::canceled ? outcome{errc::stopped} : result;
}

}  // namespace lifering::cluster_detail
