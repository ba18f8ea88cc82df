// The default carrier: one UDP socket, and TCP on the same port.
#include <utility>

#include "net/address.hpp"
#include "net/carrier.hpp"
#include "net/sockets/listening.hpp"
#include "net/sockets/tcp_connection.hpp"
#include "net/sockets/udp_socket.hpp"

namespace lifering::net {
namespace {

class socket_carrier final : public carrier {
 public:
  explicit socket_carrier(const settings& with) : settings_(with) {}

  std::optional<problem> open(const endpoint& bind, std::string_view option) {
    if (settings_.datagrams == nullptr || settings_.has_pool)
      return net::open_port({bind, SOCK_STREAM, option, SOMAXCONN}, acceptor_, local_);
    io::udp_socket socket(settings_.executor);
    if (auto found = net::open_port({bind, SOCK_DGRAM, option}, socket, local_)) return found;
    udp_.emplace(std::move(socket), settings_);
    constexpr int backlog = 128;
    return net::open_port({local_, SOCK_STREAM, option, backlog}, acceptor_, local_);
  }

  endpoint local() const override { return local_; }
  datagram_port& datagrams() noexcept override { return *udp_; }

  std::unique_ptr<connection> make_connection(const endpoint& to, std::error_code& error) override {
    return tcp_connection::open(settings_.executor, source_for(to), to, settings_.pending, error);
  }

  void start() override {
    if (udp_) udp_->start();
    std::error_code ignored;
    acceptor_.non_blocking(true, ignored);
    wait_for_connections();
  }

  void close() override {
    if (udp_) udp_->close();
    std::error_code ignored;
    acceptor_.close(ignored);
    retry_timer_.cancel();
  }

  std::string describe() const override {
    if (!udp_) return "TCP only";
    return "UDP and TCP; UDP buffers: " + std::to_string(udp_->receive_buffer()) +
           " bytes (receive), " + std::to_string(udp_->send_buffer()) + " bytes (send)";
  }

 private:
  /// We connect from our own address, since allow lists and firewalls expect that one.
  endpoint source_for(const endpoint& to) const {
    if (settings_.datagrams != nullptr) return local_;
    // A port other than gossip's may listen where it can't reach its peers from, such as on
    // loopback behind a sidecar. The system then chooses.
    const endpoint& from = local_.is_unspecified() ? settings_.wildcard_source : local_;
    const bool can_reach = from.is_v4() == to.is_v4() && (to.is_loopback() || !from.is_loopback());
    return can_reach ? from : endpoint{};
  }

  void wait_for_connections() {
    if (!acceptor_.is_open()) return;
    acceptor_.async_wait(
        io::tcp_acceptor::wait_read,
        [this, guard = settings_.pending.begin()](std::error_code error) { accept_batch(error); });
  }

  void accept_batch(std::error_code error) {
    // Accepting only one connection per loop iteration would be too slow if the loop is busy.
    constexpr int batch_size = 64;
    for (int i = 0; i < batch_size && !error && acceptor_.is_open(); ++i)
      error = accept_one();
    if (!acceptor_.is_open()) return;
    if (!error || error == std::errc::operation_would_block) return wait_for_connections();
    // accept() has failed for lack of descriptors or memory, so pause before the next try. The
    // connection is still in the kernel's queue, and retrying immediately would be a busy loop.
    ++settings_.count.accept_errors;
    settings_.accept_failed(error);
    retry_timer_.expires_after(std::chrono::milliseconds(100));
    settings_.pending.wait(retry_timer_, [this] { wait_for_connections(); });
  }

  std::error_code accept_one() {
    io::tcp_socket socket(settings_.executor);
    asio::ip::tcp::endpoint from;
    std::error_code error = base::accept_socket(acceptor_, socket, from);
    if (error == std::errc::connection_aborted) return {};
    if (error) return error;
    if (socket.remote_endpoint(error); error) return {};  // The peer has closed already.
    settings_.accepted(std::make_unique<tcp_connection>(std::move(socket), settings_.pending),
                       from_asio(from));
    return {};
  }

  const settings settings_;
  endpoint local_;
  std::optional<udp_socket> udp_;
  io::tcp_acceptor acceptor_{settings_.executor};
  io::timer retry_timer_{settings_.executor};
};

}  // namespace

std::optional<problem> open_sockets(const endpoint& bind, std::string_view option,
                                    const carrier::settings& with, std::unique_ptr<carrier>& out) {
  // With port 0, the system chooses a free UDP port, but the TCP port of that number may be in use.
  // In that case try again, up to 32 times.
  for (int tries_left = bind.port == 0 ? 32 : 1;;) {
    auto made = std::make_unique<socket_carrier>(with);
    auto found = made->open(bind, option);
    if (!found) out = std::move(made);
    if (!found || found->code != errc::address_in_use || --tries_left == 0) return found;
  }
}

}  // namespace lifering::net
