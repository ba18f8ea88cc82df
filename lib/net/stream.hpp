// One connection that carries frames: connecting or accepted, reading and writing until either
// side closes or its one deadline passes.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/endpoint.hpp>
#include <memory>
#include <span>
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

/// Shared by its stream_set, until it ends, and by its pending handlers. Used on the set's strand.
class stream final : public connection_user, public std::enable_shared_from_this<stream> {
 public:
  stream(stream_set& owner, swim::stream_id id, std::unique_ptr<connection> by,
         const endpoint& peer);

  swim::stream_id id() const noexcept { return id_; }
  const endpoint& peer() const noexcept { return peer_; }

  /// The stream fails with errc::timed_out unless it has ended by then.
  void set_deadline(base::duration from_now);

  /// Connects an outgoing stream, then starts it.
  void connect();

  /// Begins to read and write on an established connection.
  void start();

  /// Fails the stream from a posted handler, so that the caller isn't reentered.
  void fail_later(std::error_code error);

  /// Queues a frame. The stream fails if all streams together have too much queued.
  void send(std::span<const std::uint8_t> frame);

  wire::stream_handshake& handshake() noexcept { return handshake_; }

  /// Keeps a packet that can't be encoded before the handshake is done. It counts as queued.
  void hold(const swim::packet& packet);

  /// Passes the held packets to `encode_and_send`, in order.
  void send_held(const std::function<void(const swim::packet&)>& encode_and_send);

  /// Ends gracefully once all queued and held frames are sent; the handler isn't told.
  void close();

  /// Ends at once, unless close() is already at work; the handler isn't told.
  void drop();

  /// Ends at once in any case; the handler isn't told.
  void abort();

 private:
  enum class phase : std::uint8_t { connecting, open, over };

  void connected(std::error_code error) override;
  void read_some();
  void arrived(std::error_code error, std::size_t size) override;
  void deliver_frames(std::size_t size);
  void written(std::error_code error, std::size_t size) override;
  bool reserve(std::size_t bytes);
  void send_queued();
  void finish_sending();
  void fail(std::error_code error);
  void end();

  stream_set& owner_;
  const swim::stream_id id_;
  const endpoint peer_;
  const std::unique_ptr<connection> connection_;  // Null if no socket could be opened.
  io::timer deadline_;
  phase phase_ = phase::connecting;
  bool released_ = false;     // Closed or aborted: the handler isn't called any more.
  bool finished_ = false;     // Our end of stream was sent.
  bool peer_done_ = false;    // The peer's end of stream arrived.
  bool overflowed_ = false;   // A frame found no room, so no later one may be sent.
  bool is_answered_ = false;  // The peer has sent at least one byte.
  std::vector<std::uint8_t> queued_;
  std::vector<std::uint8_t> in_flight_;
  std::array<std::uint8_t, 2048> chunk_{};
  wire::frame_reader reader_;
  wire::stream_handshake handshake_{!swim::is_accepted(id_)};
  std::vector<swim::packet> held_;
  std::size_t held_bytes_ = 0;
  bool closes_after_held_ = false;
};

}  // namespace lifering::net
