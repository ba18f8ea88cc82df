// Internal, and not installed. Reads what a member knows beyond the public interface, mostly for
// the control API.
#pragma once

#include <cstddef>
#include <future>
#include <lifering/cluster.hpp>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "internal/component.hpp"
#include "internal/diagnostics.hpp"

namespace lifering {

/// A cheap reference to a cluster object, with its rules for threads and errors.
class LIFERING_API member_diagnostics {
 public:
  explicit member_diagnostics(const cluster& member) noexcept : cluster_(&member) {}

  // This member.

  /// The address of the process that has this member's name, while this member waits for the name.
  std::optional<endpoint> incumbent() const;
  /// Why nobody should follow this member's ring, such as "isolated". Empty if it can be trusted.
  std::string reason_to_distrust_ring() const;
  member_condition condition() const;
  /// Whether `options::warm_up` is still raising this member's weight.
  bool warming_up() const noexcept;

  /// The current reports, by the component's name.
  std::map<std::string, component_report> component_reports() const;
  /// The metrics of all components, and those of pins and claims, sorted by name.
  std::vector<metric> component_metrics() const;
  /// The keys of all components, for GET /held.
  std::vector<held_keys> list_held_keys(std::size_t limit) const;

  /// Like cluster::owners(service, key, n), but doesn't count against the limit of service rings,
  /// so the name may come from a client. It may take a lock and build the ring.
  std::vector<member> owners(std::string_view service, std::string_view key, std::size_t n) const;

  // Other processes. The lists are at most a second old.

  /// The failed and left members that no new member has replaced, sorted by name. A new member of
  /// weight 0 (an observer) counts as a replacement only for another observer, and vice versa.
  /// Members that this one never heard from are not listed.
  std::vector<member> unreplaced() const;
  /// The failed and left members that had keys, have not been replaced, and have been gone for less
  /// than `protocol.missing_time`.
  std::vector<member> missing() const;
  /// Like missing(), but only the failed members, and including those that had no keys.
  std::vector<member> recently_failed() const;
  /// The names of the remembered members that have left or were force-left.
  std::set<std::string> left_members() const;
  /// The last 32 rejected senders, oldest first.
  std::vector<rejection> rejections() const;
  /// What the lookups of the seeds have found so far.
  seed_lookups seeds() const;
  /// The addresses of the seeds whose last attempt has failed.
  std::vector<endpoint> failing_seeds() const;

  /// Queries the process at an address for its identity, over UDP and TCP, to reveal a firewall or
  /// a differing setting. Takes at most 14 probe timeouts. Throws invalid_address. The future
  /// doesn't depend on the thread of the callbacks, which the application may block.
  std::future<result<inspection>> inspect(const endpoint& address) const;

 private:
  const cluster* cluster_;
};

}  // namespace lifering
