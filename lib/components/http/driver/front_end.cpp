#include "http/driver/front_end.hpp"

#include <netinet/tcp.h>

#include "base/address_text.hpp"
#include "base/system/sockets.hpp"

namespace lifering::http_detail {
namespace {

/// A load balancer must close first, or its next request can meet our close. Google's keeps an idle
/// connection for 600 s.
constexpr auto idle_timeout = 620s;

/// How long linger() waits for input from a client that has no reason to send more.
constexpr auto linger_time = 2s;

/// Returns whether a request has begun. Some clients send an empty line after a body.
bool skip_to_request(connection& link) {
  link.consume(std::min(link.input().find_first_not_of("\r\n"), link.input().size()));
  return !link.input().empty();
}

std::string ip_of(const sockaddr* peer) {
  endpoint address = *base::socket_address::to_endpoint(peer);
  address.scope = 0;
  return base::host_part(address.to_string());
}

}  // namespace

front_end::front_end(router_context& router, const endpoint& address, std::string_view option)
    : front_end(
          router,
          base::open_port({address, SOCK_STREAM | SOCK_NONBLOCK, option, SOMAXCONN}).or_throw()) {}

front_end::front_end(router_context& router, const base::bound_socket& bound)
    : router_(router), port_(router.loop, bound.descriptor), host_(bound.address.to_string()) {
  if (!port_.watch(*this, /*writes=*/false))
    throw std::system_error(errno, std::system_category(), "failed to start the HTTP router");
  const auto set_for_all_connections = [this](int name, int value) {
    ::setsockopt(port_.get(), IPPROTO_TCP, name, &value, sizeof value);
  };
  set_for_all_connections(TCP_NODELAY, 1);
  set_for_all_connections(TCP_NOTSENT_LOWAT, max_unsent_bytes);
  // A stream to a lost host would keep its worker for the kernel's 15 minutes.
  const auto timeout = std::max<base::duration>(router.options.response_timeout, min_idle_time);
  set_for_all_connections(TCP_USER_TIMEOUT, static_cast<int>(timeout / 1ms));
}

task<> front_end::accept() {
  while (port_.is_open()) {
    sockaddr_storage peer{};
    socklen_t size = sizeof peer;
    auto* const address = reinterpret_cast<sockaddr*>(&peer);
    loop_socket socket(router_.loop,
                       base::accept_socket(port_.get(), address, &size, SOCK_NONBLOCK));
    const std::error_code error(errno, std::system_category());
    if (socket.is_open()) {
      client_list accepted;
      accepted.emplace_back(router_, std::move(socket), ip_of(address));
      co_await make_room();
      if (!port_.is_open()) break;
      accepted.front().idle_since = now();
      idle_.splice(idle_.end(), accepted);
      start(std::prev(idle_.end()));
    } else if (router_.stage == router_stage::closing) {
      port_.close();  // Only now, because closing resets the connections in the backlog.
    } else if (error == std::errc::operation_would_block) {
      co_await port_changed_.wait_until(base::never);
    } else {
      router_.warn(log_topic::connections,
                   [&] { return "Failed to accept an HTTP connection: " + error.message() + '.'; });
      co_await room_changed_.wait_until(now() + 50ms);
    }
  }
}

task<> front_end::make_room() {
  while (router_.connections >= router_.admission.max_connections()) {
    router_.warn(log_topic::connections, [&] {
      return "New HTTP connections wait or replace idle ones, because the router has reached " +
             router_.describe_connection_limit();
    });
    if (!idle_.empty() && now() >= idle_.front().idle_since + min_idle_time)
      idle_.front().link->abort();
    co_await room_changed_.wait_until(now() + 50ms);
  }
}

detached_task front_end::start(client_list::iterator from) {
  ++router_.connections;
  try {
    co_await serve(from);
  } catch (...) {
    router_.loop.report(std::current_exception());
  }
  list_of(*from).erase(from);
  --router_.connections;
  room_changed_.notify();
}

task<> front_end::serve(client_list::iterator from) {
  connection& link = *from->link;
  const base::duration timeout = router_.options.response_timeout;
  base::duration idle_limit = std::max<base::duration>(timeout, min_idle_time);
  for (;; idle_limit = idle_timeout) {
    while (!skip_to_request(link)) {
      const auto deadline = head_deadline(*from, idle_limit);
      if (link.has_input_ended() || now() >= deadline) co_return;
      co_await from->changed.wait_until(deadline);
    }
    incoming_request& request = from->request.emplace(request_context{
        router_.recipient_on(link), from->ip, host_, router_.options.max_buffered_body});
    link.consume(request.feed(link.input()));
    std::optional<http_error> error = request.error();
    if (!error && !request.is_routable()) [[unlikely]] {
      set_idle(from, true);  // A request's first byte restarts the time.
      error = co_await receive_rest(*from);
    }

    set_idle(from, false);
    exchange& current = from->current.emplace(router_, link, from->changed, request);
    const persistence next = error ? current.reject(*error) : co_await current.run();
    const bool is_request_received = request.is_received();
    while (link.is_sending()) [[unlikely]] {
      if (!is_request_received) link.consume(link.input().size());  // See linger().
      if (now() >= link.last_activity() + timeout) co_return;
      co_await from->changed.wait_until(link.last_activity() + timeout);
    }
    from->current.reset();
    from->request.reset();
    if (link.error()) co_return;
    set_idle(from, true);
    if (next == persistence::close) co_return co_await linger(*from, is_request_received);
  }
}

/// Discards the input after the last response. Closing with unread input would reset the
/// connection, and a client that reads only after its upload would lose that response.
task<> front_end::linger(client& from, bool is_request_received) {
  connection& link = *from.link;
  link.set_reset_on_close(false);
  link.end_output();
  const base::time_point began = now();
  const auto end = began + std::max<base::duration>(router_.options.response_timeout, linger_time);
  while (!link.has_input_ended()) {
    link.consume(link.input().size());
    const bool awaits_upload = !is_request_received && router_.stage != router_stage::closing;
    const auto quiet_end = std::max(began, link.last_activity()) + linger_time;
    const auto deadline = awaits_upload ? end : std::min(end, quiet_end);
    if (now() >= deadline) co_return;
    co_await from.changed.wait_until(deadline);
  }
}

/// Returns when the request is routable, or has failed.
task<std::optional<http_error>> front_end::receive_rest(client& from) {
  connection& link = *from.link;
  incoming_request& request = *from.request;
  const base::duration timeout = router_.options.response_timeout;
  while (!request.error() && !request.is_routable()) {
    if (request.take_expectation()) link.send("HTTP/1.1 100 Continue\r\n\r\n");
    const auto deadline = request.has_head()
                              ? std::max(from.idle_since, link.last_activity()) + timeout
                              : head_deadline(from, timeout);
    if (now() >= deadline) co_return http_error{408, "timed out waiting for the request"};
    if (link.has_input_ended()) co_return http_error{400, "the request is incomplete"};
    link.acknowledge();
    co_await from.changed.wait_until(deadline);
    link.consume(request.feed(link.input()));
  }
  co_return request.error();
}

/// A closing router waits only briefly for the next request.
base::time_point front_end::head_deadline(const client& from, base::duration timeout) const {
  return from.idle_since + (router_.stage == router_stage::closing ? min_idle_time : timeout);
}

void front_end::set_idle(client_list::iterator which, bool is_idle) {
  client_list& target = is_idle ? idle_ : busy_;
  target.splice(target.end(), list_of(*which), which);
  which->idle_since = is_idle ? now() : base::never;
}

front_end::client_list& front_end::list_of(const client& which) noexcept {
  return which.idle_since == base::never ? busy_ : idle_;
}

void front_end::wake_all() {
  for (client& each : busy_)
    each.changed.notify();
  if (router_.stage != router_stage::closing) return;
  for (client& each : idle_)
    each.changed.notify();
  port_changed_.notify();
}

void front_end::abort() {
  port_.close();
  for (client_list* const list : {&idle_, &busy_})
    for (client& each : *list)
      each.link->abort();
}

server_load front_end::measure_load() const {
  server_load load;
  for (const client& each : busy_) {
    if (!each.current || !each.current->is_running()) continue;
    ++load.running;
    if (each.current->is_transferring()) ++load.transferring;
  }
  return load;
}

}  // namespace lifering::http_detail
