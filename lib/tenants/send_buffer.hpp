// The messages that wait to be written to a member's connections, in one first-in, first-out queue
// for each connection. It uses no socket and no clock.
//
// The queues follow the rule of admission.hpp, so a slow link carries only messages that can still
// arrive in time. A request that is not sent gets a reply from this member. A large reply that is
// not sent is replaced by a small one. Small replies are always sent, and are limited because a
// connection's requests are not read while its queue is full.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <utility>
#include <variant>
#include <vector>

#include "base/time.hpp"
#include "tenants/admission.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// One queue for each connection.
class send_buffer {
 public:
  using connection_id = std::uint64_t;
  using message = std::variant<request, reply>;

  /// Sizes in bytes.
  struct limits {
    std::size_t write;  ///< About this much is taken for one write.
    std::size_t queue;  ///< A queue of this size is full.
    /// Requests that were read earlier keep adding replies to a full queue. A full queue takes
    /// further messages until all queues together have this size.
    std::size_t total;
  };

  explicit send_buffer(limits given) : limits_(given) {}

  void push(connection_id to, request req, base::time_point deadline, base::time_point now);
  void push(connection_id to, reply made, base::time_point now);
  /// Returns the messages for the connection's next write. Call it whenever the previous write has
  /// completed, because its bytes count as queued until then.
  std::vector<message> take(connection_id from, base::time_point now);
  /// Discards the connection's messages.
  void close(connection_id closed);

  /// Whether the driver must stop reading requests from the connection.
  bool is_full(connection_id checked) const;
  /// The replies to our own requests that were not sent. The driver delivers and clears them.
  std::vector<std::pair<connection_id, reply>>& unsent_requests() { return unsent_requests_; }

 private:
  struct entry {
    message content;
    std::size_t size;
    base::time_point queued;
    base::time_point latest_start;
  };
  struct connection {
    std::deque<entry> queue;
    std::size_t bytes = 0;          ///< The size of `queue`, plus `writing_bytes`.
    std::size_t writing_bytes = 0;  ///< What the last take() has returned.
    drain_rate drain;               ///< In bytes.
  };

  void enqueue(connection_id to, message added, base::duration time_left, base::time_point now);
  /// Reports to its caller that the message can't be sent. Returns whether `dropped` is now a reply
  /// that must be sent instead.
  bool drop(connection_id to, message& dropped, reply_type type, const char* reason);
  void release(connection& source, std::size_t size);

  const limits limits_;
  std::map<connection_id, connection> connections_;
  std::size_t bytes_ = 0;  ///< The sum of connection::bytes.
  std::vector<std::pair<connection_id, reply>> unsent_requests_;
};

}  // namespace lifering::tenants_detail
