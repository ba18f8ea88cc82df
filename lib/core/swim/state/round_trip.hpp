// The measured round trip to our peers, for probe timeouts that follow the network.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "base/time.hpp"

namespace lifering::swim {

/// Converts a duration to the unit that counters and gauges use.
inline std::uint64_t to_microseconds(base::duration value) noexcept {
  return static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::microseconds>(value).count());
}

/// Smoothed round trip and its deviation, as RFC 6298 keeps them for one connection; here over all
/// peers. It is our guess for a peer that we have not measured yet.
class round_trip {
 public:
  void sample(base::duration measured) noexcept {
    if (!measured_) {
      smoothed_ = measured;
      deviation_ = measured / 2;
      measured_ = true;
      return;
    }
    deviation_ += (std::chrono::abs(measured - smoothed_) - deviation_) / 4;
    smoothed_ += (measured - smoothed_) / 8;
  }

  /// The smoothed round trip plus 4 deviations, or plus a tenth of `limit` if that is more. At most
  /// `limit`, which is also the timeout before the first sample.
  base::duration timeout(base::duration limit) const noexcept {
    if (!measured_) return limit;
    return std::min(smoothed_ + std::max(4 * deviation_, limit / 10), limit);
  }

  base::duration smoothed() const noexcept { return smoothed_; }
  base::duration deviation() const noexcept { return deviation_; }

 private:
  base::duration smoothed_{};
  base::duration deviation_{};
  bool measured_ = false;
};

/// Detects a congested network link. When two different peers respond very late, we expect long
/// round trips to all peers for a while, so that probes wait longer instead of adding retries to
/// the congestion. One late peer is not enough, since its process may just have been paused.
class congestion {
 public:
  /// Called when a peer's ack has come later than the probe timeout. Two late acks count as
  /// congestion if they are less than `valid_for` apart, and the congestion then lasts for
  /// `valid_for`.
  void on_late_ack(std::uint32_t peer, base::duration measured, base::time_point now,
                   base::duration valid_for) noexcept {
    if (peer != last_peer_ && now - last_seen_ < valid_for) {
      round_trip_ = std::max(round_trip(now) * 7 / 8, measured);
      until_ = now + valid_for;
    }
    last_peer_ = peer;
    last_seen_ = now;
  }

  /// Called when a peer whose last ack was late has responded in time, which ends the congestion.
  void on_recovery() noexcept { *this = {}; }

  /// The round trip to expect of any peer; zero if there is no congestion.
  base::duration round_trip(base::time_point now) const noexcept {
    return now < until_ ? round_trip_ : base::duration{};
  }

 private:
  std::uint32_t last_peer_ = 0;   ///< The peer whose ack was last late.
  base::time_point last_seen_{};  ///< When that late ack arrived.
  base::duration round_trip_{};   ///< The round trip to expect while the congestion lasts.
  base::time_point until_{};      ///< When we stop assuming congestion.
};

}  // namespace lifering::swim
