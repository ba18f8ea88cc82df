#include "cache/store/item.hpp"

#include "base/check.hpp"

namespace lifering::cache_detail {

bool item_heap::add(item& added, base::time_point time) noexcept {
  LIFERING_CHECK(slots_.size() < UINT32_MAX);
  if (slots_.push() == nullptr) return false;
  sift(slots_.size() - 1, {time, &added});
  return true;
}

void item_heap::remove(item& removed) noexcept {
  const slot last = at(slots_.size() - 1);
  slots_.pop();
  if (last.entry != &removed) sift(removed.*position_, last);
}

// Stores `moving` in the heap, starting at the vacant index `hole` and sifting up or down until the
// heap is in order.
void item_heap::sift(std::size_t hole, slot moving) noexcept {
  slot* vacant = &at(hole);
  const auto fill_hole_from = [&](std::size_t index, slot* from) {
    *vacant = *from;
    vacant->entry->*position_ = static_cast<std::uint32_t>(hole);
    hole = index;
    vacant = from;
  };
  while (hole > 0) {
    slot* const parent = &at((hole - 1) / 2);
    if (parent->time <= moving.time) break;
    fill_hole_from((hole - 1) / 2, parent);
  }
  for (std::size_t index = 2 * hole + 1; index < slots_.size(); index = 2 * hole + 1) {
    slot* child = &at(index);
    if (index + 1 < slots_.size() && at(index + 1).time < child->time) child = &at(++index);
    if (moving.time <= child->time) break;
    fill_hole_from(index, child);
  }
  *vacant = moving;
  moving.entry->*position_ = static_cast<std::uint32_t>(hole);
}

}  // namespace lifering::cache_detail
