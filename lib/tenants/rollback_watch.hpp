// Detects that the state store has lost writes, even if no request reads an affected record. A
// database loses its newest writes first, so it is enough to read back (probe) the newest record
// that this member has saved or loaded. We choose one from before the previous probe, because a
// save that was made after the loss would still be there.
#pragma once

#include <optional>
#include <utility>

#include "tenants/holder.hpp"

namespace lifering::tenants_detail {

/// Chooses the records to read back, in order to detect that the state store has lost writes.
class rollback_watch {
 public:
  enum class finding {
    nothing,
    loss,
    /// The record is gone, but may have expired. We then have no record to watch, so the tenants
    /// must be loaded again.
    unknown
  };

  /// Reports a save that the store has acknowledged.
  void saved(const record_version& latest) {
    latest_ = latest;
    if (!next_probed_) next_probed_ = latest;
  }
  /// Reports a load.
  void loaded(const record_version& found) {
    if (found.version > (latest_ ? latest_->version : 0)) saved(found);
  }
  /// Reports an error of the store, which may mean a failover. The last save before the error is
  /// the most likely to be lost, so the next probe reads that save back.
  void failed() {
    if (!std::exchange(has_store_failed_, true)) next_probed_ = latest_;
  }

  /// Forgets all records when the tenants are loaded again, so that a loss counts only once.
  void reset() { next_probed_ = latest_ = std::nullopt; }

  /// The record to load next, if any.
  const std::optional<record_version>& next_probe() const { return next_probed_; }

  /// Takes the result of reading `expected` back.
  finding probed(const record_version& expected, const state_record& found) {
    has_store_failed_ = false;
    if (found.version < expected.version) {
      reset();
      return expected.is_lost_in(found) ? finding::loss : finding::unknown;
    }
    if (latest_ && latest_->version == found.version && latest_->kept_until != store_time{})
      latest_->kept_until = found.time + state_store::empty_record_time / 2;
    next_probed_ = latest_;
    return finding::nothing;
  }

 private:
  std::optional<record_version> latest_;       ///< The newest record that we know of.
  std::optional<record_version> next_probed_;  ///< The record that the next probe reads back.
  bool has_store_failed_ = false;  ///< A store call has failed since the last successful probe.
};

}  // namespace lifering::tenants_detail
