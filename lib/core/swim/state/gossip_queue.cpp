#include "swim/state/gossip_queue.hpp"

#include <algorithm>

#include "base/check.hpp"

namespace lifering::swim {
namespace {

/// The share of a packet that is reserved for each gossip_class, in per cent. What a class does not
/// use goes to the others, the most urgent first. Evidence: the scenario drain-during-joins.
constexpr std::array<std::size_t, gossip_classes> reserved_percent{15, 20, 15, 15, 15, 10};

}  // namespace

update gossip_queue::entry::next_update() const {
  update result{.kind = kind, .record = record, .incarnation = incarnation};
  result.accuser_count = accuser_count;
  result.is_forced = is_forced;
  result.has_exited = has_exited;
  if (!accusers.empty()) accusers[times_sent % accusers.size()].write_to(result);
  return result;
}

void gossip_queue::put(member_index target, gossip_class kind, const update& item) {
  LIFERING_CHECK(item.record != nullptr);
  if (target >= by_member_.size()) by_member_.resize(target + 1);
  remove(target);
  if (size_bound(item) > max_update_size_) return;
  if (spare_.empty()) spare_.emplace_back();
  const auto added = spare_.begin();
  added->record = item.record;
  added->incarnation = item.incarnation;
  added->accuser_count = item.accuser_count;
  added->bytes = static_cast<std::uint32_t>(size_bound(item));
  added->target = target;
  added->times_sent = 0;
  added->kind = item.kind;
  added->is_forced = item.is_forced;
  added->has_exited = item.has_exited;
  added->urgency = static_cast<std::uint8_t>(kind);
  added->accusers.clear();
  if (!item.accuser.empty()) {
    added->accusers.push_back(
        {item.accuser, item.accuser_epoch, item.port_closed, item.unreachable});
  }
  list& unsent = list_of(*added);
  unsent.splice(unsent.begin(), spare_, added);
  by_member_[target] = added;
  ++size_;
  ++never_sent_;
  ++generation_;
  ++counts_[added->urgency];
}

bool gossip_queue::add_accuser(member_index target, const accuser& accused_by) {
  if (target >= by_member_.size() || !by_member_[target]) return false;
  const auto item = *by_member_[target];
  if (gossip_class{item->urgency} != gossip_class::suspicion ||
      item->accusers.size() >= suspicion::max_accusers) {
    return false;
  }
  list& unsent = lists_[item->urgency].front();
  unsent.splice(unsent.begin(), list_of(*item), item);
  if (item->times_sent != 0) ++never_sent_;
  ++generation_;
  item->times_sent = 0;
  // Put the new accuser first, so that the next transmission names it. `bytes` must be large enough
  // for the accuser with the longest name.
  item->accusers.insert(item->accusers.begin(), accused_by);
  item->bytes = std::max(item->bytes, static_cast<std::uint32_t>(size_bound(item->next_update())));
  return true;
}

void gossip_queue::remove(member_index target) noexcept {
  if (target >= by_member_.size() || !by_member_[target]) return;
  const auto item = *by_member_[target];
  drop(list_of(*item), item);
}

std::size_t gossip_queue::take(std::size_t budget, unsigned limit, member_index except,
                               std::vector<update>& out) {
  if (limit < limit_) drop_exhausted(limit);  // The limit falls when the cluster shrinks.
  limit_ = limit;
  if (size_ == 0) return 0;
  std::size_t used = 0;
  for (std::size_t urgency = 0; urgency < gossip_classes; ++urgency) {
    const std::size_t share = std::min(budget * reserved_percent[urgency] / 100, budget - used);
    used += take_class(urgency, share, except, out);
  }
  for (std::size_t urgency = 0; urgency < gossip_classes && used < budget; ++urgency)
    used += take_class(urgency, budget - used, except, out);
  while (!taken_.empty()) {
    if (taken_.front().times_sent >= limit) {
      drop(taken_, taken_.begin());
    } else {
      list& next = list_of(taken_.front());
      next.splice(next.end(), taken_, taken_.begin());
    }
  }
  LIFERING_CHECK(used <= budget);
  return used;
}

std::size_t gossip_queue::take_class(std::size_t urgency, std::size_t budget, member_index except,
                                     std::vector<update>& out) {
  if (counts_[urgency] == 0) return 0;
  std::size_t used = 0;
  unsigned too_large = 0;
  for (list& entries : lists_[urgency]) {
    for (auto next = entries.begin(); next != entries.end();) {
      const auto item = next++;
      if (item->target == except) continue;
      if (used + item->bytes > budget) {
        // A smaller update may still fit, but a long search isn't worth it.
        if (++too_large == 4) return used;
        continue;
      }
      out.push_back(item->next_update());
      used += item->bytes;
      if (item->times_sent++ == 0) --never_sent_;
      taken_.splice(taken_.end(), entries, item);
    }
  }
  return used;
}

void gossip_queue::peek(std::size_t budget, std::vector<update>& out) const {
  for (const auto& lists : lists_) {
    for (const list& entries : lists) {
      for (const entry& item : entries) {
        if (item.bytes > budget) return;
        budget -= item.bytes;
        out.push_back(item.next_update());
      }
    }
  }
}

/// Drops the entries of one class that were sent `limit` times or more.
void gossip_queue::drop_exhausted(std::vector<list>& lists, unsigned limit) noexcept {
  for (std::size_t times_sent = limit; times_sent < lists.size(); ++times_sent) {
    while (!lists[times_sent].empty())
      drop(lists[times_sent], lists[times_sent].begin());
  }
}

void gossip_queue::drop_exhausted(unsigned limit) noexcept {
  for (auto& lists : lists_)
    drop_exhausted(lists, limit);
}

gossip_queue::list& gossip_queue::list_of(const entry& item) {
  static_assert(std::is_nothrow_move_constructible_v<list>, "resizing must keep iterators valid");
  auto& lists = lists_[item.urgency];
  if (lists.size() <= item.times_sent) lists.resize(item.times_sent + std::size_t{1});
  return lists[item.times_sent];
}

void gossip_queue::drop(list& from, list::iterator item) noexcept {
  LIFERING_CHECK(by_member_[item->target] == item);
  by_member_[item->target].reset();
  --counts_[item->urgency];
  --size_;
  if (item->times_sent == 0) --never_sent_;
  item->record.reset();
  spare_.splice(spare_.begin(), from, item);
  if (spare_.size() > max_spare) spare_.pop_back();
}

}  // namespace lifering::swim
