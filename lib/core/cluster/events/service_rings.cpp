#include "cluster/events/service_rings.hpp"

#include <algorithm>
#include <lifering/detail/throw_if.hpp>
#include <utility>

#include "base/text.hpp"

namespace lifering::cluster_detail {

const published_ring& service_rings::keep(std::string_view service) {
  const published_ring* const found = find(service);
  return found != nullptr ? *found : add(service);
}

std::shared_ptr<const published_ring> service_rings::build(std::string_view service,
                                                           const present_members::list& members) {
  const base::unique_lock lock(cache_mutex_);
  return build_cached(service, members);
}

ring_snapshot service_rings::snapshot(std::string_view service,
                                      const present_members::list& members) {
  const base::unique_lock lock(cache_mutex_);
  return build_cached(service, members)->view().keep();
}

const std::shared_ptr<published_ring>& service_rings::build_cached(
    std::string_view service, const present_members::list& members) {
  const auto found = std::ranges::find_if(
      cache_, [service](const cached_ring& each) { return each.ring->service() == service; });
  if (found != cache_.end()) {
    cache_.splice(cache_.begin(), cache_, found);
  } else {
    cache_.push_front({std::make_shared<published_ring>(service, placement_, own_name_)});
    if (cache_.size() > max_rings) cache_.pop_back();
  }
  cached_ring& cached = cache_.front();
  if (cached.members != members) cached.ring->rebuild(members, 0);
  cached.members = members;
  return cached.ring;
}

const published_ring* service_rings::find(std::string_view service) const noexcept {
  for (std::size_t i = 0, count = count_.load(std::memory_order_acquire); i < count; ++i) {
    if (rings_[i]->service() == service) return rings_[i].get();
  }
  return nullptr;
}

const published_ring& service_rings::add(std::string_view service) {
  base::unique_lock lock(mutex_);
  auto ring = std::make_unique<published_ring>(service, placement_, own_name_);
  // Build the ring without the lock, because a first build is slow and would block the publisher.
  // If the member list changes meanwhile, catch up, in at most three attempts. Any change that
  // remains is applied below under the lock, which is quick because rebuilds are incremental.
  present_members::list members;
  for (int tries = 0; tries < 3 && members != members_; ++tries) {
    members = members_;
    const revision number = revision_;
    lock.unlock();
    ring->rebuild(members, number);
    lock.lock();
  }
  // Another thread may have added the same ring in the meantime.
  if (const published_ring* const found = find(service)) return *found;
  const std::size_t count = count_.load(std::memory_order_relaxed);
  if (count == max_rings) {
    throw_if(problem{errc::too_many_rings, "cannot create service ring " + base::quoted(service) +
                                               ": a member can use at most " +
                                               std::to_string(max_rings) + " service rings"});
  }
  if (members != members_) ring->rebuild(members_, revision_);
  rings_[count] = std::move(ring);
  count_.store(count + 1, std::memory_order_release);
  return *rings_[count];
}

void service_rings::update(
    const present_members::list& members, std::optional<revision> rebuilt_in,
    const std::function<void(std::span<const std::unique_ptr<published_ring>>)>& change) {
  const base::unique_lock lock(mutex_);
  members_ = members;
  revision_ = rebuilt_in.value_or(revision_);
  change(std::span(rings_).first(count_.load(std::memory_order_relaxed)));
}

}  // namespace lifering::cluster_detail
