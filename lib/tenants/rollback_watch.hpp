// Notices a state store that has gone back in time, even if no request meets a record that it has
// lost. A database loses its newest writes first, so it is enough to look for our latest one.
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
    if (!is_in_doubt_) latest_ = latest;
  }
  /// A failover shows as an error first. Saves after it say nothing about those before it.
  void failed() { is_in_doubt_ = latest_.has_value(); }

  /// Returns the record to load now, if any. probed() must follow.
  std::optional<mark> next_probe(base::time_point now) {
    if (!latest_ || now < next_) return std::nullopt;
    next_ = base::never;
    return latest_;
  }

  /// Returns whether the store has lost that record.
  bool probed(const mark& sought, const result<state_record>& found, base::time_point now) {
    next_ = now + interval;
    is_in_doubt_ = !found;
    const bool is_lost = found && sought.is_lost_in(found.value);
    if (is_lost) latest_.reset();
    return is_lost;
  }

 private:
  std::optional<mark> latest_;
  bool is_in_doubt_ = false;
  base::time_point next_{};
};

}  // namespace lifering::tenants_detail
