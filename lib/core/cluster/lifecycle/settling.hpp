// Decides when a move has settled, so that the tokens of cluster::owned_since() change once more.
//
// Until every member has the new ring, a key's former owner may still write it, and so make the
// state stale that the new owner has just loaded. No message says when that overlap has ended, but
// the core guarantees bound it. Evidence: the test "state that is loaded during a move is reloaded
// when the move has settled".
#pragma once

#include <algorithm>
#include <cstdint>
#include <lifering/cluster/options.hpp>
#include <optional>
#include <utility>
#include <vector>

#include "base/time.hpp"

namespace lifering::cluster_detail {

/// Numbers the events that can begin a token: the changes of this member's rings, and its
/// interruptions. It is local to the process, and only increases.
using revision = std::uint64_t;

/// What a key's token depends on, besides the revision in which the key was acquired.
struct token_state {
  revision interrupted = 0;  ///< The latest interruption.
  revision settled = 0;      ///< All revisions up to this one have settled.

  /// This never decreases when one of the three revisions increases. So a key never gets an earlier
  /// token again, even if they are not read in one atomic step.
  std::uint64_t token(revision acquired) const noexcept {
    return 2 * (acquired + interrupted) + (std::max(acquired, interrupted) <= settled ? 1 : 0);
  }
};

/// The time within which a drain or a crash is guaranteed to reach every ring: 3 s by default.
inline base::duration settling_time(const protocol_options& timing) noexcept {
  return 6 * timing.probe_interval;
}

class settler {
 public:
  explicit settler(base::duration time) noexcept : time_(time) {}

  /// Other members may have served all of our keys, although our rings need not show that.
  void on_interruption(revision current) noexcept {
    state_.interrupted = current;
    has_new_interruption_ = true;
  }

  /// The application sees the rings of this revision. The time counts from here, because this
  /// member's own changes are not gossiped any earlier.
  void on_published(revision published, base::time_point now) {
    if (std::exchange(published_, published) == published) return;
    // Revisions in quick succession settle together, which limits the rate of ring events.
    if (pending_.empty() || pending_.back().due < now + time_)
      pending_.push_back({.due = now + time_ + time_ / max_events_per_period});
    pending_.back().last = published;
  }

  /// If tokens may have changed since the last call, returns the earliest revision in which the
  /// affected keys can have been acquired.
  std::optional<revision> advance(base::time_point now) {
    const revision first_unsettled = state_.settled + 1;
    for (; next_deadline() <= now; pending_.erase(pending_.begin()))
      state_.settled = pending_.front().last;
    if (std::exchange(has_new_interruption_, false)) return 0;
    if (state_.settled < first_unsettled) return std::nullopt;
    return state_.interrupted < first_unsettled ? first_unsettled : 0;
  }

  base::time_point next_deadline() const noexcept {
    return pending_.empty() ? base::never : pending_.front().due;
  }
  const token_state& state() const noexcept { return state_; }

 private:
  static constexpr int max_events_per_period = 30;

  /// The revisions up to `last` settle at `due`.
  struct timer {
    base::time_point due;
    revision last = 0;
  };

  const base::duration time_;
  token_state state_;
  revision published_ = 0;
  bool has_new_interruption_ = false;
  std::vector<timer> pending_;  ///< The earliest comes first.
};

}  // namespace lifering::cluster_detail
