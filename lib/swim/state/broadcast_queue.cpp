#include "swim/state/broadcast_queue.hpp"

#include <algorithm>

namespace lifering::swim {

void broadcast_queue::put(const broadcast& content) {
  entries_.push_back({content, size_bound(content)});
  bytes_ += entries_.back().bytes;
  ++waiting_;
  ++fresh_;
  ++generation_;
  while (entries_.size() > kept_max || bytes_ > bytes_max) {
    const entry& oldest = entries_.front();
    bytes_ -= oldest.bytes;
    if (oldest.waits) --waiting_;
    if (oldest.sent == 0) --fresh_;
    entries_.erase(entries_.begin());
  }
}

void broadcast_queue::take(std::size_t budget, unsigned limit, std::vector<broadcast>& out) {
  if (waiting_ == 0) return;
  order_.clear();
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    if (entries_[i].waits) order_.push_back(i);
  }
  std::ranges::stable_sort(order_, {}, [this](std::size_t index) { return entries_[index].sent; });
  for (const std::size_t index : order_) {
    entry& e = entries_[index];
    if (e.bytes > budget) continue;
    budget -= e.bytes;
    out.push_back(e.content);
    if (e.sent++ == 0) --fresh_;
    if (e.sent >= limit) {
      e.waits = false;
      --waiting_;
    }
  }
}

}  // namespace lifering::swim
