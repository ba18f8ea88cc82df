// Connections by TCP.
#pragma once

#include <chrono>
#include <cstddef>
#include <memory>

#include "net/connection.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"

namespace lifering::net {

class tcp_connector;

class tcp_connection final : public connection {
 public:
  /// The system repeats a lost SYN only after 1, 3, 7... seconds, which would dominate a join on a
  /// lossy network. So further sockets try in parallel, at the interval of RFC 8305, section 5, and
  /// the first to connect wins.
  static constexpr std::chrono::milliseconds attempt_delay{250};
  static constexpr std::size_t attempts_max = 4;

  /// The first takes an accepted socket. The second takes an open one that connect() will connect
  /// to `to`; `maker` prepares the sockets of further attempts.
  tcp_connection(io::tcp_socket socket, operations& pending);
  tcp_connection(io::tcp_socket socket, const asio::ip::tcp::endpoint& to,
                 const tcp_connector& maker, operations& pending);

  ~tcp_connection() override;

  void connect(std::shared_ptr<connection_user> user) override;
  void read_some(std::span<std::uint8_t> into, std::shared_ptr<connection_user> user) override;
  void write(std::span<const std::uint8_t> bytes, std::shared_ptr<connection_user> user) override;
  void end_sending() override;
  void close() override;

 private:
  struct race;

  void attempt(io::tcp_socket& by, const std::shared_ptr<connection_user>& user);
  void attempted(io::tcp_socket& by, std::error_code error, connection_user& user);
  void attempt_later(const std::shared_ptr<connection_user>& user);
  std::error_code finish_connecting();

  io::tcp_socket socket_;
  std::unique_ptr<race> race_;  // Set while connecting.
  operations& pending_;
};

class tcp_connector final : public connector {
 public:
  /// `local`: the source address of connections; with a wildcard the system chooses.
  tcp_connector(io::executor executor, const endpoint& local, operations& pending);

  std::unique_ptr<connection> make_connection(const endpoint& to, std::error_code& error) override;

  /// Opens a socket and binds it to the source address.
  void prepare(io::tcp_socket& socket, const asio::ip::tcp::endpoint& to,
               std::error_code& error) const;

 private:
  io::executor executor_;
  const endpoint local_;
  operations& pending_;
};

}  // namespace lifering::net
