#include "net/sockets/tcp_connection.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <array>
#include <asio/buffer.hpp>
#include <asio/write.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/system/sockets.hpp"
#include "net/address.hpp"
#include "swim/values/record.hpp"

namespace lifering::net {
namespace {

constexpr int on = 1;

/// Opens a socket that can connect to `to`, and binds it to the source address `from`.
std::error_code open_client_socket(io::tcp_socket& socket, endpoint from,
                                   const asio::ip::tcp::endpoint& to) {
  std::error_code error = base::open_socket(socket, to.protocol());
  // The system may pick the port of a restarting member on this host as our source port. Without
  // this option, that member could not listen until a minute after our connection has ended.
  if (!error) socket.set_option(io::tcp_socket::reuse_address(true), error);
  if (error || from.is_unspecified()) return error;
  if (from.is_v4() != to.address().is_v4()) return asio::error::address_family_not_supported;
  // With this option, the source port is chosen at connect() rather than at bind(). The port then
  // has to be unique only per destination, so we don't run out of ports.
  ::setsockopt(socket.native_handle(), IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
  // Connect from the address that we listen on, since allow lists and firewalls expect that one.
  from.port = 0;
  socket.bind(to_asio<asio::ip::tcp>(from, false), error);
  return error;
}

/// Turns Nagle's algorithm off. A stream carries few frames and the peer waits for each, so
/// delaying them gains nothing.
void send_without_delay(io::tcp_socket& socket) {
  std::error_code ignored;
  socket.set_option(asio::ip::tcp::no_delay(true), ignored);
}

}  // namespace

/// The parallel attempts to connect to one address. The first one uses `socket_`.
struct tcp_connection::connect_attempts {
  const endpoint from;
  const asio::ip::tcp::endpoint to;
  io::timer timer;  ///< Expires when the next attempt is due.
  std::array<std::optional<io::tcp_socket>, max_attempts - 1> extra_sockets{};
  std::size_t extra_started = 0;  ///< How many entries of `extra_sockets` have been used.
};

std::unique_ptr<connection> tcp_connection::open(const io::executor& executor, const endpoint& from,
                                                 const endpoint& to, pending_operations& pending,
                                                 std::error_code& error) {
  const auto target = to_asio<asio::ip::tcp>(to, false);
  io::tcp_socket socket(executor);
  error = open_client_socket(socket, from, target);
  if (error) return nullptr;
  auto made = std::make_unique<tcp_connection>(std::move(socket), pending);
  made->attempts_.reset(new connect_attempts{from, target, io::timer(executor)});
  return made;
}

tcp_connection::tcp_connection(io::tcp_socket socket, pending_operations& pending)
    : socket_(std::move(socket)), pending_(pending) {
  send_without_delay(socket_);
}

tcp_connection::~tcp_connection() = default;

void tcp_connection::connect(std::shared_ptr<connection_user> user) {
  start_attempt(socket_, user);
  schedule_attempt(user);
}

void tcp_connection::connect_once(std::shared_ptr<connection_user> user) {
  start_attempt(socket_, user);
}

void tcp_connection::start_attempt(io::tcp_socket& socket,
                                   const std::shared_ptr<connection_user>& user) {
  socket.async_connect(attempts_->to,
                       [this, &socket, user, guard = pending_.begin()](std::error_code error) {
                         // `user` owns this connection, so `this` is valid.
                         if (attempts_) attempt_completed(socket, error, *user);
                       });
}

void tcp_connection::attempt_completed(io::tcp_socket& socket, std::error_code error,
                                       connection_user& user) {
  const bool is_first = &socket == &socket_;
  // Ignore the failure of an extra attempt, unless the peer's port is closed. The cause may be
  // local, such as a lack of ports, and the other attempts can still succeed.
  if (error && !is_first && error != asio::error::connection_refused) return;
  if (!is_first) {
    socket_ = std::move(socket);
    send_without_delay(socket_);
  }
  attempts_.reset();  // This closes the sockets of the other attempts.
  // Treat a socket that is connected to itself as a closed port. This happens when we connect to a
  // closed port on our own host, and the system picks that same port as the source port.
  std::error_code ignored;
  if (!error && socket_.local_endpoint(ignored) == socket_.remote_endpoint(ignored))
    error = asio::error::connection_refused;
  user.connected(error);
}

void tcp_connection::schedule_attempt(const std::shared_ptr<connection_user>& user) {
  attempts_->timer.expires_after(attempt_delay);
  pending_.wait(attempts_->timer, [this, user] {
    if (!attempts_) return;
    // If this timer has fired late, wait one more interval before starting another attempt. Our
    // thread was stalled, so an earlier attempt may have succeeded without our noticing yet.
    const bool is_late =
        io::timer::clock_type::now() - attempts_->timer.expiry() > attempt_delay / 5;
    if (is_late) return schedule_attempt(user);
    io::tcp_socket socket(socket_.get_executor());
    const auto error = open_client_socket(socket, attempts_->from, attempts_->to);
    auto& slot = attempts_->extra_sockets[attempts_->extra_started++];
    if (!error) start_attempt(slot.emplace(std::move(socket)), user);
    if (attempts_->extra_started < attempts_->extra_sockets.size()) schedule_attempt(user);
  });
}

void tcp_connection::read_some(std::span<std::uint8_t> into,
                               std::shared_ptr<connection_user> user) {
  socket_.async_read_some(
      asio::buffer(into.data(), into.size()),
      [user = std::move(user), guard = pending_.begin()](std::error_code error, std::size_t size) {
        user->read_completed(error, size);
      });
}

void tcp_connection::write(std::span<const std::uint8_t> bytes,
                           std::shared_ptr<connection_user> user) {
  // This completion condition lets Asio write everything in one call. By default, it writes only 64
  // KiB in each iteration of the event loop.
  const auto write_all = [](std::error_code error, std::size_t) { return error ? 0 : SIZE_MAX; };
  asio::async_write(
      socket_, asio::buffer(bytes.data(), bytes.size()), write_all,
      [user = std::move(user), guard = pending_.begin()](std::error_code error, std::size_t size) {
        user->write_completed(error, size);
      });
}

std::size_t tcp_connection::try_write(std::span<const std::uint8_t> bytes) {
  const auto sent =
      ::send(socket_.native_handle(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
  return sent < 0 ? 0 : static_cast<std::size_t>(sent);
}

void tcp_connection::tune_for_pool(std::size_t bytes, std::chrono::milliseconds timeout) {
  const int size = static_cast<int>(bytes / 2);  // Linux doubles the value.
  ::setsockopt(socket_.native_handle(), SOL_SOCKET, SO_SNDBUF, &size, sizeof size);
  const auto timeout_ms = static_cast<unsigned>(timeout.count());
  ::setsockopt(socket_.native_handle(), IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms,
               sizeof timeout_ms);
  keep_alive();
}

void tcp_connection::keep_alive() {
  // Firewalls and NAT gateways forget idle connections, some after only 30 s.
  constexpr int idle_seconds = 20;
  ::setsockopt(socket_.native_handle(), SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
  ::setsockopt(socket_.native_handle(), IPPROTO_TCP, TCP_KEEPIDLE, &idle_seconds,
               sizeof idle_seconds);
  constexpr int retry_seconds = 3;
  ::setsockopt(socket_.native_handle(), IPPROTO_TCP, TCP_KEEPINTVL, &retry_seconds,
               sizeof retry_seconds);
}

std::uint64_t tcp_connection::path() const {
  std::error_code local_error;
  std::error_code remote_error;
  const auto local = socket_.local_endpoint(local_error);
  const auto remote = socket_.remote_endpoint(remote_error);
  if (local_error || remote_error) return 0;
  const auto hash_of = [](const endpoint& end) {
    const std::string_view bytes(reinterpret_cast<const char*>(end.bytes.data()), end.bytes.size());
    return swim::hash_bytes(std::string(bytes) + std::to_string(end.port));
  };
  return hash_of(from_asio(local)) + hash_of(from_asio(remote));
}

int tcp_connection::release_socket() {
  std::error_code ignored;
  return socket_.release(ignored);
}

void tcp_connection::end_sending() {
  std::error_code ignored;
  socket_.shutdown(io::tcp_socket::shutdown_send, ignored);
}

void tcp_connection::close() {
  attempts_.reset();
  std::error_code ignored;
  socket_.close(ignored);
}

}  // namespace lifering::net
