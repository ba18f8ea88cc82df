// The router's port, and the connections of its clients and peers.
#pragma once

#include <list>

#include "http/driver/exchange.hpp"

namespace lifering::http_detail {

class front_end {
 public:
  /// Opens the port, or throws. `option` is the setting from which the address comes.
  front_end(router_context& router, const endpoint& address, std::string_view option);

  /// Accepts connections until the router is closing.
  awaitable<void> accept();

  /// Makes all connections check their conditions again.
  void wake_all();

  /// Closes the port and all connections.
  void abort();

  bool is_finished() const noexcept { return !acceptor_.is_open() && router_.connections == 0; }

  /// Takes linear time in the number of requests.
  server_load measure_load() const;

 private:
  struct client {
    client(router_context& router, tcp_socket socket, std::string address)
        : changed(router.io),
          link(connection::accepted(std::move(socket), changed, router.keys)),
          ip(std::move(address)) {}

    wakeup changed;
    const connection::handle link;
    const std::string ip;
    base::time_point idle_since = now();  ///< `never` while it is in `busy_`.
    std::unique_ptr<exchange> current;
  };
  using client_list = std::list<client>;

  awaitable<void> make_room();
  void start(tcp_socket socket, const endpoint& address);
  awaitable<void> serve(client_list::iterator from);
  awaitable<persistence> serve_request(client_list::iterator from);
  awaitable<void> linger(client& from, bool is_request_received);
  base::time_point head_deadline(const client& from, base::duration timeout) const;
  void set_idle(client_list::iterator which, bool is_idle);
  client_list& list_of(const client& which) noexcept;

  router_context& router_;
  asio::ip::tcp::acceptor acceptor_;
  std::string host_;
  wakeup room_changed_;
  client_list idle_;  ///< Those that have no routable request, the longest idle first.
  client_list busy_;
};

}  // namespace lifering::http_detail
