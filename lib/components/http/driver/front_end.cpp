#include "http/driver/front_end.hpp"

#include <netinet/tcp.h>

#include <asio/co_spawn.hpp>
#include <lifering/detail/throw_if.hpp>

#include "net/address.hpp"
#include "net/sockets/listening.hpp"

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

std::string ip_of(endpoint address) {
  address.scope = 0;
  return net::to_asio<asio::ip::tcp>(address, false).address().to_string();
}

}  // namespace

front_end::front_end(router_context& router, const endpoint& address, std::string_view option)
    : router_(router), acceptor_(router.io), room_changed_(router.io) {
  endpoint bound;
  throw_if(
      net::open_port({address, SOCK_STREAM | SOCK_NONBLOCK, option, SOMAXCONN}, acceptor_, bound));
  host_ = bound.to_string();
  const auto set_for_all_connections = [this](int name, int value) {
    ::setsockopt(acceptor_.native_handle(), IPPROTO_TCP, name, &value, sizeof value);
  };
  set_for_all_connections(TCP_NODELAY, 1);
  set_for_all_connections(TCP_NOTSENT_LOWAT, max_unsent_bytes);
  // A stream to a lost host would keep its worker for the kernel's 15 minutes.
  const auto timeout = std::max<base::duration>(router.options.response_timeout, min_idle_time);
  set_for_all_connections(TCP_USER_TIMEOUT, static_cast<int>(timeout / 1ms));
}

awaitable<void> front_end::accept() {
  while (acceptor_.is_open()) {
    tcp_socket socket(router_.io);
    asio::ip::tcp::endpoint address;
    std::error_code error = base::accept_socket(acceptor_, socket, address);
    if (!error) {
      co_await make_room();
      if (acceptor_.is_open()) start(std::move(socket), net::from_asio(address));
    } else if (router_.stage == router_stage::closing) {
      acceptor_.close(error);  // Only now, because closing resets the connections in the backlog.
    } else if (error == std::errc::operation_would_block) {
      co_await acceptor_.async_wait(tcp_socket::wait_read,
                                    asio::redirect_error(asio::use_awaitable, error));
    } else {
      router_.warn(log_topic::connections,
                   [&] { return "Failed to accept an HTTP connection: " + error.message() + '.'; });
      co_await room_changed_.wait_until(now() + 50ms);
    }
  }
}

awaitable<void> front_end::make_room() {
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

void front_end::start(tcp_socket socket, const endpoint& address) {
  const auto added = idle_.emplace(idle_.end(), router_, std::move(socket), ip_of(address));
  ++router_.connections;
  asio::co_spawn(router_.io, serve(added), [this, added](const std::exception_ptr& thrown) {
    list_of(*added).erase(added);
    --router_.connections;
    room_changed_.notify();
    if (thrown) std::rethrow_exception(thrown);
  });
}

awaitable<void> front_end::serve(client_list::iterator from) {
  connection& link = *from->link;
  const base::duration timeout = router_.options.response_timeout;
  base::duration idle_limit = std::max<base::duration>(timeout, min_idle_time);
  for (;; idle_limit = idle_timeout) {
    while (!skip_to_request(link)) {
      const auto deadline = head_deadline(*from, idle_limit);
      if (link.has_input_ended() || now() >= deadline) co_return;
      co_await from->changed.wait_until(deadline);
    }
    const persistence next = co_await serve_request(from);
    const bool is_request_received = from->current->is_request_received();
    while (link.is_sending()) {
      if (!is_request_received) link.consume(link.input().size());  // See linger().
      if (now() >= link.last_activity() + timeout) co_return;
      co_await from->changed.wait_until(link.last_activity() + timeout);
    }
    from->current.reset();
    if (link.error()) co_return;
    set_idle(from, true);
    if (next == persistence::close) co_return co_await linger(*from, is_request_received);
  }
}

/// Discards the input after the last response. Closing with unread input would reset the
/// connection, and a client that reads only after its upload would lose that response.
awaitable<void> front_end::linger(client& from, bool is_request_received) {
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

awaitable<persistence> front_end::serve_request(client_list::iterator from) {
  connection& link = *from->link;
  const base::duration timeout = router_.options.response_timeout;
  incoming_request request(
      {router_.recipient_on(link), from->ip, host_, router_.options.max_buffered_body});
  set_idle(from, true);  // A request's first byte restarts the time.

  std::optional<http_error> error;
  while (true) {
    link.consume(request.feed(link.input()));
    error = request.error();
    if (error || request.is_routable()) break;
    if (request.take_expectation()) link.send("HTTP/1.1 100 Continue\r\n\r\n");
    const auto deadline = request.has_head()
                              ? std::max(from->idle_since, link.last_activity()) + timeout
                              : head_deadline(*from, timeout);
    if (link.has_input_ended()) error = http_error{400, "the request is incomplete"};
    if (now() >= deadline) error = http_error{408, "timed out waiting for the request"};
    if (error) break;
    link.acknowledge();
    co_await from->changed.wait_until(deadline);
  }

  set_idle(from, false);
  from->current = std::make_unique<exchange>(router_, link, from->changed, std::move(request));
  if (error) co_return from->current->reject(*error);
  co_return co_await from->current->run();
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
  std::error_code ignored;
  acceptor_.cancel(ignored);
}

void front_end::abort() {
  std::error_code ignored;
  acceptor_.close(ignored);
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
