#include "cache/store/eviction_policy.hpp"

#include <algorithm>

#include "cache/store/store.hpp"

namespace lifering::cache_detail {
namespace {

/// The small queue gives up entries while it has more than the memory limit divided by this.
constexpr std::size_t small_queue_divisor = 5;
/// Limits how many entries one eviction spares, so that it can't take long.
constexpr int max_spared = 1024;

}  // namespace

item_heap& eviction_policy::queue_of(const item& queued) {
  if (queued.is_pinned) return pinned_;
  return queued.is_main ? main_ : small_;
}

void eviction_policy::touch(item& read, base::time_point now) {
  if (&queue_of(read) != &main_) return note_read(read);
  main_.change(read, next_time(now));
}

base::time_point eviction_policy::next_time(base::time_point now) {
  return back_ = std::max(now, back_ + base::duration{1});
}

void eviction_policy::add(item& added, base::time_point now, base::duration age) {
  queue_of(added).add(added, next_time(now) - age);
  if (!added.is_main) small_bytes_ += memory_store::charge_for(added.key(), added.value());
}

void eviction_policy::add_pinned(item& added, base::time_point until) {
  added.is_pinned = true;
  pinned_.add(added, until);
}

void eviction_policy::remove(item& removed) noexcept {
  item_heap& queue = queue_of(removed);
  queue.remove(removed);
  if (&queue == &small_) small_bytes_ -= memory_store::charge_for(removed.key(), removed.value());
}

item& eviction_policy::choose_victim(std::size_t max_bytes, base::time_point now) {
  if (item* pinned = pinned_.earliest()) {
    if (now >= pinned_until(*pinned) || small_.size() + main_.size() == 0) return *pinned;
  }
  for (int spared = 0;; ++spared) {
    const bool from_small = small_bytes_ > max_bytes / small_queue_divisor || main_.size() == 0;
    item& oldest = *(from_small ? small_ : main_).earliest();
    if (oldest.reads == 0 || spared == max_spared) {
      if (from_small) add_ghost(oldest);
      return oldest;
    }
    remove(oldest);
    --oldest.reads;
    oldest.is_main = true;
    add(oldest, now);
  }
}

void eviction_policy::add_ghost(const item& evicted) {
  // Resizing forgets all ghosts. That happens only when the entries' average size changes a lot.
  const std::size_t items = small_.size() + main_.size();
  if (ghosts_.size() <= items / 2 || ghosts_.size() > 2 * items)
    ghosts_ = std::vector<ghost>(items);
  ghosts_[evicted.hash % ghosts_.size()] = {evicted.hash, ++ghost_serial_};
}

// Old ghosts don't count, or each repetition of a long scan would move some of its keys into the
// main queue.
bool eviction_policy::is_ghost(const item& added) const {
  if (ghosts_.empty()) return false;
  const ghost& found = ghosts_[added.hash % ghosts_.size()];
  return found.hash == added.hash && ghost_serial_ - found.serial < ghosts_.size();
}

}  // namespace lifering::cache_detail
