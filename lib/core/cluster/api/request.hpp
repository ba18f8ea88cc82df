// Helpers with which cluster, messenger, monitor and routing offer each operation of the driver in
// two forms: one that blocks, and one that takes a callback.
#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <lifering/detail/throw_if.hpp>
#include <lifering/detail/timeout.hpp>
#include <memory>
#include <string_view>
#include <utility>

#include "base/text.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/wait.hpp"
#include "cluster/driver.hpp"

namespace lifering::cluster_detail {

using std::chrono::milliseconds;

/// An operation that has not begun yet. Begin it with either wait() or then().
template <class Result>
struct request {
  /// Begins the operation, and blocks until it has ended.
  Result wait() const {
    if (driver.is_protocol_thread()) {
      throw_if(problem{errc::would_deadlock,
                       "a blocking call on the protocol thread (for example, from a custom "
                       "transport) would deadlock; use the overload that takes a callback"});
    }
    return base::wait_for_result(begin);
  }

  /// Begins the operation, and calls `done` with its result later.
  pending_call then(callback<Result>& done) const {
    return base::complete_async(driver.callbacks(), done, begin);
  }

  /// The driver that carries out the operation.
  const cluster_driver& driver;
  /// The function that begins the operation, given its completion handler.
  async_detail::request<Result> begin;
};

/// Converts the driver's outcome of an operation into the public result type, and passes it to the
/// caller. The receiver is null if the caller doesn't wait for a result.
template <class Value>
class public_operation final : public cluster_driver::operation {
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

/// The protocol needs a positive timeout.
inline milliseconds protocol_timeout(milliseconds timeout) {
  return std::max(detail::bounded(timeout), milliseconds(1));
}

/// Opens the gossip port if nothing has yet, and returns whether the driver is running. A stopped
/// driver is no reason to throw, because a member can stop through no fault of the caller.
inline bool ensure_running(cluster_driver& driver) {
  driver.open_port();
  return driver.is_running();
}

/// Prepares an operation without beginning it. Once begun, it calls `step(driver, id,
/// arguments...)` on the protocol's thread. `step` may be a member function of the driver.
template <class Value = void>
request<result<Value>> make_request(cluster_driver& driver, auto step, auto... arguments) {
  driver.open_port();
  cluster_driver::first_step bound = [step, ... values = std::move(arguments)](
                                         cluster_driver& self, swim::command_id id) mutable {
    std::invoke(step, self, id, std::move(values)...);
  };
  return {driver, [&driver, bound = std::move(bound)](auto done) mutable {
            driver.begin(std::make_shared<public_operation<Value>>(done), std::move(bound));
          }};
}

/// A request that completes immediately with the given outcome, such as an error found beforehand.
template <class Value = void>
request<result<Value>> completed_request(const cluster_driver& driver, outcome ended) {
  return {driver, [ended = std::move(ended).as<Value>()](const auto& done) {
            if (done) done->complete(ended);
          }};
}

/// Prepares a graceful leave, for cluster::leave() and cluster::run().
template <class Value = void>
request<result<Value>> leave_request(cluster_driver& driver, milliseconds timeout) {
  if (driver.leave_if_unopened()) return completed_request<Value>(driver, {});
  return make_request<Value>(driver, &cluster_driver::leave, protocol_timeout(timeout));
}

/// Prepares an operation that waits for a confirmation from all peers. `wanted` selects what they
/// confirm: that they have the same rings as we do (for cluster::await_agreement()), or that they
/// know this member's latest change (for operator_commands::confirmed()).
template <class Value = void>
auto agreement_request(cluster_driver& driver, milliseconds timeout,
                       swim::confirmation wanted = swim::confirmation::same_rings) {
  return make_request<Value>(driver, &cluster_driver::agree, protocol_timeout(timeout), wanted);
}

/// Makes a request that sends a question to peers and collects their responses. It implements
/// messenger::query(), and is also used to change pins.
request<result<query_result>> query_request(cluster_driver& driver, question req,
                                            milliseconds timeout);

/// The two forms of cluster::update(). Both throw if the change is invalid.
request<result<>> update_request(cluster_driver& driver, member_update change);
void update_and_wait(cluster_driver& driver, member_update change);

/// Checks that this member is running, and that `peer`, if given, is another present member.
inline outcome check_peer(cluster_driver& driver, std::optional<std::string_view> peer) {
  if (!ensure_running(driver)) return {errc::stopped};
  const auto state = driver.state();
  if (state.self->state == member_state::left) return {errc::stopped, "this member has left"};
  if (!peer || (*peer != driver.options().name && find_member(*state.members, *peer))) return {};
  return {errc::unknown_member, "no active peer is named " + base::quoted(*peer)};
}

/// Registers a listener, and returns its public handle. The handle doesn't keep the dispatcher
/// alive.
template <class Value>
listener add_listener(dispatcher& events, std::function<void(const Value&)> function) {
  const listener_id id = events.add_listener(std::move(function));
  return listener([weak = events.weak_from_this(), id] {
    if (const auto alive = weak.lock()) alive->remove_listener(id);
  });
}

}  // namespace lifering::cluster_detail
