// The list of present members, kept up to date from the changes that the protocol reports.
#pragma once

#include <cstdint>
#include <lifering/ring.hpp>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// Member records with their current state, sorted by name.
using record_list = std::vector<swim::record_ptr>;

/// A published list is never modified, so other threads can read it without a lock. The first
/// change after publish() copies the list, which holds only pointers, and later changes go to that
/// copy. Not thread-safe.
class present_members {
 public:
  using list = std::shared_ptr<const record_list>;

  /// Inserts, replaces or removes a member. Returns its previous record, or null.
  swim::record_ptr apply(swim::record_ptr subject);

  /// Returns the current list, which is immutable from now on. The pointer is the same as last time
  /// unless apply() was called since.
  list publish();

  /// Returns how many changes since the last call affect the ring, and resets that count. A change
  /// affects the ring if it adds or removes a serving member, or changes its weight, zone, epoch
  /// or claims on the cluster ring.
  std::size_t take_ring_changes() noexcept { return std::exchange(ring_changes_, 0); }

  /// A hash of the inputs that only the service rings depend on: which serving members offer which
  /// services, and their claims on those rings. It is 0 if there are no services. If two members
  /// have equal cluster rings and equal digests, their service rings are equal too.
  std::uint64_t services_digest() const noexcept { return services_digest_; }

 private:
  list published_ = std::make_shared<const record_list>();
  std::shared_ptr<record_list> draft_;  ///< The next list; null until something changes.
  std::size_t ring_changes_ = 0;
  std::uint64_t services_digest_ = 0;
};

/// The member of that name, or null.
swim::record_ptr find_member(const record_list& members, std::string_view name);

/// The ring nodes for a service's ring, or for the cluster ring if `service` is empty. Pass the
/// cluster's placement in `placement`; it is replaced if the service asks for its own number of
/// segments. Claims that are invalid for the placement are left out, because a peer's record can't
/// be rejected here.
std::vector<ring_node> ring_nodes(const record_list& members, std::string_view service,
                                  placement_options& placement);

}  // namespace lifering::cluster_detail
