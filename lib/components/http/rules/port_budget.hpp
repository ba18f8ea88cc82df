// Decides whether a connection that the router has opened may close normally.
//
// Some servers log every reset. But after a normal close, the connection's ephemeral port stays in
// TIME_WAIT for a minute, so a few hundred closes per second would use up all ports.
#pragma once

#include <chrono>
#include <cstddef>

#include "base/time.hpp"

namespace lifering::http_detail {

/// Keeps at most a quarter of the ports in TIME_WAIT, since that state spans at most two periods.
class port_budget {
 public:
  static constexpr std::chrono::seconds time_wait{60};

  explicit port_budget(std::size_t ephemeral_ports) noexcept : per_period_(ephemeral_ports / 8) {}

  bool try_spend(base::time_point now) noexcept {
    if (now >= period_end_) {
      period_end_ = now + time_wait;
      remaining_ = per_period_;
    }
    if (remaining_ == 0) return false;
    --remaining_;
    return true;
  }

 private:
  std::size_t per_period_;
  std::size_t remaining_ = 0;
  base::time_point period_end_{};
};

}  // namespace lifering::http_detail
