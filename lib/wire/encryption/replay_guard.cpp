#include "wire/encryption/replay_guard.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "swim/values/record.hpp"

namespace lifering::wire {

static_assert(replay_window::width <= UINT16_MAX, "the low bits of a kept number tell which it is");
static_assert(replay_window::kept_max <= UINT8_MAX);

/// Restores a sequence number from its low 16 bits. That is possible because all kept numbers are
/// within `width` of the highest.
std::uint64_t replay_window::full(std::uint16_t low) const noexcept {
  return highest_ - static_cast<std::uint16_t>(highest_ - low);
}

bool replay_window::accept(std::uint64_t number) noexcept {
  if (number <= floor()) return false;
  const auto kept_end = kept_.begin() + count_;
  if (number > highest_) {
    advance(number);
  } else if (std::find(kept_.begin(), kept_end, static_cast<std::uint16_t>(number)) != kept_end) {
    return false;
  }
  if (count_ == kept_max) forget_smallest();
  if (number <= floor()) return false;
  kept_[count_++] = static_cast<std::uint16_t>(number);
  return true;
}

void replay_window::advance(std::uint64_t number) noexcept {
  const std::uint64_t new_floor = std::max(floor(), number > width ? number - width : 0);
  std::uint8_t left = 0;
  for (std::uint8_t i = 0; i < count_; ++i) {
    if (full(kept_[i]) > new_floor) kept_[left++] = kept_[i];
  }
  count_ = left;
  highest_ = number;
  span_ = static_cast<std::uint16_t>(number - new_floor);
}

void replay_window::forget_smallest() noexcept {
  const auto kept_end = kept_.begin() + count_;
  const auto smallest = std::min_element(kept_.begin(), kept_end,
                                         [this](auto a, auto b) { return full(a) < full(b); });
  span_ = static_cast<std::uint16_t>(highest_ - full(*smallest));
  *smallest = kept_[--count_];
}

void replay_window::begin_after(std::uint64_t number) noexcept {
  highest_ = std::max(highest_, number);
  span_ = 0;
  count_ = 0;
}

replay_guard::replay_guard(std::size_t max) : instances_max_(max) {
  LIFERING_CHECK(max > 0 && max < none);
}

replay_guard::slot replay_guard::find(std::uint64_t id) const {
  return static_cast<slot>(
      index_.find(id, [&](std::uint32_t i) { return instances_[i].id == id; }));
}

bool replay_guard::accept(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  const auto id = swim::hash_name_and_epoch(name, epoch);
  if (const slot known = find(id); known != none) {
    unlink(known);
    link(known);
    return instances_[known].window.accept(number);
  }
  return number != 0 && instances_[add(id)].window.accept(number);
}

replay_guard::slot replay_guard::add(std::uint64_t id) {
  const auto id_in = [this](std::uint32_t which) { return instances_[which].id; };
  slot added;
  if (instances_.size() < instances_max_) {
    added = static_cast<slot>(instances_.size());
    instances_.emplace_back();
  } else {
    added = (unverified_.back() != none ? unverified_ : verified_).back();
    unlink(added);
    index_.erase(added, id_in);
  }
  instances_[added] = instance();
  instances_[added].id = id;
  index_.insert(added, id_in);
  link(added);
  return added;
}

void replay_guard::link(slot which) {
  list_of(instances_[which]).push_front(which, links_by_slot());
}

void replay_guard::unlink(slot which) {
  list_of(instances_[which]).erase(which, links_by_slot());
}

void replay_guard::mark_verified(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  const auto id = swim::hash_name_and_epoch(name, epoch);
  const slot known = find(id);
  mark_verified(known != none ? known : add(id), number);
}

void replay_guard::vouch(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  const auto id = swim::hash_name_and_epoch(name, epoch);
  const slot known = find(id);
  if (known == none && instances_.size() == instances_max_ && unverified_.back() == none) return;
  mark_verified(known != none ? known : add(id), number);
}

void replay_guard::mark_verified(slot which, std::uint64_t number) {
  instance& subject = instances_[which];
  if (subject.verified) return;
  subject.window.begin_after(number);
  unlink(which);
  subject.verified = true;
  link(which);
}

bool replay_guard::is_verified(std::string_view name, std::uint64_t epoch) const {
  const slot known = find(swim::hash_name_and_epoch(name, epoch));
  return known != none && instances_[known].verified;
}

std::uint64_t replay_guard::last_verified(std::string_view name, std::uint64_t epoch) const {
  const slot known = find(swim::hash_name_and_epoch(name, epoch));
  return known != none && instances_[known].verified ? instances_[known].window.highest() : 0;
}

}  // namespace lifering::wire
