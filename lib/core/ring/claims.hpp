// Overrides of the placement: with a pin, an operator assigns a key to a node, and with a claim,
// the balancer assigns it a segment. Their rules are in <lifering/ring/claims.hpp>.
//
// The placement builds its table from names and weights alone, and knows nothing of claims. A
// snapshot that has claims looks keys up in a copy of that table, in which the claimed segments are
// overwritten. So a lookup costs the same with and without claims.
#pragma once

#include <cstdint>
#include <lifering/ring.hpp>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "ring/placement_rule.hpp"

namespace lifering::ring_detail {

/// The placement `slots` always builds a table of at least 2^10 entries. If a ring is configured
/// with fewer segments, each segment covers several entries, and takes its owner and its replicas
/// from the first of them.
inline constexpr std::uint32_t min_table_bits = 10;

/// Returns a problem if the node's pins or claims are invalid under this placement.
std::optional<problem> check_claims(const placement_options& placement, const ring_node& node);

/// A hash of the node's pins and claims, which goes into the ring's checksum. It is 0 if the node
/// overrides the placement in no way.
std::uint64_t digest_of_claims(const ring_node& node) noexcept;

/// Whether the node has opted out of the normal placement, and serves only the segments that are
/// explicitly assigned to it, manually (pins) or by the balancer (claims).
inline bool takes_only_overrides(const ring_node& node) noexcept {
  return node.claims.dedicated || node.claims.claims_only;
}

/// The segments that are pinned or claimed in one snapshot, each with the nodes that pin or claim
/// it.
class claim_list {
 public:
  claim_list() = default;
  /// Collects the pins and claims of `nodes`. `placement_table` is needed only to hash the pinned
  /// keys, to find their segments.
  claim_list(node_span nodes, const owner_table& placement_table, std::uint32_t segment_bits);
  claim_list(claim_list&&) = default;
  claim_list& operator=(claim_list&&) = default;

  std::span<const claimed_segment> all() const noexcept { return segments_; }
  const claimed_segment* find(std::uint32_t segment) const noexcept;
  std::size_t bytes() const noexcept;

 private:
  /// The nodes that have pinned or claimed a segment, grouped by segment.
  std::vector<const ring_node*> claimants_;
  std::vector<claimed_segment> segments_;  ///< Sorted. Their spans point into `claimants_`.
};

/// Returns a copy of `placement_table` in which each pinned or claimed segment belongs to the node
/// that pins or claims it. Only the owners change: preference_list() still ignores pins and claims.
/// The elements of `nodes` must point into one array.
std::shared_ptr<const owner_table> table_with_overrides(
    const placement_options& placement, std::shared_ptr<const owner_table> placement_table,
    node_span nodes, const claim_list& claims);

}  // namespace lifering::ring_detail
