// Smooths the application's health reports, so that a brief failure does not move keys.
#pragma once

#include <lifering/cluster/options.hpp>
#include <utility>

#include "base/time.hpp"

namespace lifering::cluster_detail {

/// The member becomes unhealthy when the reports have been bad for `bad_for` without interruption,
/// and healthy again when they have been good for `good_for`. A report stays in force until the
/// next one. The caller passes the time. Not thread-safe.
class health_rule {
 public:
  explicit health_rule(const health_options& options)
      : bad_for_(options.bad_for), good_for_(options.good_for) {}

  void report(bool good, base::time_point now) {
    if (std::exchange(reported_good_, good) != good) reported_since_ = now;
  }

  /// Updates unhealthy() if the reports have been good or bad for long enough. Returns whether it
  /// has changed.
  bool advance(base::time_point now) {
    if (now < next_deadline()) return false;
    unhealthy_ = !reported_good_;
    return true;
  }

  bool unhealthy() const noexcept { return unhealthy_; }

  /// When unhealthy() will change unless another report comes.
  base::time_point next_deadline() const noexcept {
    if (unhealthy_ != reported_good_) return base::never;
    return reported_since_ + (unhealthy_ ? good_for_ : bad_for_);
  }

 private:
  /// For how long the reports must be bad before the member becomes unhealthy.
  base::duration bad_for_;
  /// For how long the reports must be good before the member is healthy again.
  base::duration good_for_;
  bool reported_good_ = true;  ///< Whether the application's latest health report was good.
  /// When the reports last switched between good and bad.
  base::time_point reported_since_{};
  bool unhealthy_ = false;
};

}  // namespace lifering::cluster_detail
