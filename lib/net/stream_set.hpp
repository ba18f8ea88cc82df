// The streams of a member: opens and accepts them, finds them by id, and bounds their number and
// what they may queue.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/endpoint.hpp>
#include <map>
#include <memory>
#include <system_error>

#include "base/time.hpp"
#include "net/connection.hpp"
#include "net/counters.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"
#include "net/stream.hpp"
#include "swim/values/input.hpp"
#include "wire/decode_error.hpp"

namespace lifering::net {

/// The callbacks of a stream_set, on its strand. Only accept() calls them synchronously. They may
/// call any function of the set and its streams.
class stream_handler {
 public:
  virtual void stream_opened(swim::stream_id id) = 0;
  virtual void stream_accepted(swim::stream_id id, const endpoint& from) = 0;
  virtual void frame_received(stream& on, wire::bytes_view frame) = 0;
  /// The bytes are no valid frame. The handler must close or drop the stream.
  virtual void frame_refused(stream& on, wire::decode_error error, wire::bytes_view bytes) = 0;
  virtual void stream_ended(swim::stream_id id, std::error_code error) = 0;
  /// Whether a member's address has this source_of(). Asked only when streams are scarce.
  virtual bool has_member_at(const endpoint& source) = 0;
  /// Follows each run of the callbacks above.
  virtual void batch_ended() = 0;

 protected:
  ~stream_handler() = default;
};

class stream_set {
 public:
  /// Bytes that all streams together may have queued. A member list can take megabytes, and peers
  /// could request it and never read.
  static constexpr std::size_t queued_max = std::size_t{64} << 20;

  struct settings {
    std::size_t streams_max = 0;         ///< Streams open at once.
    std::size_t per_source_max = 0;      ///< Accepted streams from one source at once.
    base::duration accepted_deadline{};  ///< From accepting a stream to its end.
  };

  stream_set(io::executor executor, settings with, connector& connections, operations& pending,
             stream_handler& handler, counters& count);

  /// Opens a stream. Every failure, the stream limit included, is reported by stream_ended().
  stream& open(swim::stream_id id, const endpoint& to, base::duration deadline);

  /// Takes an incoming connection, or closes it if a limit is reached. Incoming streams get 3/4 of
  /// `streams_max`, and those from hosts without a member 5/8: so during a connection flood we can
  /// still reach members, and they us.
  void accept(std::unique_ptr<connection> made, const endpoint& from);

  /// The stream, or null if it has ended.
  std::shared_ptr<stream> find(swim::stream_id id) const;

  /// Aborts all streams.
  void stop();

  /// Whether an accepted stream from this source_of() is open.
  bool has_accepted_from(const endpoint& source) const { return accepted_from_.contains(source); }

  /// Open streams, including closed ones that wait for the peer's end of stream.
  std::size_t size() const noexcept { return streams_.size(); }

  /// Bytes that the system has not taken yet.
  std::size_t queued() const noexcept { return queued_; }

 private:
  friend class stream;

  void accepted_ended(const endpoint& from);
  std::size_t accepted_max() const noexcept { return settings_.streams_max * 3 / 4; }
  std::size_t unknown_senders_max() const noexcept { return settings_.streams_max * 5 / 8; }

  io::executor executor_;
  const settings settings_;
  connector& connector_;
  operations& pending_;
  stream_handler& handler_;
  counters& count_;
  std::map<swim::stream_id, std::shared_ptr<stream>> streams_;
  std::size_t accepted_ = 0;
  std::map<endpoint, std::size_t> accepted_from_;  // Open accepted streams by source.
  std::size_t queued_ = 0;
  std::uint64_t next_accepted_ = 0;
};

}  // namespace lifering::net
