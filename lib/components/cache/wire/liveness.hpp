// Decides whether the peer is still at the other end of a connection.
//
// TCP can't tell us that, because a proxy, such as the sidecar of a service mesh, accepts
// connections and acknowledges bytes for a peer that has died or is unreachable. So a node that has
// read a message, or a part of one, confirms it with a *receipt* on the same connection. A
// connection whose messages get no receipt is closed and dialed again. A connection that is only
// slow keeps getting receipts.
#pragma once

#include <optional>
#include <utility>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// Detects a dead connection by the absence of responses to our messages.
class liveness {
 public:
  /// A node normally confirms all that it has read in this interval with a single receipt. See
  /// network::exchange_receipts() for the receipts that are sent immediately.
  static constexpr duration receipt_interval = std::chrono::seconds{1};
  /// An idle connection is tested with a message after this long without a response. That only
  /// serves to close connections to unreachable hosts. The interval is long because there
  /// are many connections: two for each pair of nodes.
  static constexpr duration max_idle = std::chrono::seconds{200};

  /// Whether the receiver must confirm that it has read this message. It must for all but pongs,
  /// which are responses themselves.
  static bool needs_receipt(const message& outgoing) {
    return !std::holds_alternative<pong>(outgoing.body);
  }

  // These two functions are called for each message, so they don't read the clock.
  void on_sent(const message& outgoing) {
    awaits_response_ = awaits_response_ || needs_receipt(outgoing);
  }
  void on_response() {
    awaits_response_ = false;
    awaited_since_.reset();
    responded_at_.reset();
  }

  /// Whether a message has been without a response for `limit`. It also starts the timers, which
  /// on_sent() and on_response() leave to it, so call it regularly.
  bool is_unresponsive(instant now, duration limit) {
    if (!responded_at_) responded_at_ = now;
    if (awaits_response_ && !awaited_since_) awaited_since_ = now;
    // Measure the wait only up to the previous call, since we have read from the connection after
    // that. If our own thread was delayed, a later response may have arrived and still be unread.
    const instant previous_check = std::exchange(checked_at_, now);
    return awaited_since_ && previous_check >= *awaited_since_ + limit;
  }
  /// Whether some message should be sent to test the connection.
  bool is_idle() const {
    return !awaits_response_ && responded_at_ && checked_at_ >= *responded_at_ + max_idle;
  }

 private:
  bool awaits_response_ = false;  ///< We have sent a message that the peer has yet to confirm.
  /// When is_unresponsive() first saw that a response was outstanding.
  std::optional<instant> awaited_since_;
  /// The time of the first is_unresponsive() call after the peer's latest response.
  std::optional<instant> responded_at_;
  instant checked_at_{};  ///< When is_unresponsive() was last called.
};

}  // namespace lifering::cache_detail
