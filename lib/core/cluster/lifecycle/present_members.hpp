// The list of present members, kept up to date from the changes that the protocol reports.
#pragma once

#include <cstdint>
#include <lifering/cluster/event.hpp>
#include <lifering/ring.hpp>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// Member records with their current state, sorted by name.
using record_list = std::vector<swim::record_ptr>;

/// Whether the event only informs this member about itself, and leaves the member list unchanged.
/// Such an event is called a notice.
constexpr bool is_notice(event_kind kind) noexcept {
  return kind == event_kind::isolated || kind == event_kind::declared_failed;
}

/// A published list is never modified, so other threads can read it without a lock. The first
/// change after publish() copies the list, which holds only pointers, and later changes go to that
/// copy. Not thread-safe.
class present_members {
 public:
  using list = std::shared_ptr<const record_list>;

  present_members() = default;
  /// Begins with these members, which must offer no named services.
  explicit present_members(list members) : published_(std::move(members)) {}

  /// Inserts, replaces or removes a member. Returns its previous record, or null.
  swim::record_ptr apply(swim::record_ptr record);

  /// Returns the current list, which is immutable from now on. The pointer is the same as last time
  /// unless apply() was called since.
  list publish();

  /// While the list is outdated, all rings must be empty, so that no request is routed by it.
  void set_outdated(bool is_outdated) noexcept;
  bool is_outdated() const noexcept { return is_outdated_; }

  /// Counts as a change of all rings, although the list is the same.
  void request_rebuild() noexcept;

  /// Returns how many changes since the last call require a rebuild of the ring, and resets that
  /// count. That is so when a serving member appears, disappears or restarts, or when its weight,
  /// its zone or the keys and segments that are explicitly assigned to it change.
  std::size_t take_ring_changes() noexcept { return std::exchange(ring_changes_, 0); }

  /// Counts all changes so far that affect the cluster ring or a service ring.
  std::uint64_t total_ring_changes() const noexcept { return total_ring_changes_; }

  /// Each named service has a ring of the members that offer it. This is a hash of what those rings
  /// depend on beyond the cluster ring: who offers which service. It is 0 if there are no services.
  /// Two members with equal cluster rings and equal hashes have equal service rings.
  std::uint64_t services_digest() const noexcept { return services_digest_; }

 private:
  /// The member list that publish() has returned last.
  list published_ = std::make_shared<const record_list>();
  std::shared_ptr<record_list> draft_;  ///< The next list; null until something changes.
  bool is_outdated_ = false;
  /// The changes that require a ring rebuild; see take_ring_changes().
  std::size_t ring_changes_ = 0;
  std::uint64_t total_ring_changes_ = 0;
  std::uint64_t services_digest_ = 0;  ///< A hash of which members offer which services.
};

/// The member of that name, or null.
swim::record_ptr find_member(const record_list& members, std::string_view name);

/// Returns the nodes from which the ring of `service` is built, or the cluster ring if `service` is
/// empty. If a member's pins and claims are invalid for the placement, they are ignored.
std::vector<ring_node> ring_nodes(const record_list& members, std::string_view service,
                                  const placement_options& placement);

}  // namespace lifering::cluster_detail
