// The router's port, and the connections of its clients and peers.
#pragma once

#include <list>

#include "base/system/port.hpp"
#include "http/driver/exchange.hpp"

namespace lifering::http_detail {

class front_end final : event_loop::watcher {
 public:
  /// Opens the port, or throws. `option` is the setting from which the address comes.
  front_end(router_context& router, const endpoint& address, std::string_view option);

  /// Accepts connections until the router is closing.
  task<> accept();

  /// Makes all connections check their conditions again.
  void wake_all();

  /// Closes the port and all connections.
  void abort();

  bool is_finished() const noexcept { return !port_.is_open() && router_.connections == 0; }

  /// Takes linear time in the number of requests.
  server_load measure_load() const;

 private:
  struct client {
    client(router_context& router, loop_socket socket, std::string address)
        : changed(router.loop),
          link(connection::accepted(std::move(socket), changed, router.keys)),
          ip(std::move(address)) {}

    wakeup changed;
    const connection::handle link;
    const std::string ip;
    base::time_point idle_since{};  ///< `never` while it is in `busy_`.
    std::optional<incoming_request> request;
    std::optional<exchange> current;
  };
  using client_list = std::list<client>;

  front_end(router_context& router, const base::bound_socket& bound);
  void on_events(std::uint32_t /*events*/) noexcept override { port_changed_.notify(); }
  base::time_point now() const noexcept { return router_.loop.now(); }
  task<> make_room();
  detached_task start(client_list::iterator from);
  task<> serve(client_list::iterator from);
  task<std::optional<http_error>> receive_rest(client& from);
  task<> linger(client& from, bool is_request_received);
  base::time_point head_deadline(const client& from, base::duration timeout) const;
  void set_idle(client_list::iterator which, bool is_idle);
  client_list& list_of(const client& which) noexcept;

  router_context& router_;
  loop_socket port_;
  std::string host_;
  wakeup port_changed_{router_.loop};
  wakeup room_changed_{router_.loop};
  client_list idle_;  ///< Those that have no routable request, the longest idle first.
  client_list busy_;
};

}  // namespace lifering::http_detail
