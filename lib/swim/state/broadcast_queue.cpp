#include "swim/state/broadcast_queue.hpp"

#include <algorithm>

namespace lifering::swim {

void broadcast_queue::put(const broadcast& content) {
  entries_.push_back({content, size_bound(content)});
  bytes_ += entries_.back().bytes;
  ++waiting_;
  ++never_sent_;
  ++generation_;
  while (entries_.size() > kept_max || bytes_ > bytes_max) {
    const entry& oldest = entries_.front();
    bytes_ -= oldest.bytes;
    if (oldest.is_waiting) --waiting_;
    if (oldest.times_sent == 0) --never_sent_;
    entries_.erase(entries_.begin());
  }
}

void broadcast_queue::take(std::size_t budget, unsigned limit, std::vector<broadcast>& out) {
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
    out.push_back(chosen.content);
    if (chosen.times_sent++ == 0) --never_sent_;
    if (chosen.times_sent >= limit) {
      chosen.is_waiting = false;
      --waiting_;
    }
  }
}

}  // namespace lifering::swim
