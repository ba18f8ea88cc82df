// The named rings of one member; see cluster::ring(service).
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <lifering/event.hpp>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/events/roster.hpp"
#include "ring/publication/publication.hpp"
#include "ring/snapshot.hpp"

namespace lifering::cluster_detail {

/// A ring is *kept* once the application has asked for a view of it: from then on it is rebuilt
/// with every change, and has events. Any other ring is built only when somebody reads it. So
/// services whose ring nobody uses cost neither memory nor time, however many of them the peers
/// announce.
class named_rings {
 public:
  static constexpr std::size_t rings_max = 64;

  /// `placement` is used for every ring whose members don't ask for a number of segments.
  explicit named_rings(placement_options placement) : placement_(std::move(placement)) {}

  /// Any thread. Takes no lock unless the ring has to be built. Throws if it would be one too many.
  ring_view view(std::string_view service);

  /// Returns the ring of these members without keeping it. The latest `rings_max` results are
  /// cached, so that a call is quick unless the members have changed. Any thread.
  ring_snapshot build(std::string_view service, const roster::list& members);

  /// Whether that ring, or any ring, is kept. Any thread.
  bool keeps(std::string_view service) const noexcept { return find(service) != nullptr; }
  bool in_use() const noexcept { return count_.load(std::memory_order_acquire) > 0; }

  /// Publishes the rings of these members, and appends an event for each ring that has changed.
  void update(const roster::list& members, std::vector<ring_event>& events);

 private:
  struct named_ring {
    named_ring(std::string_view name, const placement_options& placement)
        : service(name), published(ring_detail::snapshot::make_empty(placement)) {}

    const std::string service;
    ring_detail::publication<ring_detail::snapshot> published;
  };

  using snapshot_ptr = std::shared_ptr<const ring_detail::snapshot>;

  struct cached_ring {
    std::string service;
    roster::list members;
    snapshot_ptr ring;
  };

  named_ring* find(std::string_view service) const noexcept;
  snapshot_ptr successor(const snapshot_ptr& current, std::string_view service,
                         const record_list& members) const;
  named_ring& add(std::string_view service);
  std::optional<ring_event> rebuild(named_ring& ring, const record_list& members) const;

  const placement_options placement_;

  /// Readers use the first `count_` rings without the mutex. Those entries never change again.
  std::atomic<std::size_t> count_{0};
  std::array<std::unique_ptr<named_ring>, rings_max> rings_;

  std::mutex mutex_;  ///< Held to add a ring, to change one, and for `members_`.
  roster::list members_ = std::make_shared<const record_list>();

  std::mutex cache_mutex_;
  std::list<cached_ring> cache_;  ///< The most recently used comes first.
};

}  // namespace lifering::cluster_detail
