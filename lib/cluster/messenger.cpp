#include <lifering/cluster/messenger.hpp>

#include "cluster/request.hpp"
#include "cluster/validation.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

void require_fits(std::string_view what, std::size_t size, std::size_t max) {
  if (size > max) throw_if(too_long(errc::message_too_large, what, size, max));
}

/// The engine takes an empty `to` for a broadcast.
engine::first_step send_step(std::string to, bool reliable, std::string payload) {
  return [to = std::move(to), reliable, payload = std::move(payload)](engine& e,
                                                                      swim::command_id id) mutable {
    e.send(id, std::move(to), reliable, std::move(payload));
  };
}

/// Sends a datagram to one member or, without `to`, a broadcast. Does not wait.
result<> send_detached(engine& on, std::optional<std::string_view> to, std::string payload) {
  if (auto check = check_peer(on, to); check.error) return std::move(check).as<void>();
  const auto state = on.state();
  require_fits("message", payload.size(),
               to ? state.direct_payload_max : state.broadcast_payload_max);
  make_request(on, send_step(std::string(to.value_or("")), false, std::move(payload)))
      .begin(nullptr);
  return {};
}

request<result<>> reliable_request(engine& on, std::string_view to, std::string payload) {
  require_fits("message", payload.size(), swim::user_payload_max);
  if (auto check = check_peer(on, to); check.error) return ended_request(on, std::move(check));
  return make_request(on, send_step(std::string(to), true, std::move(payload)));
}

}  // namespace

request<result<query_result>> query_request(engine& on, question asked, milliseconds timeout) {
  if (is_running(on)) {
    require_fits("question", asked.topic.size() + asked.payload.size(),
                 on.state().query_payload_max);
  }
  return make_request<query_result>(
      on, [asked = std::move(asked), timeout](engine& e, swim::command_id id) {
        e.pass_on(swim::query_command{id, asked, bounded(timeout)});
      });
}

}  // namespace cluster_detail

using cluster_detail::engine;
using std::chrono::milliseconds;

listener messenger::on_message(std::function<void(const message&)> function) const {
  auto& listeners = engine::of(*cluster_).dispatcher();
  return make_listener(listeners, listeners.on_message(std::move(function)));
}

listener messenger::on_query(std::string topic,
                             std::function<void(const incoming_query&)> function) const {
  auto& listeners = engine::of(*cluster_).dispatcher();
  auto filtered = [topic = std::move(topic), function = std::move(function)](const auto& asked) {
    if (function && asked.topic == topic) function(asked);
  };
  return make_listener(listeners, listeners.on_query(std::move(filtered)));
}

result<> messenger::send(std::string_view to, std::string payload) const {
  return cluster_detail::send_detached(engine::of(*cluster_), to, std::move(payload));
}

result<> messenger::broadcast(std::string payload) const {
  return cluster_detail::send_detached(engine::of(*cluster_), std::nullopt, std::move(payload));
}

result<> messenger::send_reliably(std::string_view to, std::string payload) const {
  return cluster_detail::reliable_request(engine::of(*cluster_), to, std::move(payload)).wait();
}

pending_call messenger::send_reliably(std::string_view to, std::string payload,
                                      callback<result<>> done) const {
  return cluster_detail::reliable_request(engine::of(*cluster_), to, std::move(payload)).then(done);
}

result<query_result> messenger::query(question asked, milliseconds timeout) const {
  return query_request(engine::of(*cluster_), std::move(asked), timeout).wait();
}

pending_call messenger::query(question asked, callback<result<query_result>> done) const {
  return query_request(engine::of(*cluster_), std::move(asked), default_timeout).then(done);
}

pending_call messenger::query(question asked, milliseconds timeout,
                              callback<result<query_result>> done) const {
  return query_request(engine::of(*cluster_), std::move(asked), timeout).then(done);
}

}  // namespace lifering
