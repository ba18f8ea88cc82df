// Internal, and not installed. The segments of the ring, as components use them.
#pragma once

#include <cstdint>
#include <lifering/cluster.hpp>
#include <string_view>
#include <vector>

namespace lifering {

/// A component keeps state for each shard, so it supports at most 2^16 of them.
inline constexpr unsigned max_shard_bits = 16;

/// The base-2 logarithm of the number of shards, which are the segments of the cluster ring. Throws
/// invalid_placement, with a message that names `user`, unless the placement is `slots` with the
/// default hash function and at most `max_bits`.
LIFERING_API unsigned count_shard_bits(const cluster& member, std::string_view user,
                                       unsigned max_bits = max_shard_bits);

/// Makes the member claim exactly these segments, given in any order; see
/// <lifering/ring/claims.hpp>. With `claims_only`, it takes no other keys but pinned ones. Returns
/// when cluster::update() would, and can fail with too_many_claims. Throws invalid_claim for a
/// value out of range, and invalid_placement unless the placement is `slots`.
LIFERING_API result<> claim_segments(const cluster& member, std::vector<std::uint32_t> segments,
                                     bool claims_only = false);

}  // namespace lifering
