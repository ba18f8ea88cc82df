#include "net/sockets/listening.hpp"

#include <asio/error.hpp>
#include <asio/ip/v6_only.hpp>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "base/sockets.hpp"
#include "net/address.hpp"

namespace lifering::net {
namespace {

/// With port 0 the system chooses a free UDP port, but the same TCP port may be in use. We then try
/// again, up to this many times.
constexpr int ports_tried_max = 32;

constexpr int backlog = 128;

template <class Socket, class Protocol>
void open_bound(Socket& socket, const asio::ip::basic_endpoint<Protocol>& at,
                std::error_code& error) {
  error = base::open_socket(socket, at.protocol());
  if (error) return;
  if (at.address().is_v6()) {
    socket.set_option(asio::ip::v6_only(!at.address().is_unspecified()), error);
    if (error) return;
  }
  if constexpr (std::is_same_v<Protocol, asio::ip::tcp>) {
    // SO_REUSEADDR lets a restarted member bind while its old connections are in TIME_WAIT. We
    // don't set it for UDP, where it would let two processes share the port.
    socket.set_option(typename Socket::reuse_address(true), error);
    if (error) return;
  }
  socket.bind(at, error);
}

bool is_link_local(const endpoint& at) {
  return at.bytes[0] == 0xfe && (at.bytes[1] & 0xc0) == 0x80;
}

problem explain(const endpoint& at, std::string_view protocol, const std::error_code& why) {
  const auto error = io::to_standard(why);
  const auto address = at.to_string();
  if (error == std::errc::address_in_use) {
    return {errc::address_in_use, "the " + std::string(protocol) + " port of " + address +
                                      " is in use by another process; stop it, or choose another "
                                      "port with options.bind (--bind)"};
  }
  if (error == std::errc::address_not_available) {
    return {errc::invalid_address, "no interface of this host has the address of " + address +
                                       "; bind to one that it has, or to 0.0.0.0 or [::] for all"};
  }
  if (error == std::errc::permission_denied) {
    return {errc::invalid_address, "this process may not bind to " + address +
                                       "; take a port from 1024 upwards, or give it the privilege"};
  }
  if (error == std::errc::address_family_not_supported) {
    return {errc::invalid_address, "this host has no " + std::string(at.is_v4() ? "IPv4" : "IPv6") +
                                       ", which " + address + " needs; bind to the other kind"};
  }
  if (is_link_local(at) &&
      (error == std::errc::invalid_argument || error == std::errc::no_such_device)) {
    return {errc::invalid_address, address +
                                       " is a link-local address, which needs the number of an "
                                       "interface of this host, as in [fe80::1%2]:7946"};
  }
  return {errc::invalid_address,
          "can't listen on " + address + " (" + std::string(protocol) + "): " + error.message()};
}

}  // namespace

std::optional<problem> open_listening(const io::executor& executor, const endpoint& bind,
                                      std::optional<listening_sockets>& out) {
  if (bind.is_multicast()) {
    return problem{errc::invalid_address, bind.to_string() +
                                              " is a multicast address; bind to an address of this "
                                              "host, or to 0.0.0.0 or [::] for all"};
  }
  for (int tries = 1;; ++tries) {
    std::error_code error;
    listening_sockets opened{io::udp_socket(executor), io::tcp_acceptor(executor), bind};
    open_bound(opened.udp, to_asio<asio::ip::udp>(bind, false), error);
    if (error) return explain(bind, "UDP", error);
    opened.local.port = opened.udp.local_endpoint().port();
    open_bound(opened.tcp, to_asio<asio::ip::tcp>(opened.local, false), error);
    // If two processes bind at the same time with SO_REUSEADDR, both succeed, and the second one
    // gets the error from listen().
    if (!error) opened.tcp.listen(backlog, error);
    if (!error) {
      out.emplace(std::move(opened));
      return std::nullopt;
    }
    const bool may_try = bind.port == 0 && error == asio::error::address_in_use;
    if (!may_try || tries == ports_tried_max) return explain(opened.local, "TCP", error);
  }
}

}  // namespace lifering::net
