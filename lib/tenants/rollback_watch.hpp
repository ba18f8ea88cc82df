// Notices a state store that has gone back in time, even if no request meets a record that it has
// lost. A database loses its newest writes first, so it is enough to look for one of our latest.
// But a save from after the loss proves nothing, so each probe picks the save for the next one.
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

  void saved(const mark& latest) {
    latest_ = latest;
    if (!sought_) sought_ = latest;
  }
  /// A failover shows as an error first, and may have lost only the very last save before it.
  void failed() {
    if (!std::exchange(is_in_doubt_, true)) sought_ = latest_;
  }

  /// A loss has been reported, and must not count again.
  void reset() { sought_ = latest_ = std::nullopt; }

  /// Returns the record to load now, if any. probed() must follow.
  std::optional<mark> next_probe(base::time_point now) {
    if (!sought_ || now < next_) return std::nullopt;
    next_ = base::never;
    return sought_;
  }

  /// Returns whether the store has lost that record.
  bool probed(const mark& sought, const result<state_record>& found, base::time_point now) {
    next_ = now + interval;
    if (!found) {
      failed();
      return false;
    }
    const bool is_lost = sought.is_lost_in(found.value);
    if (is_lost) reset();
    sought_ = latest_;
    is_in_doubt_ = false;
    return is_lost;
  }

 private:
  std::optional<mark> latest_;
  std::optional<mark> sought_;
  bool is_in_doubt_ = false;
  base::time_point next_{};
};

}  // namespace lifering::tenants_detail
