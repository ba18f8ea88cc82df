// What cluster, messenger, monitor and routing share: making an operation of the engine, and its
// blocking form and its callback form.
#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <string_view>
#include <utility>

#include "base/text.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/wait.hpp"
#include "cluster/engine.hpp"

namespace lifering::cluster_detail {

using std::chrono::milliseconds;

/// An operation that has not begun yet, with its two forms.
template <class Result>
struct request {
  /// The blocking form.
  Result wait() const {
    if (on.is_protocol_thread()) {
      throw_if(problem{errc::would_deadlock,
                       "this call waits for the protocol's thread, but it was made on that thread, "
                       "as from a transport; use its form with a callback"});
    }
    return base::wait_for_result(begin);
  }

  /// The callback form.
  pending_call then(callback<Result>& done) const {
    return base::answer_later(on.callbacks(), done, begin);
  }

  const engine& on;
  async_detail::request<Result> begin;
};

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

/// The request for an operation that begins with `step` on the protocol's thread.
template <class Value = void>
request<result<Value>> make_request(engine& on, engine::first_step step) {
  is_running(on);
  using operation = public_operation<Value>;
  return {on, [&on, step = std::move(step)](typename operation::receiver done) mutable {
            on.begin(std::make_shared<operation>(std::move(done)), std::move(step));
          }};
}

/// The request for an operation whose outcome is known already.
inline request<result<>> ended_request(const engine& on, outcome ended) {
  return {on, [ended = std::move(ended).as<void>()](const auto& done) { done->complete(ended); }};
}

inline request<result<member_names>> agreed_request(
    engine& on, milliseconds timeout, swim::confirmation wanted = swim::confirmation::same_rings) {
  return make_request<member_names>(
      on, [=](engine& e, swim::command_id id) { e.agree(id, bounded(timeout), wanted); });
}

/// The request for messenger::query(), which is also a step of other operations.
request<result<query_result>> query_request(engine& on, question asked, milliseconds timeout);

/// Checks that we are a running member, and that `peer`, if given, is another present member.
inline outcome check_peer(const engine& on, std::optional<std::string_view> peer) {
  if (!is_running(on)) return {errc::stopped};
  const auto state = on.state();
  if (state.self->state == member_state::left) return {errc::stopped, "this member has left"};
  if (!peer || (*peer != on.options().name && find_member(*state.members, *peer))) return {};
  return {errc::unknown_member, "no other member is called " + base::quoted(*peer)};
}

/// The public handle of a listener. It doesn't keep the dispatcher alive.
inline listener make_listener(dispatcher& at, listener_id id) {
  return listener([weak = at.weak_from_this(), id] {
    if (const auto alive = weak.lock()) alive->remove_listener(id);
  });
}

}  // namespace lifering::cluster_detail
