// Carries a member's traffic over something other than the library's own UDP and TCP sockets, such
// as an in-process bus, QUIC, a service mesh, or sockets that the application has opened.
//
//     class my_transport : public lifering::transport { ... };
//     options.transport = std::make_shared<my_transport>();
//
// The in-memory network of <lifering/testing.hpp> is an example.
//
// A transport only moves bytes. The library still does the framing and encryption, and applies its
// limits, deadlines and allow list, just as it does with sockets. So a transport need not
// authenticate anybody, and it may lose, reorder or duplicate datagrams. It must not change them.
//
// Addresses. An address is an `endpoint`: sixteen bytes and a port, which need not be an IP
// address. Each member has one address, at which all other members reach it. Seeds,
// `options::advertise`, `options::allow` and `member::address` all refer to these addresses. A
// member can't have an address that would be an unspecified or a multicast address in IP.
//
// Threads. The library calls a transport from one thread at a time. It calls open() from
// cluster::start(), and the other functions from the thread that runs the protocol, so none of
// those may block. The transport may call the listener and the completion functions from any
// thread, also from several at once or from within a call of the library. Such a call only copies
// its arguments into a queue, under a mutex; it never waits for anything else, and never calls the
// transport. No function of a transport may throw.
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
  /// Reports the end of a read or write, with its error and the number of bytes transferred. Call
  /// it once; further calls are ignored. After close() you need not call it at all. It may be
  /// copied, moved and destroyed on any thread.
  using completion = std::function<void(std::error_code, std::size_t)>;

  virtual ~transport_stream() = default;

  /// Waits until at least one byte has arrived, and reads as many as have arrived and fit. To
  /// report that the peer has finished sending, complete with no error and 0 bytes. `into` stays
  /// valid until `done` is called or destroyed, even if the member stops.
  virtual void async_read_some(std::span<std::uint8_t> into, completion done) = 0;

  /// Writes all the bytes. The library starts no further write until `done` is called, which gives
  /// you backpressure. `bytes` stays valid until `done` is called or destroyed.
  virtual void async_write(std::span<const std::uint8_t> bytes, completion done) = 0;

  /// The library has finished writing. The peer should read the bytes that were written, and then
  /// the end of the stream.
  virtual void shutdown_send() = 0;

  /// Ends both directions at once. Bytes that were written before shutdown_send() should still
  /// reach the peer.
  virtual void close() = 0;
};

/// Carries the datagrams and streams of one member. Each cluster object needs a transport of its
/// own.
class LIFERING_API transport {
 public:
  /// The callbacks by which a transport reports to the library. Calls after close() are ignored.
  class LIFERING_API listener {
   public:
    virtual ~listener() = default;

    /// A datagram has arrived; the library will send replies to `from`. If 4 MiB of datagrams are
    /// waiting for the library already, this one is dropped and counted.
    virtual void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) = 0;

    /// No process listens at `peer`; with sockets, ICMP's "port unreachable" says so. This makes
    /// the library detect a crash sooner. A transport that can't know it need not call this.
    virtual void peer_refused(const endpoint& peer) = 0;

    /// A peer has opened a stream to us. `from` is used for `options::allow` and for
    /// `limits.streams_per_source`; its port is ignored.
    virtual void stream_accepted(const endpoint& from, std::shared_ptr<transport_stream> made) = 0;
  };

  /// Reports the end of async_connect(), with the open stream or an error. Call it once; further
  /// calls are ignored. If the library has stopped waiting by then, it closes the stream.
  using connected = std::function<void(std::error_code, std::shared_ptr<transport_stream>)>;

  virtual ~transport() = default;

  /// Begins to listen, and returns this member's address, as in `return {{}, address};`. The member
  /// advertises that address unless `options::advertise` is set. `bind` is the value of
  /// `options::bind`, which the transport may ignore. The transport may call `told` at once.
  ///
  /// If this returns an error, cluster::start() throws it. A later start() calls open() again.
  virtual result<endpoint> open(const endpoint& bind, std::shared_ptr<listener> told) = 0;

  /// Sends a datagram of at most `limits.datagram` bytes, or drops it if it can't do so without
  /// waiting. The bytes are valid only during the call.
  ///
  /// Every error is counted. The following ones also tell the library that the fault lies with our
  /// own host, so that it is slower to suspect the peer: no_buffer_space, network_down,
  /// network_unreachable, host_unreachable, permission_denied and operation_not_permitted.
  virtual std::error_code send(const endpoint& to, std::span<const std::uint8_t> bytes) = 0;

  /// Called after the last send() of a batch. A transport that collects datagrams sends them now.
  virtual void flush() {}

  /// Opens a stream to the member at `to`. The application sees errors such as connection_refused
  /// and host_unreachable as errc::unreachable. The transport is not told when the library gives
  /// up.
  virtual void async_connect(const endpoint& to, connected done) = 0;

  /// Makes a new transport for another port of the same member. Each cache_node
  /// needs one for its connections, and calls this from its constructor, on any thread. If the
  /// result is null, the node uses TCP sockets.
  ///
  /// The node calls open() with the address that it would like, in which port 0 stands for any free
  /// port. It sends no datagrams.
  virtual std::shared_ptr<transport> another_port() { return nullptr; }

  /// The member stops. This is the last call, made once after a successful open(), when all streams
  /// have been closed.
  virtual void close() = 0;
};

}  // namespace lifering
