// The implementation of `connection` on TCP sockets.
#pragma once

#include <chrono>
#include <cstddef>
#include <lifering/cluster/endpoint.hpp>
#include <memory>

#include "net/connection.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"

namespace lifering::net {

class tcp_connection final : public connection {
 public:
  /// If a SYN packet is lost, the system repeats it only after 1, 3 and 7 seconds, which would make
  /// joins slow on a lossy network. So we start another attempt on a new socket at this interval
  /// (as in RFC 8305, section 5), and use the first socket that connects.
  static constexpr std::chrono::milliseconds attempt_delay{250};
  static constexpr std::size_t max_attempts = 4;  ///< The most parallel attempts to connect.

  /// Returns a connection that connect() will connect to `to`, or null and an error. `from` is its
  /// source address; if that is 0.0.0.0 or [::], the system chooses.
  static std::unique_ptr<connection> open(const io::executor& executor, const endpoint& from,
                                          const endpoint& to, pending_operations& pending,
                                          std::error_code& error);

  /// Takes an open socket, such as an accepted one.
  tcp_connection(io::tcp_socket socket, pending_operations& pending);
  ~tcp_connection() override;

  void connect(std::shared_ptr<connection_user> user) override;
  void connect_once(std::shared_ptr<connection_user> user) override;
  void read_some(std::span<std::uint8_t> into, std::shared_ptr<connection_user> user) override;
  void write(std::span<const std::uint8_t> bytes, std::shared_ptr<connection_user> user) override;
  std::size_t try_write(std::span<const std::uint8_t> bytes) override;
  void tune_for_pool(std::size_t bytes, std::chrono::milliseconds timeout) override;
  void keep_alive() override;
  std::uint64_t path() const override;
  int release_socket() override;
  void end_sending() override;
  void close() override;

 private:
  struct connect_attempts;

  void start_attempt(io::tcp_socket& socket, const std::shared_ptr<connection_user>& user);
  void attempt_completed(io::tcp_socket& socket, std::error_code error, connection_user& user);
  /// Starts another parallel attempt to connect after `attempt_delay`, unless one has ended by
  /// then.
  void schedule_attempt(const std::shared_ptr<connection_user>& user);

  io::tcp_socket socket_;
  std::unique_ptr<connect_attempts> attempts_;  // Set while connecting.
  /// Counts our asynchronous operations, to keep the carrier's owner alive until they have ended.
  pending_operations& pending_;
};

}  // namespace lifering::net
