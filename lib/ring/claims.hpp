// Overrides of the placement: pins and claims. Their rules are in <lifering/ring/claims.hpp>.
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

/// The placement `slots` builds no table with fewer than 2^10 segments. In a ring with fewer, each
/// segment has the preference list that its first hash has in a ring with 2^10.
inline constexpr std::uint32_t table_bits_min = 10;

/// Returns a problem if the node's pins or claims are invalid under this placement.
std::optional<problem> check_claims(const placement_options& placement, const ring_node& node);

/// A hash of all of a node's claims that can decide an owner, or 0 if it has none.
std::uint64_t digest_of_claims(const ring_node& node) noexcept;

/// Whether the node wants only the segments of its pins and claims, and none from the placement.
inline bool takes_only_overrides(const ring_node& node) noexcept {
  return node.claims.dedicated || node.claims.claims_only;
}

/// The claimed segments of one snapshot, with their claimants.
class claim_list {
 public:
  claim_list() = default;
  /// `placement_table` is the placement's table for these nodes, and gives the hashes of pinned
  /// keys.
  claim_list(node_span nodes, const owner_table& placement_table, std::uint32_t segment_bits);
  claim_list(claim_list&&) = default;
  claim_list& operator=(claim_list&&) = default;

  std::span<const claimed_segment> all() const noexcept { return segments_; }
  const claimed_segment* find(std::uint32_t segment) const noexcept;
  std::size_t bytes() const noexcept;

 private:
  std::vector<const ring_node*> claimants_;
  std::vector<claimed_segment> segments_;  ///< Sorted. Their spans point into `claimants_`.
};

/// Makes the table of a `slots` ring from the placement's table and the claims of `nodes`, which
/// must lie in one array. Its preference_list() is that of `placement_table`, without regard to the
/// claims.
std::shared_ptr<const owner_table> table_with_overrides(
    const placement_options& placement, std::shared_ptr<const owner_table> placement_table,
    node_span nodes, const claim_list& claims);

}  // namespace lifering::ring_detail
