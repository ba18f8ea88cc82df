// All streams of a member. It opens and accepts them, finds them by id, and limits their number and
// the bytes that they queue.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <map>
#include <memory>
#include <string>
#include <system_error>
#include <vector>

#include "base/time.hpp"
#include "net/carrier.hpp"
#include "net/stream.hpp"
#include "swim/values/input.hpp"
#include "wire/decode_error.hpp"

namespace lifering::net {

/// The callbacks by which a stream_set reports events. They run on the set's strand, and may call
/// any function of the set and of its streams. stream_set::accept() invokes them synchronously; the
/// set's other functions never do.
class stream_handler {
 public:
  virtual void stream_opened(swim::stream_id id) = 0;
  virtual void stream_accepted(swim::stream_id id, const endpoint& from) = 0;
  /// The size limit for the next frame of this stream.
  virtual std::size_t max_frame(stream& peer_stream) = 0;
  virtual void frame_received(stream& from, wire::bytes_view frame) = 0;
  /// The peer has sent bytes that are not a valid frame. The handler must close or drop the stream.
  virtual void frame_rejected(stream& from, wire::decode_error error, wire::bytes_view bytes) = 0;
  /// The stream has ended. The error is errc::unreachable if the peer's port is closed, and
  /// std::errc::host_unreachable if there was no route.
  virtual void stream_ended(swim::stream_id id, std::error_code error) = 0;
  /// The stream has ended because the transport rejected it; see transport_stream::rejection().
  virtual void stream_rejected(stream& ended, const std::string& /*reason*/) {
    stream_ended(ended.id(), errc::wrong_transport);
  }
  /// An accepted stream has ended, because it has begun with a lent_stream's preamble.
  virtual void preamble_received(std::unique_ptr<connection> /*taken*/,
                                 const std::string& /*first_bytes*/) {}
  /// Whether a cluster member runs on the host `source` (an address without its port; see
  /// host_of()). Near its limit of streams, the set accepts connections only from such hosts.
  virtual bool has_member_at(const endpoint& source) = 0;
  /// Called after one or more of the callbacks above, when there is nothing more to report for now.
  /// The handler can then do the work that it has put off, such as flushing datagrams.
  virtual void batch_ended() = 0;

 protected:
  ~stream_handler() = default;
};

class stream_set {
 public:
  /// The limit for the bytes that all streams together have queued for sending. Without it, peers
  /// could exhaust our memory by requesting a large member list and never reading it.
  static constexpr std::size_t max_queued = std::size_t{64} << 20;

  struct settings {
    std::size_t max_streams = 0;        ///< The most streams that may be open concurrently.
    std::size_t max_per_source = 0;     ///< The most open incoming streams from one host.
    base::duration incoming_timeout{};  ///< How long an accepted stream may stay open.
  };

  stream_set(io::executor executor, settings limits, carrier& network, pending_operations& pending,
             stream_handler& handler, counters& count);

  /// Opens a stream. Every failure is reported by stream_ended(), and the stream limit as
  /// errc::busy.
  stream& open(swim::stream_id id, const endpoint& to, base::duration deadline);

  /// Takes an incoming connection, or closes it if one of these limits is reached:
  /// - At most `max_streams` streams may be open, and 3/4 of that may be incoming ones. So we can
  ///   still open streams during a flood of connections.
  /// - Once incoming streams use 5/8 of `max_streams`, only hosts on which a member runs are
  ///   accepted. So members can still reach us during such a flood.
  /// - One host may have `max_per_source` incoming streams.
  void accept(std::unique_ptr<connection> made, const endpoint& from);

  /// Reports that a trusted peer has sent a datagram on this incoming stream. Until then, a stream
  /// that carries datagrams has the limits and the deadline of any other. From then on, it stays
  /// open while it is in use, and these limits apply instead:
  /// - It replaces an earlier stream with the same datagram_source().
  /// - Beyond `datagram_pool::max_connections`, it replaces the stream that would expire first.
  void keep(stream& incoming);

  /// Makes an established stream a watch; see swim::hold_stream. The protocol has at most two.
  void hold(swim::stream_id id);

  /// The stream, or null if it has ended.
  std::shared_ptr<stream> find(swim::stream_id id) const;

  /// Aborts all streams.
  void stop();

  /// Whether the host `source` (an address reduced by host_of()) has an open stream to us.
  bool has_accepted_from(const endpoint& source) const { return accepted_from_.contains(source); }

  /// The number of streams, including those that we have closed but the peer has not.
  std::size_t size() const noexcept { return streams_.size(); }

  /// The bytes that the streams have queued and the system has not accepted yet.
  std::size_t queued() const noexcept { return queued_; }

 private:
  friend class stream;

  /// Removes an incoming stream that has ended from the counts of open incoming streams.
  void incoming_stream_ended(const endpoint& from);

  io::executor executor_;
  const settings settings_;
  carrier& carrier_;
  /// Counts the streams' asynchronous operations, to keep our owner alive until they have ended.
  pending_operations& pending_;
  stream_handler& handler_;
  counters& count_;  ///< The network statistics, for the metrics.
  std::map<swim::stream_id, std::shared_ptr<stream>> streams_;
  /// The streams that keep() has moved out of `streams_`, by their datagram_source().
  std::map<endpoint, std::shared_ptr<stream>> kept_;
  std::map<swim::stream_id, std::shared_ptr<stream>> watches_;  ///< Moved here by hold().
  /// How many of the open streams are incoming ones.
  std::size_t accepted_count_ = 0;
  std::map<endpoint, std::size_t> accepted_from_;  // The open incoming streams of each host.
  std::size_t queued_ = 0;              ///< The bytes that all streams have queued for sending.
  std::uint64_t last_accepted_id_ = 0;  ///< Numbers the incoming streams, to give each an id.
  std::vector<std::uint8_t> spare_frame_memory_;  ///< See wire::frame_reader::share_memory().
};

}  // namespace lifering::net
