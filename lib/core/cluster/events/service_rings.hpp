// The rings of named services. Each contains only the members that offer that service; see
// cluster::ring(service).
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <functional>
#include <lifering/cluster/event.hpp>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/threads/mutex.hpp"
#include "cluster/events/published_ring.hpp"

namespace lifering::cluster_detail {

/// A ring is *kept* once the application has requested a view of it: from then on it is rebuilt
/// with every change, and has events. Any other ring is built only when a caller reads it. So
/// services whose ring is never used cost neither memory nor time, however many of them the peers
/// announce.
class service_rings {
 public:
  /// The most service rings that are kept up to date.
  static constexpr std::size_t max_rings = 64;

  /// `placement` is that of the cluster ring.
  service_rings(placement_options placement, std::string own_name)
      : placement_(std::move(placement)), own_name_(std::move(own_name)) {}

  /// Returns the service's ring, and from now on rebuilds that ring with every change.
  /// Takes no lock unless the ring has to be built. Throws if `max_rings` rings are maintained in
  /// this way already. Thread-safe.
  const published_ring& keep(std::string_view service);

  /// The service's ring if keep() has been called for it, or else null. Thread-safe, and lock-free.
  const published_ring* find(std::string_view service) const noexcept;

  /// Builds the service's ring for these members, without keeping it up to date afterwards. The
  /// latest `max_rings` results are cached, so that a call is quick unless the members have
  /// changed. Thread-safe.
  std::shared_ptr<const published_ring> build(std::string_view service,
                                              const present_members::list& members);
  /// Like build(), but a later call for other members doesn't change the result.
  ring_snapshot snapshot(std::string_view service, const present_members::list& members);

  /// Whether keep() has been called for any service, so that its ring must be updated. Thread-safe.
  bool in_use() const noexcept { return count_.load(std::memory_order_acquire) > 0; }

  /// Calls `change` with the kept rings, which it must bring up to date with `members`. No ring is
  /// added meanwhile. `rebuilt_in` is set if the rings are rebuilt.
  void update(const present_members::list& members, std::optional<revision> rebuilt_in,
              const std::function<void(std::span<const std::unique_ptr<published_ring>>)>& change);

 private:
  struct cached_ring {
    std::shared_ptr<published_ring> ring;
    present_members::list members{};
  };

  const std::shared_ptr<published_ring>& build_cached(std::string_view service,
                                                      const present_members::list& members)
      LIFERING_REQUIRES(cache_mutex_);
  /// Builds the service's ring, and adds it to the rings that are kept up to date.
  const published_ring& add(std::string_view service);

  const placement_options placement_;
  const std::string own_name_;

  /// How many entries of `rings_` are filled. Those never change again, so they may be read without
  /// the mutex.
  std::atomic<std::size_t> count_{0};
  std::array<std::unique_ptr<published_ring>, max_rings> rings_;

  base::mutex mutex_;  ///< Guards `members_`, and all changes of `rings_`.
  present_members::list members_ LIFERING_GUARDED_BY(mutex_) =
      std::make_shared<const record_list>();
  /// The revision of the last rebuild. A ring that is added later has no history, so all of its
  /// keys count as acquired then.
  revision revision_ LIFERING_GUARDED_BY(mutex_) = 0;

  base::mutex cache_mutex_;
  /// The results of build(), with the most recently used ring first.
  std::list<cached_ring> cache_ LIFERING_GUARDED_BY(cache_mutex_);
};

}  // namespace lifering::cluster_detail
