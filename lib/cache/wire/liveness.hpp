// Decides whether the peer is still at the other end of a connection.
//
// TCP can't tell us: a proxy, such as the sidecar of a service mesh, accepts connections and
// acknowledges bytes for a peer that has died or is cut off. So a node that has read a message, or
// a part of one, says so by a *receipt* on the same connection. A connection whose messages get no
// receipt is closed and dialed anew. One that is only slow keeps getting receipts.
#pragma once

#include <optional>
#include <utility>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

class liveness {
 public:
  /// One receipt stands for all that was read in this time.
  static constexpr duration receipt_interval = std::chrono::seconds{1};
  /// After this long without an answer, an idle connection is tested. That only clears away the
  /// connections of vanished hosts, and is rare because a node has two to every other.
  static constexpr duration idle_max = std::chrono::seconds{200};

  /// A pong is an answer itself, and is not worth a further packet.
  static bool needs_receipt(const message& what) {
    return !std::holds_alternative<pong>(what.body);
  }

  // These read no clock, since they are called for each message.
  void on_sent(const message& what) { awaits_answer_ = awaits_answer_ || needs_receipt(what); }
  void on_answer() {
    awaits_answer_ = false;
    awaited_since_.reset();
    answered_at_.reset();
  }

  /// Whether the peer has owed us an answer for `limit`. Call it regularly: a time counts from the
  /// first call after its event.
  bool is_silent(instant now, duration limit) {
    if (!answered_at_) answered_at_ = now;
    if (awaits_answer_ && !awaited_since_) awaited_since_ = now;
    // If our own thread is late, an answer may be waiting unread. So we judge by the time of the
    // previous call, after which the connection has been read again.
    const instant polled = std::exchange(checked_at_, now);
    return awaited_since_ && polled >= *awaited_since_ + limit;
  }
  /// Whether some message should be sent to test the connection.
  bool is_idle() const {
    return !awaits_answer_ && answered_at_ && checked_at_ >= *answered_at_ + idle_max;
  }

 private:
  bool awaits_answer_ = false;
  std::optional<instant> awaited_since_;
  std::optional<instant> answered_at_;
  instant checked_at_{};
};

}  // namespace lifering::cache_detail
