// Decides whether the application's server is hung, and when to probe it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "base/time.hpp"

namespace lifering::http_detail {

class hang_detector {
 public:
  enum class state { starting, responsive, hung };

  /// A longer gap between two calls of advance() means that the whole process was paused. The
  /// server could not respond meanwhile, so the excess doesn't count.
  static constexpr std::chrono::milliseconds max_step{250};

  hang_detector(base::duration timeout, base::time_point now) noexcept
      : timeout_(timeout), last_advance_(now) {}

  void on_response() noexcept {
    if (std::exchange(state_, state::responsive) != state::responsive) ++recoveries_;
    silence_ = {};
  }

  /// A server that is starting has the whole timeout to open its port.
  void on_refusal() noexcept {
    if (state_ == state::responsive) state_ = state::hung;
  }

  /// Silence is excused if no response is due, as while all workers receive or send bodies.
  void advance(base::time_point now, bool is_excused) noexcept {
    silence_ += std::min<base::duration>(now - std::exchange(last_advance_, now), max_step);
    if (is_excused) silence_ = {};
    if (silence_ >= timeout_) state_ = state::hung;
  }

  state current() const noexcept { return state_; }

  /// How often the server has become responsive. It reveals a hang that has already ended.
  std::uint64_t recoveries() const noexcept { return recoveries_; }

  bool needs_probe() const noexcept {
    return state_ != state::responsive ||
           silence_ >= std::min<base::duration>(timeout_ / 5, std::chrono::seconds(1));
  }

  /// The probes pile up in the queue of a hung server, so they become rarer.
  base::duration probe_timeout() const noexcept {
    return std::max(timeout_, std::min<base::duration>(silence_, std::chrono::minutes(1)));
  }

 private:
  base::duration timeout_;
  base::time_point last_advance_;
  base::duration silence_{};
  state state_ = state::starting;
  std::uint64_t recoveries_ = 0;
};

}  // namespace lifering::http_detail
