// A carrier moves a member's datagrams and streams: our own sockets, or the application's
// transport. It knows nothing of their content.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/endpoint.hpp>
#include <lifering/error.hpp>
#include <lifering/transport.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <system_error>

#include "net/connection.hpp"
#include "net/counters.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"

namespace lifering::net {

/// The callbacks of a datagram_port, on the strand. They may send, and close the carrier.
class datagram_handler {
 public:
  virtual void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) = 0;

  /// The host of `peer` reports that nothing listens on that port.
  virtual void datagram_refused(const endpoint& peer) = 0;

  /// A send failed by is_local_fault(). Called from within send() and flush(), so it must not send.
  virtual void datagram_failed(const endpoint& to, std::error_code error) = 0;

  /// Follows each run of received or refused datagrams: the moment to flush().
  virtual void batch_ended() = 0;

 protected:
  ~datagram_handler() = default;
};

/// Whether a send error is our own host's fault rather than the datagram's or its address's.
inline bool is_local_fault(const std::error_code& error) {
  return error == std::errc::no_buffer_space || error == std::errc::not_enough_memory ||
         error == std::errc::network_unreachable || error == std::errc::network_down ||
         error == std::errc::host_unreachable || error == std::errc::operation_not_permitted ||
         error == std::errc::permission_denied;
}

/// The datagram half of a carrier.
class datagram_port {
 public:
  /// Copies the datagram, which may wait for the next flush().
  virtual void send(const endpoint& to, std::span<const std::uint8_t> bytes) = 0;
  virtual void flush() = 0;

  /// Delivers the datagrams that have arrived now, without waiting for the event loop.
  virtual void receive_pending() = 0;

  /// Whether the send buffer is so full that only datagrams to members should be added.
  virtual bool is_congested() { return false; }

  /// Bytes that the system has not taken yet.
  virtual std::size_t queued() const noexcept { return 0; }

 protected:
  ~datagram_port() = default;
};

class carrier : public connector {
 public:
  /// Everything referred to here outlives the carrier.
  struct settings {
    io::executor executor;
    operations& pending;
    counters& count;
    datagram_handler& datagrams;
    std::function<void(std::unique_ptr<connection>, const endpoint& from)> accepted;
    std::function<void(std::error_code)> accept_failed;  ///< Accepting resumes after a pause.
    std::size_t datagram_max;  ///< Larger datagrams are dropped and counted.
  };

  virtual ~carrier() = default;

  /// The bound address.
  virtual endpoint local() const = 0;

  virtual datagram_port& datagrams() noexcept = 0;

  /// Begins to receive and to accept.
  virtual void start() = 0;

  /// Stops receiving and accepting. All connections have been closed before.
  virtual void close() = 0;

  /// What kind of carrier this is, for the log.
  virtual std::string describe() const = 0;
};

/// Opens UDP and TCP on one port. On a problem nothing is open.
std::optional<problem> open_sockets(const endpoint& bind, carrier::settings with,
                                    std::unique_ptr<carrier>& out);

/// Opens a transport of the application.
std::optional<problem> open_transport(std::shared_ptr<transport> given, const endpoint& bind,
                                      carrier::settings with, std::unique_ptr<carrier>& out);

}  // namespace lifering::net
