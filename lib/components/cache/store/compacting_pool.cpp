#include "cache/store/compacting_pool.hpp"

#include <algorithm>
#include <new>

#include "base/check.hpp"

namespace lifering::cache_detail {
namespace {

// The size classes are 16 bytes apart up to 512 bytes. Above that, each doubling has 16 classes, so
// a slot is at most a sixteenth larger than its object.
using class_steps = growing_steps<4>;
constexpr std::size_t class_unit = 16;

std::size_t class_of(std::size_t size) {
  return class_steps::step_of((size - 1) / class_unit);
}

}  // namespace

[[gnu::no_sanitize_address]] bool compacting_pool::is_hole(const void* slot) const noexcept {
  return static_cast<const hole*>(slot)->pool == this;
}

[[gnu::no_sanitize_address]] void compacting_pool::add_hole(size_class& owner,
                                                            void* slot) noexcept {
  hole* const added = new (slot) hole{this, nullptr, owner.first_hole};
  if (added->next != nullptr) added->next->previous = added;
  owner.first_hole = added;
  hole_bytes_ += owner.slots.slot_size();
  poison(slot, owner.slots.slot_size());
}

[[gnu::no_sanitize_address]] void* compacting_pool::take_hole(size_class& owner,
                                                              void* slot) noexcept {
  const hole* const taken = static_cast<hole*>(slot);
  (taken->previous != nullptr ? taken->previous->next : owner.first_hole) = taken->next;
  if (taken->next != nullptr) taken->next->previous = taken->previous;
  hole_bytes_ -= owner.slots.slot_size();
  unpoison(slot, owner.slots.slot_size());
  return slot;
}

void* compacting_pool::allocate(std::size_t size) noexcept try {
  LIFERING_CHECK(size >= sizeof(hole));
  const std::size_t index = class_of(size);
  while (classes_.size() <= index)
    classes_.push_back({slot_stack(class_steps::start_of(classes_.size() + 1) * class_unit)});
  size_class& owner = classes_[index];
  return owner.first_hole != nullptr ? take_hole(owner, owner.first_hole) : owner.slots.push();
} catch (const std::bad_alloc&) {
  return nullptr;
}

void compacting_pool::release(void* object, std::size_t size) noexcept {
  add_hole(classes_[class_of(size)], object);
}

// The classes take turns. Otherwise a busy class could shrink every time, while a disused one keeps
// its holes.
void compacting_pool::compact(std::size_t max_hole_bytes, std::size_t enough_bytes,
                              const mover& move) {
  const std::size_t goal =
      std::max(max_hole_bytes, hole_bytes_ - std::min(hole_bytes_, enough_bytes));
  while (hole_bytes_ > goal) {
    if (++turn_ >= classes_.size()) turn_ = 0;
    size_class& owner = classes_[turn_];
    for (; owner.first_hole != nullptr && hole_bytes_ > goal; owner.slots.pop()) {
      void* const last = owner.slots[owner.slots.size() - 1];
      if (is_hole(last)) {
        take_hole(owner, last);
      } else {
        move(last, take_hole(owner, owner.first_hole));
      }
    }
  }
}

}  // namespace lifering::cache_detail
