// The messages that wait to be written to a member's connections. This state machine decides which
// are sent next, and which are dropped in an overload. It uses no socket and no clock.
//
//   - A message whose request is about to time out is dropped, so a slow link carries only messages
//     that are still useful.
//   - If the buffer is full, the connection that occupies the most loses its newest message, as in
//     fair queueing (McKenney, 1990). So a slow or suspended peer displaces only its own messages.
//
// The caller is always notified of a dropped message, and retries until its deadline. So that the
// notices don't prolong the overload, one notice covers many replies, and a busy connection reports
// the replies that found no room only as fast as it frees room for their retries.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/time.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// One queue for each connection, with a shared size limit.
class send_buffer {
 public:
  using connection_id = std::uint64_t;
  using message = std::variant<request, reply>;

  /// A request that was dropped. A dropped reply is instead reported to the peer, by take().
  struct failure {
    connection_id connection;
    std::uint64_t number;
    const char* reason;
  };

  /// A reply with a text up to this size has a queue of its own, so it doesn't wait behind large
  /// ones. It doesn't count against the capacity, and is dropped only if it is late and that queue
  /// is too long for one write.
  static constexpr std::size_t small_reply_max = 256;
  /// See is_blocking_others().
  static constexpr std::chrono::seconds blocking_time_max{3};

  /// All connections share `capacity` bytes. Each may hold `batch_size` bytes even if the buffer is
  /// full.
  send_buffer(std::size_t capacity, std::size_t batch_size)
      : capacity_(capacity), batch_size_(batch_size) {}

  void push(connection_id to, request asked, base::time_point deadline, base::time_point now);
  /// A reply that exceeds the whole capacity is replaced by reply_type::too_large.
  void push(connection_id to, reply made, base::time_point now);
  /// Returns the messages for the connection's next write: small replies, the notices of dropped
  /// replies, and about `batch_size` bytes of the others. Call it whenever the previous write has
  /// completed, because its bytes count against the capacity until then.
  std::vector<message> take(connection_id from, base::time_point now);
  /// Discards the connection's messages, without reporting failures.
  void close(connection_id closed);

  /// Whether the connection's write has left another connection without any space for
  /// `blocking_time_max`. A write in progress can't be dropped, so the driver then closes the
  /// connection if the write has stalled.
  bool is_blocking_others(connection_id checked) const;
  /// The driver reports these, and then clears them.
  std::vector<failure>& failures() { return failures_; }

 private:
  struct entry {
    message content;
    std::size_t size;
    std::uint64_t expires;  ///< When it is dropped, by ticket::steady.
  };
  struct connection {
    std::deque<entry> queue;
    std::deque<entry> small_replies;
    /// The replies that were dropped for lack of room, and not reported yet. They have no text.
    std::deque<entry> displaced;
    std::size_t small_bytes = 0;    ///< The size of `small_replies`.
    std::size_t bytes = 0;          ///< The size of `queue`, plus `writing_bytes`.
    std::size_t writing_bytes = 0;  ///< What the last take() has returned from `queue`.
    base::time_point writing_since{};
  };

  /// The parts of a write, in the order in which they are sent.
  struct batch {
    std::vector<message> small_replies;
    std::optional<reply> late_notice;
    std::optional<reply> displaced_notice;
    std::vector<message> queued;
  };

  void enqueue(connection_id to, entry added, base::time_point now);
  void make_room(base::time_point now);
  /// Stops counting that many of the connection's bytes against the capacity.
  void release(connection& source, std::size_t size);

  // The steps of take(). `freed` is the size of the previous write.
  void take_small_replies(connection& source, std::size_t freed, std::uint64_t now,
                          batch& to) const;
  void take_queued(connection_id from, connection& source, std::uint64_t now, batch& to);
  static void report_displaced(connection& source, std::size_t freed, std::uint64_t now, batch& to);

  const std::size_t capacity_;
  const std::size_t batch_size_;
  std::map<connection_id, connection> connections_;
  std::size_t bytes_ = 0;  ///< The sum of connection::bytes.
  /// When a connection last lost its only message because the buffer was full.
  base::time_point starved_at_ = base::time_point::min();
  std::vector<failure> failures_;
};

}  // namespace lifering::tenants_detail
