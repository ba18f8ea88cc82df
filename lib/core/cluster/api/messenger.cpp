#include <lifering/cluster/messenger.hpp>

#include "cluster/api/request.hpp"
#include "cluster/validation.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

outcome check_payload(const char* what, std::size_t size, std::size_t max_size) {
  const auto found = check_size(errc::message_too_large, what, size, max_size);
  return found ? outcome{found->code, found->text} : outcome{};
}

/// Sends to the member `to`, or to all members if that is empty. Runs on the protocol's strand.
void send_message(cluster_driver& driver, swim::command_id id, std::string to, bool reliable,
                  std::string payload) {
  // The result is reported with complete(), not finish(). finish() would force an immediate rebuild
  // of the ring for any pending changes, which is needless because a message changes no ring.
  const auto then = [&driver, id](const swim::completed& done) {
    // The protocol assumes that a peer which closes the stream without a response is busy. But
    // that peer may have queued the message, which `busy` rules out.
    if (done.error != errc::busy || !done.detail.empty())
      return driver.complete(id, outcome::of(done));
    driver.complete(
        id, {errc::unreachable, "the member closed the connection without confirming the message"});
  };
  driver.run_command(swim::send_command{id, std::move(to), reliable, std::move(payload)}, then);
}

/// Sends a datagram to one member. Does not wait.
result<> send_datagram(cluster_driver& driver, std::string_view to, std::string payload) {
  if (auto check = check_peer(driver, to); check.error) return check.status();
  const auto max_size = driver.state().max_direct_payload;
  if (auto check = check_payload("message", payload.size(), max_size); check.error)
    return check.status();
  make_request(driver, send_message, std::string(to), /*reliable=*/false, std::move(payload))
      .begin(nullptr);
  return {};
}

/// Checks the argument of messenger::broadcast(), and prepares the operation that queues it.
request<result<>> broadcast_request(cluster_driver& driver, std::string payload) {
  if (auto check = check_peer(driver, std::nullopt); check.error)
    return completed_request(driver, std::move(check));
  const auto max_size = driver.state().max_broadcast_payload;
  if (auto check = check_payload("message", payload.size(), max_size); check.error)
    return completed_request(driver, std::move(check));
  return make_request(driver, send_message, std::string(), /*reliable=*/false, std::move(payload));
}

/// Checks the arguments of messenger::send_reliably(), and prepares the operation that sends the
/// message.
request<result<>> reliable_request(cluster_driver& driver, std::string_view to,
                                   std::string payload) {
  if (auto check = check_payload("message", payload.size(), swim::max_user_payload); check.error)
    return completed_request(driver, std::move(check));
  if (auto check = check_peer(driver, to); check.error)
    return completed_request(driver, std::move(check));
  return make_request(driver, send_message, std::string(to), /*reliable=*/true, std::move(payload));
}

}  // namespace

request<result<query_result>> query_request(cluster_driver& driver, question req,
                                            milliseconds timeout) {
  if (ensure_running(driver)) {
    const std::size_t size = req.topic.size() + req.payload.size();
    if (auto check = check_payload("query", size, driver.state().max_query_payload); check.error)
      return completed_request<query_result>(driver, std::move(check));
  }
  return make_request<query_result>(
      driver, [req = std::move(req), timeout](cluster_driver& self, swim::command_id id) {
        self.forward_command(swim::query_command{id, req, protocol_timeout(timeout)});
      });
}

}  // namespace cluster_detail

using cluster_detail::cluster_driver;
using std::chrono::milliseconds;

listener messenger::on_message(std::function<void(const message&)> function) const {
  return add_listener(cluster_driver::of(*cluster_).dispatcher(), std::move(function));
}

listener messenger::on_query(std::string topic,
                             std::function<void(const incoming_query&)> function) const {
  auto filtered = [topic = std::move(topic), function = std::move(function)](const auto& incoming) {
    if (function && incoming.topic == topic) function(incoming);
  };
  return cluster_detail::add_listener<incoming_query>(cluster_driver::of(*cluster_).dispatcher(),
                                                      std::move(filtered));
}

result<> messenger::send(std::string_view to, std::string payload) const {
  return cluster_detail::send_datagram(cluster_driver::of(*cluster_), to, std::move(payload));
}

result<> messenger::broadcast(std::string payload) const {
  return cluster_detail::broadcast_request(cluster_driver::of(*cluster_), std::move(payload))
      .wait();
}

pending_call messenger::broadcast(std::string payload, callback<result<>> done) const {
  return cluster_detail::broadcast_request(cluster_driver::of(*cluster_), std::move(payload))
      .then(done);
}

result<> messenger::send_reliably(std::string_view to, std::string payload) const {
  return cluster_detail::reliable_request(cluster_driver::of(*cluster_), to, std::move(payload))
      .wait();
}

pending_call messenger::send_reliably(std::string_view to, std::string payload,
                                      callback<result<>> done) const {
  return cluster_detail::reliable_request(cluster_driver::of(*cluster_), to, std::move(payload))
      .then(done);
}

result<query_result> messenger::query(question req, milliseconds timeout) const {
  return query_request(cluster_driver::of(*cluster_), std::move(req), timeout).wait();
}

pending_call messenger::query(question req, callback<result<query_result>> done) const {
  return query_request(cluster_driver::of(*cluster_), std::move(req), default_timeout).then(done);
}

pending_call messenger::query(question req, milliseconds timeout,
                              callback<result<query_result>> done) const {
  return query_request(cluster_driver::of(*cluster_), std::move(req), timeout).then(done);
}

}  // namespace lifering
