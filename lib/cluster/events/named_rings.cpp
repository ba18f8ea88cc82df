#include "cluster/events/named_rings.hpp"

#include <algorithm>
#include <utility>

#include "base/text.hpp"

namespace lifering::cluster_detail {

ring_view named_rings::view(std::string_view service) {
  const published_ring* const found = find(service);
  return (found != nullptr ? *found : add(service)).view();
}

std::shared_ptr<const published_ring> named_rings::build(std::string_view service,
                                                         const present_members::list& members) {
  const base::unique_lock lock(cache_mutex_);
  const auto found = std::ranges::find_if(
      cache_, [service](const cached_ring& each) { return each.ring->service() == service; });
  if (found != cache_.end()) {
    cache_.splice(cache_.begin(), cache_, found);
  } else {
    cache_.push_front({std::make_shared<published_ring>(service, placement_)});
    if (cache_.size() > rings_max) cache_.pop_back();
  }
  cached_ring& cached = cache_.front();
  if (cached.members != members) cached.ring->rebuild(members);
  cached.members = members;
  return cached.ring;
}

const published_ring* named_rings::find(std::string_view service) const noexcept {
  for (std::size_t i = 0, count = count_.load(std::memory_order_acquire); i < count; ++i) {
    if (rings_[i]->service() == service) return rings_[i].get();
  }
  return nullptr;
}

const published_ring& named_rings::add(std::string_view service) {
  base::unique_lock lock(mutex_);
  auto made = std::make_unique<published_ring>(service, placement_);
  // The first build is the slow one, and a publication must not wait for it. If members keep
  // changing, only the small rest is built under the lock.
  present_members::list members;
  for (int tries = 0; tries < 3 && members != members_; ++tries) {
    members = members_;
    lock.unlock();
    made->rebuild(members);
    lock.lock();
  }
  if (const published_ring* const found = find(service))
    return *found;  // Another thread was faster.
  const std::size_t count = count_.load(std::memory_order_relaxed);
  if (count == rings_max) {
    throw_if(problem{errc::too_many_rings, "the ring " + base::quoted(service) +
                                               " is one too many; a member can use " +
                                               std::to_string(rings_max) + " service rings"});
  }
  if (members != members_) made->rebuild(members_);
  rings_[count] = std::move(made);
  count_.store(count + 1, std::memory_order_release);
  return *rings_[count];
}

void named_rings::rebuild(const present_members::list& members, std::vector<ring_event>& events) {
  const base::unique_lock lock(mutex_);
  members_ = members;
  for (std::size_t i = 0; i < count_.load(std::memory_order_relaxed); ++i) {
    if (auto changed = rings_[i]->rebuild(members)) events.push_back(std::move(*changed));
  }
}

void named_rings::set_members(const present_members::list& members) {
  const base::unique_lock lock(mutex_);
  members_ = members;
  for (std::size_t i = 0; i < count_.load(std::memory_order_relaxed); ++i)
    rings_[i]->set_members(members);
}

}  // namespace lifering::cluster_detail
