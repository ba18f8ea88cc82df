#include "sim/world/faults.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::sim {

faults::faults(member_id member_count) : per_member_(member_count + std::size_t{1}) {}

faults::cut_handle faults::cut(base::time_point now, member_set from, member_set to, protocol what,
                               passage instead) {
  cuts_.push_back({std::move(from), std::move(to), what, instead, now, std::nullopt});
  on_change();
  active_cuts_.push_back(cuts_.size() - 1);
  return cuts_.size() - 1;
}

void faults::end_cut(base::time_point now, cut_handle which) {
  LIFERING_CHECK(which < cuts_.size());
  if (std::erase(active_cuts_, which) != 0) cuts_[which].ended = last_end_ = now;
  on_change();
}

passage faults::path(member_id from, member_id to, protocol what) const noexcept {
  passage found = passage::open;
  if (from == to) return found;
  for (const cut_handle i : active_cuts_) {
    const one_way& item = cuts_[i];
    const bool concerns = item.what == protocol::all || item.what == what;
    if (!concerns || !item.from.contains(from) || !item.to.contains(to)) continue;
    if (item.instead == passage::no_route) return passage::no_route;
    if (found != passage::dropped) found = item.instead;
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
  if ((slot > 0) != (loss > 0)) set(now, of.lossy, loss > 0);
  if (std::exchange(slot, loss) != loss) on_change();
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
  set(now, per_member_[member].is_stalled, is);
}

void faults::disturb(base::time_point now, member_id member) {
  is_stalled(now, member, true);
  is_stalled(now, member, false);
}

void faults::set(base::time_point now, fault_period& period, bool on) {
  period.set(now, on);
  on ? ++member_faults_ : --member_faults_;
  last_end_ = now;
  on_change();
}

void faults::stopped(base::time_point now, member_id member, bool is) {
  per_member_[member].stopped.set(now, is);
}

void faults::fault_period::set(base::time_point now, bool on) {
  if (on) {
    if (!within(now, excuse_time)) began = now;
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

bool faults::excuses(base::time_point now, member_id observer, member_id target) const noexcept {
  if (was_degraded(now, observer, excuse_time) || was_degraded(now, target, excuse_time))
    return true;
  if (per_member_[target].stopped.within(now, excuse_time)) return true;
  return std::any_of(cuts_.begin(), cuts_.end(), [&](const one_way& item) {
    if (item.what != protocol::all || item.instead == passage::rejected) return false;
    return item.is_recent(now) && ((item.from.contains(observer) && item.to.contains(target)) ||
                                   (item.from.contains(target) && item.to.contains(observer)));
  });
}

bool faults::is_fault_free() const noexcept {
  return active_cuts_.empty() && member_faults_ == 0;
}

bool faults::was_degraded(base::time_point now, member_id member,
                          base::duration time) const noexcept {
  const state& of = per_member_[member];
  return of.lossy.within(now, time) || of.is_stalled.within(now, time);
}

bool faults::was_cut(base::time_point since, member_id one, member_id other) const noexcept {
  return std::ranges::any_of(cuts_, [&](const one_way& item) {
    return item.has_lasted_until(since) && ((item.from.contains(one) && item.to.contains(other)) ||
                                            (item.from.contains(other) && item.to.contains(one)));
  });
}

bool faults::was_unaffected(base::time_point since, member_id member,
                            member_id faulty) const noexcept {
  const member_set alone(faulty);
  const auto touches_member = [&](const one_way& item) {
    return item.has_lasted_until(since) && item.from != alone && item.to != alone &&
           (item.from.contains(member) || item.to.contains(member));
  };
  return !was_degraded(since, member, {}) && std::ranges::none_of(cuts_, touches_member);
}

base::time_point faults::faulty_since(base::time_point now, member_id member) const noexcept {
  base::time_point first = base::never;
  for (const fault_period& period : {per_member_[member].lossy, per_member_[member].is_stalled})
    if (period.within(now, excuse_time)) first = std::min(first, period.began);
  const member_set alone(member);
  for (const one_way& item : cuts_) {
    if (item.is_recent(now) && (item.from == alone || item.to == alone))
      first = std::min(first, item.began);
  }
  return first;
}

bool faults::is_only_faulty_member(base::time_point now, member_id member) const noexcept {
  const member_set alone(member);
  const auto is_other_cut = [&](const one_way& item) {
    return item.is_recent(now) && item.from != alone && item.to != alone;
  };
  if (std::ranges::any_of(cuts_, is_other_cut)) return false;
  for (member_id other = 1; other < per_member_.size(); ++other)
    if (other != member && was_degraded(now, other, excuse_time)) return false;
  return true;
}

bool faults::was_rejected(base::time_point now, member_id member) const noexcept {
  return std::ranges::any_of(cuts_, [&](const one_way& item) {
    return item.is_recent(now) && item.instead == passage::rejected && item.from.contains(member);
  });
}

bool faults::has_had_send_errors(base::time_point now, member_id member) const noexcept {
  return std::ranges::any_of(cuts_, [&](const one_way& item) {
    return item.is_recent(now) && item.instead != passage::dropped && item.from.contains(member);
  });
}

bool faults::is_on_one_side(base::time_point now, member_id one, member_id other) const {
  std::vector<const one_way*> recent;
  for (const one_way& item : cuts_) {
    if (!item.is_recent(now)) continue;
    if (item.what != protocol::all || item.instead == passage::rejected) return false;
    recent.push_back(&item);
  }
  if (recent.size() != 2 || recent[0]->from != recent[1]->to || recent[0]->to != recent[1]->from)
    return false;
  const one_way& cut = *recent[0];
  for (member_id each = 1; each < per_member_.size(); ++each) {
    if (cut.from.contains(each) == cut.to.contains(each) || was_degraded(now, each, excuse_time))
      return false;
  }
  return cut.from.contains(one) == cut.from.contains(other);
}

}  // namespace lifering::sim
