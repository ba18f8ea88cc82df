#include "swim/state/broadcast_queue.hpp"

#include <algorithm>

namespace lifering::swim {

broadcast broadcast_queue::entry::as_of(base::time_point now) const {
  broadcast result = content;
  result.age_ms = age_ms(now);
  return result;
}

std::size_t broadcast_queue::size_at_any_age(const broadcast& content) noexcept {
  return size_bound(content, ~std::uint64_t{0});
}

void broadcast_queue::put(const broadcast& content, bool is_own, base::time_point now) {
  entries_.push_back({content, now, size_at_any_age(content), is_own});
  usage& used = is_own ? own_ : relayed_;
  ++used.count;
  used.bytes += entries_.back().bytes;
  ++waiting_;
  ++never_sent_;
  ++generation_;
  while (used.count > max_kept || relayed_.bytes > max_relayed_bytes) {
    const auto oldest = std::ranges::find(entries_, is_own, &entry::is_own);
    --used.count;
    used.bytes -= oldest->bytes;
    if (oldest->is_waiting) --waiting_;
    if (oldest->times_sent == 0) --never_sent_;
    entries_.erase(oldest);
  }
}

const broadcast_queue::entry* broadcast_queue::displaced_by_own() const noexcept {
  return own_.count < max_kept ? nullptr : &*std::ranges::find(entries_, true, &entry::is_own);
}

void broadcast_queue::take(std::size_t budget, unsigned limit, base::time_point now,
                           std::vector<broadcast>& out) {
  if (waiting_ == 0) return;
  send_order_.clear();
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    if (entries_[i].is_waiting) send_order_.push_back(i);
  }
  std::ranges::stable_sort(send_order_, {},
                           [this](std::size_t index) { return entries_[index].times_sent; });
  for (const std::size_t index : send_order_) {
    entry& chosen = entries_[index];
    if (chosen.bytes > budget) continue;
    budget -= chosen.bytes;
    out.push_back(chosen.as_of(now));
    if (chosen.times_sent++ == 0) --never_sent_;
    if (chosen.times_sent >= limit) {
      chosen.is_waiting = false;
      --waiting_;
    }
  }
}

}  // namespace lifering::swim
