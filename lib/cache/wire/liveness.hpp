// Decides whether the peer is still at the other end of a connection.
//
// TCP can't tell us that, because a proxy, such as the sidecar of a service mesh, accepts
// connections and acknowledges bytes for a peer that has died or is cut off. So a node that has
// read a message, or a part of one, confirms it with a *receipt* on the same connection. A
// connection whose messages get no receipt is closed and dialed again. A connection that is only
// slow keeps getting receipts.
#pragma once

#include <optional>
#include <utility>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// Detects a dead connection by the absence of answers to our messages.
class liveness {
 public:
  /// A node normally confirms all that it has read in this interval with a single receipt. See
  /// network::exchange_receipts() for the receipts that are sent at once.
  static constexpr duration receipt_interval = std::chrono::seconds{1};
  /// An idle connection is tested with a message after this long without an answer. That only
  /// serves to close connections to hosts that have vanished. The interval is long because there
  /// are many connections: two for each pair of nodes.
  static constexpr duration max_idle = std::chrono::seconds{200};

  /// Whether the receiver must confirm that it has read this message. It must for all but pongs,
  /// which are answers themselves.
  static bool needs_receipt(const message& outgoing) {
    return !std::holds_alternative<pong>(outgoing.body);
  }

  // These two functions are called for each message, so they don't read the clock.
  void on_sent(const message& outgoing) {
    awaits_answer_ = awaits_answer_ || needs_receipt(outgoing);
  }
  void on_answer() {
    awaits_answer_ = false;
    awaited_since_.reset();
    answered_at_.reset();
  }

  /// Whether a message has been without an answer for `limit`. It also starts the timers, which
  /// on_sent() and on_answer() leave to it, so call it regularly.
  bool is_silent(instant now, duration limit) {
    if (!answered_at_) answered_at_ = now;
    if (awaits_answer_ && !awaited_since_) awaited_since_ = now;
    // Measure the wait only up to the previous call, since we have read from the connection after
    // that. If our own thread was delayed, a later answer may have arrived and still be unread.
    const instant previous_check = std::exchange(checked_at_, now);
    return awaited_since_ && previous_check >= *awaited_since_ + limit;
  }
  /// Whether some message should be sent to test the connection.
  bool is_idle() const {
    return !awaits_answer_ && answered_at_ && checked_at_ >= *answered_at_ + max_idle;
  }

 private:
  bool awaits_answer_ = false;  ///< We have sent a message that the peer has yet to confirm.
  /// When is_silent() first saw that an answer was outstanding.
  std::optional<instant> awaited_since_;
  /// The time of the first is_silent() call after the peer's latest answer.
  std::optional<instant> answered_at_;
  instant checked_at_{};  ///< When is_silent() was last called.
};

}  // namespace lifering::cache_detail
