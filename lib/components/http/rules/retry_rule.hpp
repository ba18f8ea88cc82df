// Decides whether one request is sent again after a failed attempt, and else which status it gets.
#pragma once

#include <algorithm>
#include <optional>

#include "base/time.hpp"
#include "http/rules/outcome.hpp"

namespace lifering::http_detail {

/// How long a request may wait for an owner that can be reached. It is enough for a failed member's
/// keys to move, and equals the default of the gRPC router.
inline constexpr std::chrono::seconds routing_timeout{15};

class retry_rule {
 public:
  /// A request fails when this many handlers have declined it.
  static constexpr unsigned max_declines = 8;

  explicit retry_rule(bool is_read) noexcept : is_read_(is_read) {}

  /// Whether the current attempt would be repeated if it were interrupted. That is allowed only
  /// once, because the read may be what crashes its owners.
  bool may_resend() const noexcept { return is_read_ && !may_have_executed_; }

  /// Returns the pause before the next attempt, or nothing if the request has failed.
  std::optional<base::duration> on_failure(outcome result) noexcept {
    using namespace std::chrono_literals;
    last_ = result;
    switch (result) {
      case outcome::declined:
        if (++declines_ == max_declines) return std::nullopt;
        // The first handler usually has only found the key. After that, the rings must differ.
        return declines_ == 1 ? 0ms : 50ms * (1 << (declines_ - 2));
      case outcome::not_delivered:
      case outcome::wrong_recipient: {
        if (waited_ >= routing_timeout) return std::nullopt;
        const auto pause = std::clamp<base::duration>(waited_, 5ms, 100ms);
        waited_ += pause;
        return pause;
      }
      case outcome::rejected:
        return std::nullopt;
      default:
        const bool resends = result == outcome::interrupted && may_resend();
        may_have_executed_ = true;
        return resends ? std::optional(0ms) : std::nullopt;
    }
  }

  bool has_failed_before() const noexcept { return last_ != outcome::responded; }

  /// The status for the client, if no further attempt follows.
  int status() const noexcept {
    if (last_ == outcome::bad_upload) return 400;
    if (last_ == outcome::timed_out) return 504;
    return may_have_executed_ ? 502 : 503;
  }

 private:
  bool is_read_;
  bool may_have_executed_ = false;
  unsigned declines_ = 0;
  outcome last_ = outcome::responded;
  base::duration waited_{};  ///< Only the pauses count, and not the time in an owner's queue.
};

}  // namespace lifering::http_detail
