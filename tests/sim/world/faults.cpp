#include "sim/world/faults.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::sim {

faults::faults(member_id member_count) : per_member_(member_count + std::size_t{1}) {}

faults::cut_handle faults::cut(base::time_point, member_set from, member_set to, protocol what,
                               passage instead) {
  cuts_.push_back({std::move(from), std::move(to), what, instead, std::nullopt});
  active_cuts_.push_back(cuts_.size() - 1);
  return cuts_.size() - 1;
}

void faults::end_cut(base::time_point now, cut_handle which) {
  LIFERING_CHECK(which < cuts_.size());
  if (std::erase(active_cuts_, which) != 0) cuts_[which].ended = now;
}

passage faults::path(member_id from, member_id to, protocol what) const noexcept {
  passage found = passage::open;
  if (from == to) return found;
  for (const cut_handle i : active_cuts_) {
    const one_way& item = cuts_[i];
    const bool concerns = item.what == protocol::all || item.what == what;
    if (!concerns || !item.from.contains(from) || !item.to.contains(to)) continue;
    if (item.instead == passage::dropped) return passage::dropped;
    found = item.instead;
  }
  return found;
}

void faults::set_loss_out(base::time_point now, member_id member, ppm loss) {
  set_loss(now, per_member_[member], per_member_[member].loss_out, loss);
}

void faults::set_loss_in(base::time_point now, member_id member, ppm loss) {
  set_loss(now, per_member_[member], per_member_[member].loss_in, loss);
}

void faults::set_loss(base::time_point now, state& of, ppm& slot, ppm loss) {
  LIFERING_CHECK(loss <= certain);
  if ((slot > 0) != (loss > 0)) of.lossy.set(now, loss > 0);
  slot = loss;
}

void faults::heal(base::time_point now) {
  while (!active_cuts_.empty())
    end_cut(now, active_cuts_.back());
  for (auto& member : per_member_) {
    set_loss(now, member, member.loss_out, 0);
    set_loss(now, member, member.loss_in, 0);
  }
}

void faults::is_stalled(base::time_point now, member_id member, bool is) {
  per_member_[member].is_stalled.set(now, is);
}

void faults::stopped(base::time_point now, member_id member, bool is) {
  per_member_[member].stopped.set(now, is);
}

void faults::fault_period::set(base::time_point now, bool on) {
  if (on) {
    ++active;
  } else {
    LIFERING_CHECK(active > 0);
    --active;
    ended = now;
  }
}

bool faults::fault_period::within(base::time_point now, base::duration window) const noexcept {
  return active > 0 || (ended && now - *ended <= window);
}

bool faults::excuses(base::time_point now, member_id observer, member_id subject) const noexcept {
  const auto disturbed = [&](const state& member) {
    return member.lossy.within(now, excuse_time) || member.is_stalled.within(now, excuse_time);
  };
  if (disturbed(per_member_[observer]) || disturbed(per_member_[subject])) return true;
  if (per_member_[subject].stopped.within(now, excuse_time)) return true;
  return std::any_of(cuts_.begin(), cuts_.end(), [&](const one_way& item) {
    if (item.what != protocol::all || item.instead != passage::dropped) return false;
    const bool lately = !item.ended || now - *item.ended <= excuse_time;
    return lately && ((item.from.contains(observer) && item.to.contains(subject)) ||
                      (item.from.contains(subject) && item.to.contains(observer)));
  });
}

bool faults::calm() const noexcept {
  return active_cuts_.empty() &&
         std::all_of(per_member_.begin(), per_member_.end(), [](const state& member) {
           return member.lossy.active == 0 && member.is_stalled.active == 0;
         });
}

}  // namespace lifering::sim
