// Pins and claims: the exceptions that a member makes to the hash.
//
// The placement `slots` cuts the circle into segments, and a hash assigns each segment to a node. A
// node can override the hash for some segments. Three rules then decide who owns a segment:
//
//   1. A node that has *pinned* one of the segment's keys owns it, alone. Of several such nodes, it
//      is the one whose pin has the highest generation, and then the one with the smallest name.
//   2. Otherwise the nodes that have *claimed* it share it, and one of them is its owner.
//   3. Otherwise the hash decides, among the nodes that are neither `dedicated` nor `claims_only`.
//      If there is none, it decides among those that are not `dedicated`, or else among all.
//
// Pins are for people, and claims for lifering::balancer. Both move a whole segment, so a pin takes
// along the other keys of its segment: one key in 262,144 with the default placement.
//
// Pins and claims are part of the node that makes them. They count only while that node is in the
// ring with a weight above 0, and when it goes, its segments fall back to the next rule. The ring
// thus remains a function of its nodes. <lifering/cluster/routing.hpp> sets them in a running
// cluster.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/detail/config.hpp>
#include <map>
#include <string>
#include <vector>

namespace lifering {

/// The length of the longest key that can be pinned, in bytes.
inline constexpr std::size_t pinned_key_max = 255;

/// The highest generation of a pin.
inline constexpr std::uint64_t pin_generation_max = (std::uint64_t{1} << 48) - 1;

/// How many segments one node can claim on one ring.
inline constexpr std::size_t claimed_segments_max = 64;

/// The greatest value of ring_claims::segment_bits.
inline constexpr unsigned named_ring_bits_max = 18;

/// What one node asks of one ring. Placements other than `slots` accept only the default value.
struct ring_claims {
  /// The keys that are pinned to this node, each of 1 to `pinned_key_max` bytes, with the
  /// generation of each pin, from 0 to `pin_generation_max`. A later pin of a key has a higher
  /// generation. The pins of `options::pins` have 0.
  std::map<std::string, std::uint64_t, std::less<>> pins{};

  /// The numbers of the segments that this node claims; see ring_table::segment(). They are in
  /// ascending order, and there are at most `claimed_segments_max`.
  std::vector<std::uint32_t> segments{};

  /// The node takes only what is pinned to it. Its `segments` are ignored.
  bool dedicated = false;

  /// The node takes only what it has claimed and what is pinned to it.
  bool claims_only = false;

  /// For a cluster's named ring only: the ring is to be `slots` with 2^`segment_bits` segments. If
  /// members differ, the smallest value applies. 0 leaves the choice to the other members, or else
  /// to `options::placement`. The cache sets it to its `shard_bits`. It also marks the
  /// service's address as one for members only: clients outside the cluster are given
  /// member::service in its place.
  unsigned segment_bits = 0;

  /// Compares all fields.
  friend bool operator==(const ring_claims&, const ring_claims&) = default;
};

/// A member's claims by the name of the ring. The main ring has the empty name. All of them travel
/// in the member's record, where they may take 1000 bytes: 4 for each ring plus its name, 3 for
/// each claimed segment, and 7 for each pin plus its key.
using claim_map = std::map<std::string, ring_claims, std::less<>>;

/// A key that `options::pins` pins to this member.
struct pinned_key {
  std::string key;     ///< 1 to `pinned_key_max` bytes.
  std::string ring{};  ///< The service of a named ring, or empty for the main ring.
};

/// Short descriptions for logs and test reports.
LIFERING_API std::string to_string(const ring_claims& claims);
LIFERING_API std::string to_string(const pinned_key& pin);

}  // namespace lifering
