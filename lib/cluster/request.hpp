// What cluster, messenger and monitor share: making an operation of the engine, and waiting for it.
#pragma once

#include <algorithm>
#include <chrono>
#include <memory>
#include <string_view>
#include <system_error>
#include <utility>

#include "base/text.hpp"
#include "base/wait.hpp"
#include "cluster/engine.hpp"

namespace lifering::cluster_detail {

using std::chrono::milliseconds;

using async_detail::request;

/// Turns the outcome of an operation into its public result, and passes that on if anybody waits.
template <class Value>
class public_operation final : public engine::operation {
 public:
  using receiver = std::shared_ptr<async_detail::completion<result<Value>>>;
  explicit public_operation(receiver done) : done_(std::move(done)) {}

  void complete(outcome ended) override {
    if (done_) done_->complete(std::move(ended).as<Value>());
  }
  void on_cancel(std::function<void()> cancel) override {
    if (done_) done_->on_cancel(std::move(cancel));
  }

 private:
  const receiver done_;
};

/// Limits a timeout to a year, so that adding it to a time point can't overflow.
inline milliseconds bounded(milliseconds timeout, milliseconds min = milliseconds(1)) {
  return std::clamp<milliseconds>(timeout, min, std::chrono::hours(24 * 365));
}

/// Returns whether the engine is running, and false if it has stopped. Throws before start(),
/// because only the caller can be at fault for that, while a peer can make an engine stop.
inline bool is_running(const engine& on) {
  const auto error = on.unavailable();
  if (error == errc::not_started) result<>{error}.or_throw();
  return !error;
}

inline void require_may_wait(const engine& on) {
  if (on.may_wait()) return;
  throw_if(problem{errc::would_deadlock,
                   "this call waits, but it was made on a thread that runs the cluster's executor; "
                   "use <lifering/asio.hpp>, or call it from another thread"});
}

/// The request for an operation that begins with `step` on the engine's strand.
template <class Value = void>
request<result<Value>> make_request(engine& on, engine::first_step step) {
  is_running(on);
  return [&on, step = std::move(step)](typename public_operation<Value>::receiver done) mutable {
    on.begin(std::make_shared<public_operation<Value>>(std::move(done)), std::move(step));
  };
}

/// Checks that we are a running member, and that `peer`, if given, is another present member.
inline outcome check_peer(const engine& on, std::optional<std::string_view> peer) {
  if (!is_running(on)) return {errc::stopped};
  const auto state = on.state();
  if (state.self->state == member_state::left) return {errc::stopped, "this member has left"};
  if (!peer || (*peer != on.options().name && find_member(*state.members, *peer))) return {};
  return {errc::unknown_member, "no other member is called " + base::quoted(*peer)};
}

/// Begins an operation and waits for its outcome. The protocol enforces the timeout. This function
/// gives up a little later by itself, in case no thread is running the application's executor.
template <class Value>
result<Value> run_and_wait(engine& on, const request<result<Value>>& begin, milliseconds timeout) {
  constexpr milliseconds grace{2000};
  if (!is_running(on)) return outcome{errc::stopped}.as<Value>();
  require_may_wait(on);
  const auto deadline = steady_now() + bounded(timeout) + grace;
  outcome otherwise{errc::canceled, "the executor of the cluster object was destroyed"};
  auto ended = base::wait_for_result(begin, [&] {
    // The cluster's destructor waits for HTTP requests, which may be waiting here. If it runs on
    // the executor's only thread, the operation would never complete.
    if (on.abandoned()) {
      otherwise = {errc::canceled, "the cluster object is being destroyed"};
      return true;
    }
    if (steady_now() < deadline) return false;
    otherwise = {errc::timed_out, "the executor of the cluster object has not run in time"};
    return true;
  });
  return ended ? std::move(*ended) : std::move(otherwise).as<Value>();
}

/// Runs an operation that needs no network. It waits only if the engine has threads of its own,
/// because the application's executor may not be running yet, or may be running this very call.
inline result<> run_locally(engine& on, engine::first_step step) {
  const auto begin = make_request(on, std::move(step));
  if (on.has_own_threads()) return run_and_wait(on, begin, milliseconds::max());
  begin(nullptr);
  return {};
}

/// The public handle of a listener. It doesn't keep the dispatcher alive.
inline listener make_listener(dispatcher& at, listener_id id) {
  return listener([weak = at.weak_from_this(), id] {
    if (const auto alive = weak.lock()) alive->remove_listener(id);
  });
}

}  // namespace lifering::cluster_detail
