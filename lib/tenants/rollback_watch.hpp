// Detects that the state store has lost writes, even if no request reads an affected record. A
// database loses its newest writes first, so it is enough to read back (probe) one recent save at
// regular intervals. We choose a save from before the previous probe, because a save that was made
// after the loss would still be there.
#pragma once

#include <chrono>
#include <optional>
#include <utility>

#include "base/time.hpp"
#include "tenants/holder.hpp"

namespace lifering::tenants_detail {

/// Chooses recent saves to read back, in order to detect that the state store has lost writes.
class rollback_watch {
 public:
  static constexpr std::chrono::seconds interval{2};  ///< The time between two probes.

  /// Reports a save that the store has acknowledged.
  void saved(const record_version& latest) {
    latest_ = latest;
    if (!next_probed_) next_probed_ = latest;
  }
  /// Reports an error of the store, which may mean a failover. The last save before the error is
  /// the most likely to be lost, so the next probe reads that save back.
  void failed() {
    if (!std::exchange(has_store_failed_, true)) next_probed_ = latest_;
  }

  /// Forgets all saves after a loss has been reported, so that the loss counts only once.
  void reset() { next_probed_ = latest_ = std::nullopt; }

  /// Returns the record to load now, if any. probed() must follow.
  std::optional<record_version> next_probe(base::time_point now) {
    if (!next_probed_ || now < next_probe_at_) return std::nullopt;
    next_probe_at_ = base::never;
    return next_probed_;
  }

  /// Takes the result of reading `probed_save` back, and returns whether the store has lost that
  /// save.
  bool probed(const record_version& probed_save, const result<state_record>& found,
              base::time_point now) {
    next_probe_at_ = now + interval;
    if (!found) {
      failed();
      return false;
    }
    const bool is_lost = probed_save.is_lost_in(found.value);
    if (is_lost) reset();
    next_probed_ = latest_;
    has_store_failed_ = false;
    return is_lost;
  }

 private:
  std::optional<record_version> latest_;       ///< The newest save that the store has acknowledged.
  std::optional<record_version> next_probed_;  ///< The save that the next probe reads back.
  bool has_store_failed_ = false;     ///< A store call has failed since the last successful probe.
  base::time_point next_probe_at_{};  ///< When the next probe is due.
};

}  // namespace lifering::tenants_detail
