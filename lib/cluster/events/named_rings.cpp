#include "cluster/events/named_rings.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/text.hpp"

namespace lifering::cluster_detail {

ring_view named_rings::view(std::string_view service) {
  named_ring* const found = find(service);
  const auto pin = (found != nullptr ? *found : add(service)).published.acquire();
  return ring_detail::snapshot::as_view(pin.state, pin.hazard);
}

ring_snapshot named_rings::build(std::string_view service, const roster::list& members) {
  const std::lock_guard lock(cache_mutex_);
  const auto found = std::ranges::find(cache_, service, &cached_ring::service);
  if (found != cache_.end()) {
    cache_.splice(cache_.begin(), cache_, found);
  } else {
    cache_.push_front({std::string(service), {}, ring_detail::snapshot::make_empty(placement_)});
    if (cache_.size() > rings_max) cache_.pop_back();
  }
  cached_ring& cached = cache_.front();
  if (cached.members != members) cached.ring = successor(cached.ring, service, *members);
  cached.members = members;
  return cached.ring->keep();
}

named_rings::named_ring* named_rings::find(std::string_view service) const noexcept {
  for (std::size_t i = 0, count = count_.load(std::memory_order_acquire); i < count; ++i) {
    if (rings_[i]->service == service) return rings_[i].get();
  }
  return nullptr;
}

named_rings::named_ring& named_rings::add(std::string_view service) {
  std::unique_lock lock(mutex_);
  const roster::list members = members_;
  lock.unlock();  // The first build is the slow one, and update() must not wait for it.
  auto made = std::make_unique<named_ring>(service, placement_);
  rebuild(*made, *members);
  lock.lock();
  if (named_ring* const found = find(service)) return *found;  // Another thread was faster.
  const std::size_t count = count_.load(std::memory_order_relaxed);
  if (count == rings_max) {
    throw_if(problem{errc::too_many_rings, "the ring " + base::quoted(service) +
                                               " is one too many; a member can use " +
                                               std::to_string(rings_max) + " named rings"});
  }
  if (members != members_) rebuild(*made, *members_);
  rings_[count] = std::move(made);
  count_.store(count + 1, std::memory_order_release);
  return *rings_[count];
}

void named_rings::update(const roster::list& members, std::vector<ring_event>& events) {
  const std::lock_guard lock(mutex_);
  members_ = members;
  for (std::size_t i = 0; i < count_.load(std::memory_order_relaxed); ++i) {
    if (auto changed = rebuild(*rings_[i], *members)) events.push_back(std::move(*changed));
  }
}

/// The ring of these members, which is `current` itself if nothing has changed.
named_rings::snapshot_ptr named_rings::successor(const snapshot_ptr& current,
                                                 std::string_view service,
                                                 const record_list& members) const {
  placement_options placement = placement_;
  auto nodes = ring_nodes(members, service, placement);
  const auto start =
      placement == current->placement() ? current : ring_detail::snapshot::make_empty(placement);
  return start->successor(std::move(nodes), current->version() + 1);
}

std::optional<ring_event> named_rings::rebuild(named_ring& ring, const record_list& members) const {
  const auto current = ring.published.latest();
  const auto next = successor(current, ring.service, members);
  if (next == current) return std::nullopt;
  ring.published.publish(next);
  const ring_snapshot before = current->keep();
  const ring_snapshot after = next->keep();
  const bool has_same_placement = next->placement() == current->placement();
  const auto moved = has_same_placement ? next->moved() : diff(before, after).moved();
  return ring_event{.time = std::chrono::system_clock::now(),
                    .version = next->version(),
                    .fingerprint = next->fingerprint(),
                    .members = after.size(),
                    .moved = ring_change{.moved = moved}.moved_share(),
                    .before = before,
                    .after = after,
                    .service = ring.service};
}

}  // namespace lifering::cluster_detail
