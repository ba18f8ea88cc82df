// What the ring says about a member and a segment.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/ring.hpp>
#include <string_view>

namespace lifering::balancer_detail {

/// Whether one member serves a certain segment according to the ring, and with how many others.
struct assignment {
  /// How many members serve the segment, or 0 if this member is not one of them.
  std::size_t fan_out = 0;
  /// This member's position in the list of the members that serve the segment.
  std::size_t rank = 0;
  /// Whether a pin (a manual assignment of a key) decides who serves the segment.
  bool is_pinned = false;
};

inline assignment assignment_of(const ring_table& ring, std::string_view name,
                                std::uint32_t segment) {
  if (const claimed_segment* claim = ring.claim_of(segment)) {
    for (std::size_t rank = 0; rank < claim->claimants.size(); ++rank) {
      if (claim->claimants[rank]->name == name)
        return {claim->claimants.size(), rank, claim->pinned};
    }
    return {};
  }
  const ring_node* owner = ring.owner_at(segment << (32 - ring.placement().segment_bits));
  return {owner != nullptr && owner->name == name ? 1u : 0u};
}

/// False for members that serve only keys pinned to them manually (dedicated members), and for
/// joining or draining members, whose weight in the ring is 0.
inline bool takes_part_in_balancing(const ring_node* node) {
  return node != nullptr && !node->weight.owns_nothing() && !node->claims.dedicated;
}

}  // namespace lifering::balancer_detail
