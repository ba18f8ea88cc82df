// The interface between the driver and the network. A carrier sends and receives a member's
// datagrams and streams, without looking at their content. There are two: one on UDP and TCP
// sockets, and one on a lifering::transport of the application. The cache uses a carrier for
// streams only.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/cluster/transport.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>

#include "net/connection.hpp"
#include "net/counters.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"

namespace lifering::net {

/// Whether the error only shows that a peer has stopped or doesn't respond. Failure detection
/// reports that, so these errors aren't logged. Any other may be the only sign of a mistake.
inline bool is_peer_down(std::error_code error) {
  using enum std::errc;
  error = io::to_standard(error);
  return error == connection_refused || error == connection_reset || error == broken_pipe ||
         error == timed_out;
}

/// The callbacks by which a carrier reports datagrams. They are called on the strand, and may send
/// datagrams or close the carrier.
class datagram_handler {
 public:
  virtual void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) = 0;

  /// The network reports that nothing listens at `peer`. For an ICMP error, `quote` is the start of
  /// our datagram as the error returned it; the handler uses it to detect forged errors. `quote` is
  /// absent if the report comes from the application's transport.
  virtual void peer_port_closed(const endpoint& peer,
                                std::optional<std::span<const std::uint8_t>> quote) = 0;

  /// A datagram could not be sent, for example because there is no route or it is too large. This
  /// is called from within send() or flush(), so it must not call them.
  virtual void datagram_failed(const endpoint& to, std::error_code error) = 0;

  /// Called when the carrier has reported all datagrams and errors that it has for now. The handler
  /// should then flush() the replies that it has queued.
  virtual void batch_ended() = 0;

 protected:
  ~datagram_handler() = default;
};

/// The part of a carrier that sends and receives datagrams.
class datagram_port {
 public:
  /// Queues a copy of the datagram. It is sent by the next flush() at the latest.
  virtual void send(const endpoint& to, std::span<const std::uint8_t> bytes) = 0;
  virtual void flush() = 0;

  /// Passes the datagrams that have already arrived to the handler now, instead of in a later
  /// iteration of the event loop.
  virtual void receive_pending() = 0;

  /// Whether the send buffer is filling up. The driver then stops responding to unknown senders, to
  /// keep room for the traffic between members.
  virtual bool is_congested() { return false; }

  /// The bytes of queued datagrams that the system has not accepted yet.
  virtual std::size_t queued() const noexcept { return 0; }

 protected:
  ~datagram_port() = default;
};

/// Sends and receives datagrams, and opens and accepts connections, all on one port.
class carrier {
 public:
  /// The objects that these fields refer to must outlive the carrier.
  struct settings {
    io::executor executor;
    /// Counts the carrier's asynchronous operations, to keep its owner alive until they have ended.
    pending_operations& pending;
    counters& count;  ///< The statistics that the carrier updates.
    /// Receives the incoming datagrams. Null if the carrier is used only for streams.
    datagram_handler* datagrams;
    /// Receives each incoming connection.
    std::function<void(std::unique_ptr<connection>, const endpoint& from)> accepted;
    /// Reports an error of accept(). The carrier tries again after a pause.
    std::function<void(std::error_code)> accept_failed;
    std::size_t max_datagram;  ///< Larger datagrams are dropped and counted.
    /// Whether a datagram_pool sends the datagrams, so that the carrier requires no UDP socket.
    bool has_pool = false;
    /// The source address of a socket carrier that has only streams and listens at a wildcard. By
    /// default, the system chooses.
    endpoint wildcard_source{};

    /// Counts a datagram that could not be sent, and reports it unless the peer is merely down.
    void report_send_error(const endpoint& to, std::error_code error) const {
      ++count.send_errors;
      if (!is_peer_down(error)) datagrams->datagram_failed(to, error);
    }
  };

  virtual ~carrier() = default;

  /// The address that the carrier is bound to.
  virtual endpoint local() const = 0;

  virtual datagram_port& datagrams() noexcept = 0;

  /// Returns an outgoing connection that is not connected yet, or null and an error.
  virtual std::unique_ptr<connection> make_connection(const endpoint& to,
                                                      std::error_code& error) = 0;

  /// Begins to receive datagrams and to accept connections.
  virtual void start() = 0;

  /// Stops receiving and accepting. The caller must have closed all connections before.
  virtual void close() = 0;

  /// What kind of carrier this is, for the log.
  virtual std::string describe() const = 0;
};

/// Creates a carrier (the network interface above) on a TCP socket, plus a UDP socket on the same
/// port unless `with.datagrams` is null or `with.has_pool` is set. Port 0 chooses a port that is
/// free for both. `option` is the name of the setting that `bind` comes from, for error messages.
/// After an error nothing is left open.
std::optional<problem> open_sockets(const endpoint& bind, std::string_view option,
                                    const carrier::settings& with, std::unique_ptr<carrier>& out);

/// Whether `selected` is implemented by the application, as opposed to null or tcp_transport().
inline bool is_custom(const std::shared_ptr<transport>& selected) {
  return selected && selected != tcp_transport();
}

/// Creates the carrier that uses the application's transport. Throws the error of
/// transport::open().
std::optional<problem> open_transport(std::shared_ptr<transport> given, const endpoint& bind,
                                      carrier::settings with, std::unique_ptr<carrier>& out);

}  // namespace lifering::net
