// Accepts TCP connections. If the process runs out of descriptors or memory, it pauses and tries
// again.
#pragma once

#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <memory>
#include <system_error>

#include "net/connection.hpp"
#include "net/counters.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"

namespace lifering::net {

class acceptor {
 public:
  using handler = std::function<void(std::unique_ptr<connection>, const endpoint& from)>;

  /// The most connections that are accepted in one turn of the event loop. Accepting only one per
  /// turn would be too slow if the loop is busy.
  static constexpr int per_turn = 64;

  /// Takes a socket that listens. `accepted` and `failed` are called on its executor.
  acceptor(io::tcp_acceptor listening, pending_operations& pending, counters& count,
           handler accepted, std::function<void(std::error_code)> failed);

  void start();
  void close();

 private:
  void accept_next();
  std::error_code accept_one();
  void pause(std::error_code why);

  io::tcp_acceptor listening_;
  io::timer pause_;
  pending_operations& pending_;
  counters& count_;
  handler accepted_;
  std::function<void(std::error_code)> failed_;
};

}  // namespace lifering::net
