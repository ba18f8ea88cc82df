// A doubly linked list whose elements live in an array that the caller owns. The links are
// positions in that array (slots), which take less memory than pointers.
#pragma once

#include <limits>

namespace lifering::base {

/// The links that each element holds.
template <class Slot>
struct slot_links {
  static constexpr Slot none = std::numeric_limits<Slot>::max();

  Slot before = none;
  Slot after = none;
};

/// The list stores only its first and last slot. The caller passes `links_of(slot)`, which returns
/// a reference to the links inside that element. All operations are O(1).
///
/// Not thread-safe.
template <class Slot>
class slot_list {
 public:
  static constexpr Slot none = slot_links<Slot>::none;

  Slot back() const noexcept { return back_; }

  template <class LinksOf>
  void push_front(Slot slot, LinksOf links_of) noexcept {
    links_of(slot) = {none, front_};
    (front_ == none ? back_ : links_of(front_).before) = slot;
    front_ = slot;
  }

  template <class LinksOf>
  void erase(Slot slot, LinksOf links_of) noexcept {
    const slot_links<Slot> links = links_of(slot);
    (links.before == none ? front_ : links_of(links.before).after) = links.after;
    (links.after == none ? back_ : links_of(links.after).before) = links.before;
  }

 private:
  Slot front_ = none;
  Slot back_ = none;
};

}  // namespace lifering::base
