// Carries a member's traffic over something other than the library's sockets, such as QUIC or an
// in-process bus. Assign yours to `options::transport`. testing::network is an example.
//
// A transport only moves bytes. The library does the framing and encryption, and applies its
// limits, deadlines and allow list. Datagrams may be lost, reordered or duplicated, but not
// changed.
//
// Each member has one `endpoint`, at which all peers reach it. It need not be a real IP address,
// but must look like a unicast one, with a port other than 0. Seeds, `options::advertise` and
// `options::allow` refer to these addresses.
//
// Threads. The library calls a transport from one thread at a time, except for another_port(). No
// function may throw, and only open() may block. The transport may call the listener and the
// completions from any thread, also concurrently or from within a call. That is safe because those
// functions only queue their arguments.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <span>
#include <system_error>

namespace lifering {

/// One connection, which carries bytes in both directions, reliably and in order, as TCP does.
///
/// At most one read and one write are pending at a time. The library closes every stream that stays
/// silent, so a transport needs no timers. After close() the library releases its pointer.
class LIFERING_API transport_stream {
 public:
  /// Reports the end of a read or write, with its error and byte count. Only the first call counts,
  /// and none is needed after close().
  using completion = std::function<void(std::error_code, std::size_t)>;

  virtual ~transport_stream() = default;

  /// Reads at least one byte. To report the end of the stream, complete with no error and 0 bytes.
  /// `into` stays valid until `done` is called or destroyed.
  virtual void async_read_some(std::span<std::uint8_t> into, completion done) = 0;

  /// Writes all the bytes. They stay valid until `done` is called or destroyed.
  virtual void async_write(std::span<const std::uint8_t> bytes, completion done) = 0;

  /// Ends the sending direction. The peer should read the written bytes, and then the end of the
  /// stream.
  virtual void shutdown_send() = 0;

  /// Ends both directions at once. Bytes that were written before shutdown_send() should still
  /// reach the peer.
  virtual void close() = 0;
};

/// Carries the datagrams and streams of one cluster object.
class LIFERING_API transport {
 public:
  /// The callbacks by which a transport reports to the library. Calls after close() are ignored.
  class LIFERING_API listener {
   public:
    virtual ~listener() = default;

    /// A datagram has arrived; replies will go to `from`. It is dropped if 4 MiB are waiting
    /// already.
    virtual void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) = 0;

    /// Reports that nothing listens at `peer`, like ICMP's "port unreachable". Optional; it speeds
    /// up the detection of crashes.
    virtual void peer_refused(const endpoint& peer) = 0;

    /// A peer has opened a stream. The port of `from` is ignored.
    virtual void stream_accepted(const endpoint& from,
                                 std::shared_ptr<transport_stream> stream) = 0;
  };

  /// Reports the end of async_connect(), with the stream or an error. Only the first call counts.
  using connected = std::function<void(std::error_code, std::shared_ptr<transport_stream>)>;

  virtual ~transport() = default;

  /// Begins to listen, and returns this member's address: `return {{}, address};`. `bind` is
  /// `options::bind`, and may be ignored. `receiver` may be called at once. If you return an error,
  /// cluster::start() throws it, and a later start() calls open() again.
  virtual result<endpoint> open(const endpoint& bind, std::shared_ptr<listener> receiver) = 0;

  /// Sends a datagram of at most `limits.datagram` bytes, or drops it rather than wait. The bytes
  /// are valid only during the call.
  ///
  /// These errors mean a local fault, and make the member slower to suspect peers: no_buffer_space,
  /// network_down, network_unreachable, host_unreachable, permission_denied and
  /// operation_not_permitted.
  virtual std::error_code send(const endpoint& to, std::span<const std::uint8_t> bytes) = 0;

  /// Called after the last of several consecutive calls of send(). A transport that buffers
  /// datagrams sends them now.
  virtual void flush() {}

  /// Opens a stream to the member at `to`. The library closes a stream that opens after its
  /// deadline.
  virtual void async_connect(const endpoint& to, connected done) = 0;

  /// Makes a transport for another port of the same member. Each cache_node or `tenants` calls this
  /// from its constructor, on any thread, and uses TCP sockets if the result is null. It passes its
  /// preferred address to open(), with port 0 for any free port, and sends no datagrams.
  virtual std::shared_ptr<transport> another_port() { return nullptr; }

  /// The last call after a successful open(). All streams are closed by then.
  virtual void close() = 0;
};

}  // namespace lifering
