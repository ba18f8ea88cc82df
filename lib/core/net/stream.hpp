// A stream is a connection that carries frames, which are packets in the same format as datagrams.
// It lives until either side closes it or its deadline passes.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <system_error>
#include <vector>

#include "base/time.hpp"
#include "net/connection.hpp"
#include "net/io.hpp"
#include "swim/values/input.hpp"
#include "wire/encryption/handshake.hpp"
#include "wire/frame_reader.hpp"

namespace lifering::net {

class stream_set;

/// One connection to a peer, over which we send and receive frames. It is owned jointly by its
/// stream_set and by its pending operations. Use it only on the set's strand. "The handler" below
/// is the set's stream_handler.
class stream final : public connection_user, public std::enable_shared_from_this<stream> {
 public:
  stream(stream_set& set, swim::stream_id id, std::unique_ptr<connection> underlying,
         const endpoint& peer);

  swim::stream_id id() const noexcept { return id_; }
  const endpoint& peer() const noexcept { return peer_; }

  /// If the stream has begun with a greeting, and so carries datagrams, the sender's claimed
  /// address.
  const std::optional<endpoint>& datagram_source() const noexcept { return datagram_source_; }
  void set_datagram_source(const endpoint& claimed) noexcept { datagram_source_ = claimed; }
  /// Whether stream_set::keep() has been called for this stream.
  bool is_kept() const noexcept { return is_kept_; }

  /// For an established stream; see swim::stream_opened::path.
  std::uint64_t path() const { return connection_->path(); }

  /// The stream fails with errc::timed_out unless it has ended by then.
  void set_deadline(base::duration from_now);

  /// Connects an outgoing stream, then starts it.
  void connect();

  /// Begins to read and write on an established connection.
  void start();

  /// Makes the stream fail in a later iteration of the event loop, so that the handler is not
  /// called from within the caller.
  void fail_later(std::error_code error);

  /// Queues a frame. The stream fails if all streams together have too much queued.
  void send(std::span<const std::uint8_t> frame);
  /// Like send(), but may take the vector's memory.
  void send_without_copy(std::vector<std::uint8_t>& frame);

  wire::stream_handshake& handshake() noexcept { return handshake_; }

  /// Keeps a packet back until the encryption handshake is done. The packet can't be encoded
  /// earlier, because its frame must contain a random number (the challenge) that the peer has yet
  /// to send. Held packets count against the limit of queued bytes.
  void hold(const swim::packet& packet);

  /// Passes the packets that hold() has kept back during the handshake to `encode_and_send`, in
  /// order.
  void send_held(const std::function<void(const swim::packet&)>& encode_and_send);

  /// Closes the stream gracefully, after all frames have been sent, including those that wait for
  /// the handshake. The handler is not called again.
  void close();

  /// Like abort(), but does nothing if close() has already begun a graceful close, so that the last
  /// frames are still sent.
  void drop();

  /// Closes the stream immediately, even if frames are still queued. The handler is not called
  /// again.
  void abort();

 private:
  friend class stream_set;

  enum class phase : std::uint8_t { connecting, open, ended };

  void connected(std::error_code error) override;
  void read_completed(std::error_code error, std::size_t size) override;
  /// Delivers these newly read bytes, unless the stream may begin with a lent_stream's preamble.
  void receive(std::span<const std::uint8_t> bytes);
  /// Feeds the bytes to the frame reader, and passes complete frames to the handler.
  void deliver_frames(std::span<const std::uint8_t> bytes);
  void resize_read_buffer(std::size_t last_read);
  void write_completed(std::error_code error, std::size_t size) override;
  /// Counts `bytes` against the limit for all streams' send queues. If that would exceed the limit,
  /// makes the stream fail and returns false.
  bool reserve_queue_space(std::size_t bytes);
  void send_queued();
  /// If close() was called, shuts down our direction of the connection. The queue must be empty.
  void finish_sending();
  void fail(std::error_code error);
  /// Closes the connection and removes the stream from its set, without calling the handler.
  void end();

  stream_set& set_;
  const swim::stream_id id_;
  const endpoint peer_;
  std::unique_ptr<connection> connection_;  // Null if no socket could be opened.
  io::timer deadline_;
  std::optional<endpoint> datagram_source_;
  bool is_kept_ = false;
  bool is_watch_ = false;
  phase phase_ = phase::connecting;
  /// Whether close() or abort() has been called. The handler then gets no more callbacks.
  bool is_released_ = false;
  bool has_sent_eof_ = false;      // We have shut down our direction of the connection.
  bool has_received_eof_ = false;  // The peer has shut down its direction.
  // Whether a frame was dropped because too many bytes were queued. The stream is then about to
  // fail, and must send no later frames, which would leave a gap.
  bool has_overflowed_ = false;
  bool has_received_data_ = false;  // The peer has sent at least one byte.
  // Frames wait in `queued_` while the connection is writing those in `in_flight_`.
  std::vector<std::uint8_t> queued_;
  std::vector<std::uint8_t> in_flight_;
  static constexpr std::size_t min_read = 2048;
  static constexpr std::size_t max_read = 64 << 10;
  std::vector<std::uint8_t> read_buffer_ = std::vector<std::uint8_t>(min_read);
  wire::frame_reader reader_;
  /// An accepted stream's first bytes, for as long as they may be a preamble.
  std::optional<std::string> opening_ =
      swim::is_accepted(id_) ? std::optional<std::string>("") : std::nullopt;
  wire::stream_handshake handshake_{!swim::is_accepted(id_)};
  // Packets that wait for the end of the handshake; see hold().
  std::vector<swim::packet> held_;
  std::size_t held_bytes_ = 0;  ///< The size of the packets in `held_`.
  /// Whether close() was called while packets were waiting in `held_`. The close is then postponed
  /// until send_held() has sent them.
  bool closes_after_held_ = false;
};

}  // namespace lifering::net
