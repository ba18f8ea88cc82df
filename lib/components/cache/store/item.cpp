#include "cache/store/item.hpp"

#include "base/check.hpp"

namespace lifering::cache_detail {

void item_heap::add(item& added, base::time_point time) {
  LIFERING_CHECK(slots_.size() < UINT32_MAX);
  slots_.emplace_back();
  sift(slots_.size() - 1, {time, &added});
}

void item_heap::remove(item& removed) noexcept {
  const slot last = slots_.back();
  slots_.pop_back();
  if (last.entry != &removed) sift(removed.*position_, last);
}

// Stores `moving` in the heap, starting at the vacant index `hole` and sifting up or down until the
// heap is in order.
void item_heap::sift(std::size_t hole, slot moving) noexcept {
  const auto fill_hole_from = [&](std::size_t from) {
    slots_[hole] = slots_[from];
    slots_[hole].entry->*position_ = static_cast<std::uint32_t>(hole);
    hole = from;
  };
  while (hole > 0 && moving.time < slots_[(hole - 1) / 2].time)
    fill_hole_from((hole - 1) / 2);
  for (std::size_t child = 2 * hole + 1; child < slots_.size(); child = 2 * hole + 1) {
    if (child + 1 < slots_.size() && slots_[child + 1].time < slots_[child].time) ++child;
    if (moving.time <= slots_[child].time) break;
    fill_hole_from(child);
  }
  slots_[hole] = moving;
  moving.entry->*position_ = static_cast<std::uint32_t>(hole);
}

}  // namespace lifering::cache_detail
