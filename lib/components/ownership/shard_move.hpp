// How far the move of one shard to another member has come, and whether the shard admits requests.
//
//     not_held --> open --> draining --> closing --> not_held
//                   ^          ^            | a key can't be released
//                   |          |            v
//                   +----------+-------- deferred
//
// A new request for a key of the shard proceeds only while the shard's *gate* is open. Otherwise it
// waits until the gate opens, until it can be forwarded to the next holder, or until it times out.
// The gate is open in the phases `open` and `deferred`, and closed in `not_held` and `closing`.
// Requests that have waited for their key to start also pass the closed gate of a draining shard.
//
// In the phase `draining` the gate alternates. Closing it for the whole time could deadlock: a
// running request in shard A may wait for a new request to shard B, and one in B for a new request
// to A. The periods are random, so one of the shards soon admits requests while the other blocks.
// A request that is admitted then is *late*. After half of the drain time, the gate stays closed.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>

#include "base/rng.hpp"
#include "base/time.hpp"

namespace lifering::ownership_detail {

enum class shard_phase : std::uint8_t {
  not_held,
  open,
  draining,  ///< The shard has to move, and waits for its running requests to end.
  closing,   ///< Its keys are being released.
  /// One key can't be released. Until that succeeds, the shard is both served and still moving.
  deferred,
};

class shard_move {
 public:
  shard_phase phase() const { return phase_; }
  bool is_served() const { return phase_ == shard_phase::open || phase_ == shard_phase::deferred; }
  bool is_moving() const { return phase_ != shard_phase::open && phase_ != shard_phase::not_held; }
  bool is_gate_closed() const { return is_gate_closed_; }
  /// When the phase began, or when the move last made progress.
  base::time_point since() const { return since_; }
  /// The key that defers the move, or null.
  const std::string* unreleased_key() const { return unreleased_key_; }

  /// For the phase `deferred`, pass the key that can't be released.
  void set_phase(shard_phase phase, base::time_point now,
                 const std::string* unreleased_key = nullptr) {
    phase_ = phase;
    since_ = gate_toggles_at_ = now;
    gate_toggles_ = 0;
    unreleased_key_ = unreleased_key;
    is_gate_closed_ = phase == shard_phase::not_held || phase == shard_phase::closing;
    if (!is_moving()) slowest_release_ = {};
  }

  // The phase `draining`. `limit` is the drain time: how long it waits for running requests.

  /// Whether the shard is draining, but is not yet waiting for long requests.
  bool has_just_begun() const { return phase_ == shard_phase::draining && gate_toggles_ <= 1; }

  /// When we stop waiting. If a late request is still running at the end of `limit`, we wait half
  /// of `limit` longer for it. `has_late_requests()` is called only if needed.
  base::time_point drain_deadline(base::duration limit, base::time_point now,
                                  auto has_late_requests) const {
    const base::time_point end = since_ + limit;
    return now >= end && has_late_requests() ? end + limit / 2 : end;
  }

  /// When to call toggle_gate().
  base::time_point gate_toggles_at() const { return gate_toggles_at_; }
  void toggle_gate(base::duration limit, base::time_point now, base::rng& random) {
    const base::time_point half_time = since_ + limit / 2;
    const base::duration period = first_gate_period * (1U << std::min(gate_toggles_ / 2, 4U));
    const base::duration spread(
        static_cast<std::int64_t>(random.below(static_cast<std::uint64_t>(period.count()))));
    gate_toggles_at_ =
        now >= half_time ? base::never : std::min(half_time, now + period / 2 + spread);
    ++gate_toggles_;
    is_gate_closed_ = !is_gate_closed_ || now >= half_time;
  }

  // The phase `closing`.

  /// When the move is deferred unless it makes progress. The duration of the slowest `release` is
  /// added, so that even a shard whose keys are slow to release moves eventually.
  base::time_point closing_deadline(base::duration release_timeout) const {
    return since_ + release_timeout + slowest_release_;
  }
  void restart_closing_timeout(base::time_point now) {
    if (phase_ == shard_phase::closing) since_ = now;
  }
  /// One of the shard's keys was released, which took the time `took`.
  void note_release(base::duration took, base::time_point now) {
    restart_closing_timeout(now);
    if (phase_ != shard_phase::open) slowest_release_ = std::max(slowest_release_, took);
  }

  /// Keeps the shard on this member until then, even if it has no keys left.
  void hold_until(base::time_point end) { held_until_ = end; }
  base::time_point held_until() const { return held_until_; }

 private:
  /// The gate first closes for about this long. The later periods grow.
  static constexpr base::duration first_gate_period = std::chrono::milliseconds{80};

  shard_phase phase_ = shard_phase::not_held;
  bool is_gate_closed_ = true;
  unsigned gate_toggles_ = 0;  ///< How often toggle_gate() was called in this phase.
  base::time_point since_{};
  base::time_point gate_toggles_at_{};
  base::time_point held_until_{};
  base::duration slowest_release_{};  ///< The slowest successful `release` in the current move.
  const std::string* unreleased_key_ = nullptr;
};

}  // namespace lifering::ownership_detail
