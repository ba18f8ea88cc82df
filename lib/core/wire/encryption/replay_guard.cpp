#include "wire/encryption/replay_guard.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "swim/values/record.hpp"

namespace lifering::wire {

static_assert(replay_window::width <= UINT16_MAX, "16 bits must identify a number in the window");
static_assert(replay_window::max_recent <= UINT8_MAX);

/// Restores a sequence number from its low 16 bits. That is possible because all kept numbers are
/// within `width` of the highest.
std::uint64_t replay_window::full_number(std::uint16_t low) const noexcept {
  return highest_ - static_cast<std::uint16_t>(highest_ - low);
}

bool replay_window::accept(std::uint64_t number) noexcept {
  if (number <= floor()) return false;
  const auto recent_end = recent_.begin() + count_;
  if (number > highest_) {
    advance(number);
  } else if (std::find(recent_.begin(), recent_end, static_cast<std::uint16_t>(number)) !=
             recent_end) {
    return false;
  }
  if (count_ == max_recent) evict_smallest();
  if (number <= floor()) return false;
  recent_[count_++] = static_cast<std::uint16_t>(number);
  return true;
}

void replay_window::advance(std::uint64_t number) noexcept {
  const std::uint64_t new_floor = std::max(floor(), number > width ? number - width : 0);
  const auto recent_end =
      std::remove_if(recent_.begin(), recent_.begin() + count_,
                     [&](std::uint16_t low) { return full_number(low) <= new_floor; });
  count_ = static_cast<std::uint8_t>(recent_end - recent_.begin());
  highest_ = number;
  window_size_ = static_cast<std::uint16_t>(number - new_floor);
}

void replay_window::evict_smallest() noexcept {
  const auto recent_end = recent_.begin() + count_;
  const auto smallest = std::min_element(recent_.begin(), recent_end, [this](auto a, auto b) {
    return full_number(a) < full_number(b);
  });
  window_size_ = static_cast<std::uint16_t>(highest_ - full_number(*smallest));
  *smallest = recent_[--count_];
}

void replay_window::begin_after(std::uint64_t number) noexcept {
  highest_ = std::max(highest_, number);
  window_size_ = 0;
  count_ = 0;
}

replay_guard::replay_guard(std::size_t max) : max_senders_(max) {
  LIFERING_CHECK(max > 0 && max < none);
}

replay_guard::slot replay_guard::find(std::uint64_t id) const {
  return static_cast<slot>(index_.find(id, [&](std::uint32_t i) { return senders_[i].id == id; }));
}

bool replay_guard::accept(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  const auto id = swim::hash_name_and_epoch(name, epoch);
  if (const slot known = find(id); known != none) {
    unlink(known);
    link(known);
    return senders_[known].window.accept(number);
  }
  return number != 0 && senders_[add(id)].window.accept(number);
}

replay_guard::slot replay_guard::add(std::uint64_t id) {
  const auto id_of = [this](std::uint32_t which) { return senders_[which].id; };
  auto added = static_cast<slot>(senders_.size());
  if (senders_.size() < max_senders_) {
    senders_.emplace_back();
  } else {
    added = (unverified_.oldest != none ? unverified_ : verified_).oldest;
    unlink(added);
    index_.erase(added, id_of);
  }
  senders_[added] = sender_entry();
  senders_[added].id = id;
  index_.insert(added, id_of);
  link(added);
  return added;
}

/// Inserts the sender as the newest entry of the LRU list for verified or for unverified senders.
void replay_guard::link(slot which) {
  sender_entry& sender = senders_[which];
  lru_list& list = sender.verified ? verified_ : unverified_;
  sender.newer = none;
  sender.older = std::exchange(list.newest, which);
  (sender.older == none ? list.oldest : senders_[sender.older].newer) = which;
}

void replay_guard::unlink(slot which) {
  const sender_entry& sender = senders_[which];
  lru_list& list = sender.verified ? verified_ : unverified_;
  (sender.newer == none ? list.newest : senders_[sender.newer].older) = sender.older;
  (sender.older == none ? list.oldest : senders_[sender.older].newer) = sender.newer;
}

void replay_guard::mark_verified(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  const auto id = swim::hash_name_and_epoch(name, epoch);
  slot which = find(id);
  if (which == none) which = add(id);
  sender_entry& sender = senders_[which];
  if (sender.verified) return;
  sender.window.begin_after(number);
  unlink(which);
  sender.verified = true;
  link(which);
}

void replay_guard::vouch(std::string_view name, std::uint64_t epoch, std::uint64_t number) {
  // Do nothing if the table is full of verified senders. Adding this sender would evict one of
  // them, which would then have to repeat the handshake.
  const bool is_full_of_verified = senders_.size() == max_senders_ && unverified_.oldest == none;
  if (!is_full_of_verified) mark_verified(name, epoch, number);
}

bool replay_guard::is_verified(std::string_view name, std::uint64_t epoch) const {
  const slot known = find(swim::hash_name_and_epoch(name, epoch));
  return known != none && senders_[known].verified;
}

std::uint64_t replay_guard::last_verified(std::string_view name, std::uint64_t epoch) const {
  const slot known = find(swim::hash_name_and_epoch(name, epoch));
  return known != none && senders_[known].verified ? senders_[known].window.highest() : 0;
}

}  // namespace lifering::wire
