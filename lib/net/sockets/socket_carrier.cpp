// The default carrier: one UDP socket, and TCP on the same port.
#include <utility>

#include "net/carrier.hpp"
#include "net/sockets/acceptor.hpp"
#include "net/sockets/listening.hpp"
#include "net/sockets/tcp_connection.hpp"
#include "net/sockets/udp_socket.hpp"

namespace lifering::net {
namespace {

class socket_carrier final : public carrier {
 public:
  socket_carrier(listening_sockets sockets, settings with)
      : local_(sockets.local),
        acceptor_(std::move(sockets.tcp), with.pending, with.count, std::move(with.accepted),
                  std::move(with.accept_failed)),
        // Streams come from the same address as datagrams. Without those, the system chooses.
        connector_(std::move(with.executor), with.datagrams ? local_ : endpoint{}, with.pending) {
    if (with.datagrams == nullptr) return;
    udp_.emplace(std::move(sockets.udp), with.datagram_max, with.pending, *with.datagrams,
                 with.count);
  }

  endpoint local() const override { return local_; }
  datagram_port& datagrams() noexcept override { return *udp_; }

  std::unique_ptr<connection> make_connection(const endpoint& to, std::error_code& error) override {
    return connector_.make_connection(to, error);
  }

  void start() override {
    if (udp_) udp_->start();
    acceptor_.start();
  }

  void close() override {
    if (udp_) udp_->close();
    acceptor_.close();
  }

  std::string describe() const override {
    return "UDP and TCP; UDP buffers: " + std::to_string(udp_->receive_buffer()) +
           " bytes to receive, " + std::to_string(udp_->send_buffer()) + " to send";
  }

 private:
  const endpoint local_;
  std::optional<udp_socket> udp_;
  acceptor acceptor_;
  tcp_connector connector_;
};

}  // namespace

std::optional<problem> open_sockets(const endpoint& bind, carrier::settings with,
                                    std::unique_ptr<carrier>& out) {
  std::optional<listening_sockets> sockets;
  if (auto found = open_listening(with.executor, bind, sockets)) return found;
  out = std::make_unique<socket_carrier>(std::move(*sockets), std::move(with));
  return std::nullopt;
}

std::optional<problem> open_tcp(const endpoint& bind, std::string_view option,
                                carrier::settings with, std::unique_ptr<carrier>& out) {
  listening_sockets opened{io::udp_socket(with.executor), io::tcp_acceptor(with.executor), bind};
  auto found = net::open_port({bind, SOCK_STREAM, option, SOMAXCONN}, opened.tcp, opened.local);
  if (!found) out = std::make_unique<socket_carrier>(std::move(opened), std::move(with));
  return found;
}

}  // namespace lifering::net
