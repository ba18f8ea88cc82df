// Detects that the state store has lost writes, even if no request reads an affected record. A
// database loses its newest writes first, so it is enough to probe for one of our latest saves. A
// save made after the loss would prove nothing, so each probe picks the save for the next probe.
#pragma once

#include <chrono>
#include <optional>
#include <utility>

#include "base/time.hpp"
#include "tenants/holder.hpp"

namespace lifering::tenants_detail {

class rollback_watch {
 public:
  static constexpr std::chrono::seconds interval{2};

  void saved(const record_version& latest) {
    latest_ = latest;
    if (!next_probed_) next_probed_ = latest;
  }
  /// Reports an error of the store. A failover may lose only the last save before such an error, so
  /// the next probe looks for that save.
  void failed() {
    if (!std::exchange(has_store_failed, true)) next_probed_ = latest_;
  }

  /// Forgets all saves after a loss has been reported, so that the loss counts only once.
  void reset() { next_probed_ = latest_ = std::nullopt; }

  /// Returns the record to load now, if any. probed() must follow.
  std::optional<record_version> next_probe(base::time_point now) {
    if (!next_probed_ || now < next_) return std::nullopt;
    next_ = base::never;
    return next_probed_;
  }

  /// Returns whether the store has lost that record.
  bool probed(const record_version& probed_save, const result<state_record>& found,
              base::time_point now) {
    next_ = now + interval;
    if (!found) {
      failed();
      return false;
    }
    const bool is_lost = probed_save.is_lost_in(found.value);
    if (is_lost) reset();
    next_probed_ = latest_;
    has_store_failed = false;
    return is_lost;
  }

 private:
  std::optional<record_version> latest_;
  std::optional<record_version> next_probed_;
  bool has_store_failed = false;
  base::time_point next_{};
};

}  // namespace lifering::tenants_detail
