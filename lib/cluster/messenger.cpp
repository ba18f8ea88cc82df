#include <lifering/cluster/messenger.hpp>

#include "cluster/request.hpp"
#include "cluster/validation.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

/// Sends a datagram to one member. Does not wait.
result<> send_datagram(engine& impl, std::string_view to, std::string payload) {
  if (auto check = check_peer(impl, to); check.error) return std::move(check).as<void>();
  const auto max_size = impl.state().max_direct_payload;
  throw_if(check_size(errc::message_too_large, "message", payload.size(), max_size));
  make_request(impl, &engine::send, std::string(to), /*reliable=*/false, std::move(payload))
      .begin(nullptr);
  return {};
}

/// Checks the argument of messenger::broadcast(), and prepares the operation that queues it.
request<result<>> broadcast_request(engine& impl, std::string payload) {
  if (auto check = check_peer(impl, std::nullopt); check.error)
    return ended_request(impl, std::move(check));
  const auto max_size = impl.state().max_broadcast_payload;
  throw_if(check_size(errc::message_too_large, "message", payload.size(), max_size));
  return make_request(impl, &engine::send, std::string(), /*reliable=*/false, std::move(payload));
}

/// Checks the arguments of messenger::send_reliably(), and prepares the operation that sends the
/// message.
request<result<>> reliable_request(engine& impl, std::string_view to, std::string payload) {
  throw_if(check_size(errc::message_too_large, "message", payload.size(), swim::max_user_payload));
  if (auto check = check_peer(impl, to); check.error) return ended_request(impl, std::move(check));
  return make_request(impl, &engine::send, std::string(to), /*reliable=*/true, std::move(payload));
}

}  // namespace

request<result<query_result>> query_request(engine& impl, question asked, milliseconds timeout) {
  if (check_running(impl)) {
    const std::size_t size = asked.topic.size() + asked.payload.size();
    throw_if(check_size(errc::message_too_large, "query", size, impl.state().max_query_payload));
  }
  return make_request<query_result>(
      impl, [asked = std::move(asked), timeout](engine& e, swim::command_id id) {
        e.forward_command(swim::query_command{id, asked, clamp_timeout(timeout)});
      });
}

}  // namespace cluster_detail

using cluster_detail::engine;
using std::chrono::milliseconds;

listener messenger::on_message(std::function<void(const message&)> function) const {
  return add_listener(engine::of(*cluster_), std::move(function));
}

listener messenger::on_query(std::string topic,
                             std::function<void(const incoming_query&)> function) const {
  auto filtered = [topic = std::move(topic), function = std::move(function)](const auto& asked) {
    if (function && asked.topic == topic) function(asked);
  };
  return cluster_detail::add_listener<incoming_query>(engine::of(*cluster_), std::move(filtered));
}

result<> messenger::send(std::string_view to, std::string payload) const {
  return cluster_detail::send_datagram(engine::of(*cluster_), to, std::move(payload));
}

result<> messenger::broadcast(std::string payload) const {
  return cluster_detail::broadcast_request(engine::of(*cluster_), std::move(payload)).wait();
}

pending_call messenger::broadcast(std::string payload, callback<result<>> done) const {
  return cluster_detail::broadcast_request(engine::of(*cluster_), std::move(payload)).then(done);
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
