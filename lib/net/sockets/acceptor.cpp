#include "net/sockets/acceptor.hpp"

#include <asio/error.hpp>
#include <chrono>
#include <utility>

#include "base/system/sockets.hpp"
#include "net/address.hpp"
#include "net/sockets/tcp_connection.hpp"

namespace lifering::net {

acceptor::acceptor(io::tcp_acceptor listening, pending_operations& pending, counters& count,
                   handler accepted, std::function<void(std::error_code)> failed)
    : listening_(std::move(listening)),
      pause_(listening_.get_executor()),
      pending_(pending),
      count_(count),
      accepted_(std::move(accepted)),
      failed_(std::move(failed)) {}

void acceptor::start() {
  std::error_code ignored;
  listening_.non_blocking(true, ignored);
  accept_next();
}

void acceptor::close() {
  std::error_code ignored;
  listening_.close(ignored);
  pause_.cancel();
}

void acceptor::accept_next() {
  listening_.async_wait(io::tcp_acceptor::wait_read,
                        [this, token = pending_.begin()](std::error_code error) {
                          if (!listening_.is_open()) return;
                          for (int taken = 0; taken < per_turn && !error; ++taken)
                            error = accept_one();
                          if (!listening_.is_open()) return;
                          if (error && error != std::errc::operation_would_block)
                            return pause(error);
                          accept_next();
                        });
}

std::error_code acceptor::accept_one() {
  io::tcp_socket socket(listening_.get_executor());
  asio::ip::tcp::endpoint from;
  std::error_code error = base::accept_socket(listening_, socket, from);
  if (error == std::errc::connection_aborted) return {};
  if (error) return error;
  if (socket.remote_endpoint(error); error) return {};  // The peer has closed already.
  accepted_(std::make_unique<tcp_connection>(std::move(socket), pending_), from_asio(from));
  return listening_.is_open() ? std::error_code() : asio::error::operation_aborted;
}

void acceptor::pause(std::error_code why) {
  ++count_.accept_errors;
  failed_(why);
  // The connection is still in the kernel's queue, so retrying at once would be a busy loop.
  pause_.expires_after(std::chrono::milliseconds(100));
  pending_.wait(pause_, [this] {
    if (listening_.is_open()) accept_next();
  });
}

}  // namespace lifering::net
