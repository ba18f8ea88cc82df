#include "wire/encryption/replay_guard.hpp"

#include <algorithm>
#include <utility>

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
  const auto kept_end = std::remove_if(kept_.begin(), kept_.begin() + count_,
                                       [&](std::uint16_t low) { return full(low) <= new_floor; });
  count_ = static_cast<std::uint8_t>(kept_end - kept_.begin());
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
    added = (unverified_.oldest != none ? unverified_ : verified_).oldest;
    unlink(added);
    index_.erase(added, id_in);
  }
  instances_[added] = instance();
  instances_[added].id = id;
  index_.insert(added, id_in);
  link(added);
  return added;
}

/// Makes the sender the newest of its list.
void replay_guard::link(slot which) {
  instance& sender = instances_[which];
  lru_list& list = sender.verified ? verified_ : unverified_;
  sender.newer = none;
  sender.older = std::exchange(list.newest, which);
  (sender.older == none ? list.oldest : instances_[sender.older].newer) = which;
}

void replay_guard::unlink(slot which) {
  const instance& sender = instances_[which];
  lru_list& list = sender.verified ? verified_ : unverified_;
  (sender.newer == none ? list.newest : instances_[sender.newer].older) = sender.older;
  (sender.older == none ? list.oldest : instances_[sender.older].newer) = sender.newer;
}

void replay_guard::mark_verified(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  const auto id = swim::hash_name_and_epoch(name, epoch);
  slot which = find(id);
  if (which == none) which = add(id);
  instance& sender = instances_[which];
  if (sender.verified) return;
  sender.window.begin_after(number);
  unlink(which);
  sender.verified = true;
  link(which);
}

void replay_guard::vouch(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  // If all entries are verified, the sender is either verified already or would evict another one.
  const bool is_full_of_verified =
      instances_.size() == instances_max_ && unverified_.oldest == none;
  if (!is_full_of_verified) mark_verified(name, epoch, number);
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
