#include "swim/membership/flap_damping.hpp"

#include <algorithm>
#include <utility>

namespace lifering::swim {

void flap_damping::on_declared_failed() {
  if (!std::exchange(has_seen_local_fault_, false)) return;
  const base::duration memory = 5 * shared_.timing.flap_damping_time;
  const bool is_repeated = std::exchange(failed_at_, shared_.now()) > shared_.now() - memory;
  const bool is_spare = can_be_spared();
  end_ = is_spare ? shared_.now() + shared_.timing.flap_damping_time : shared_.now();
  if (is_active_ || !is_repeated || !is_spare) return;
  ++shared_.counters.flap_dampings;
  is_active_ = true;
}

void flap_damping::update(base::time_point last_accepted) {
  if (!is_active_) return;
  const bool has_view_changed = shared_.view_changed_at() == shared_.now();
  if (has_view_changed && !can_be_spared()) end_ = std::min(end_, shared_.now());
  if (last_accepted >= end_ || shared_.peer_count() == 0) is_active_ = false;
}

void flap_damping::reset() noexcept {
  is_active_ = false;
  failed_at_ = base::time_point::min();
}

bool flap_damping::can_be_spared() const {
  // More than three peers must serve for each member that doesn't, including this one.
  return shared_.lowest_ring_score(
             [](const record& peer) { return peer.phase == member_phase::serving ? 1 : -3; }) > 3;
}

}  // namespace lifering::swim
