// Pins and claims override the placement `slots`, which cuts the circle of hashes into equal
// *segments*. An operator *pins* a key to a node, and lifering::balancer makes a node *claim* a
// segment. These rules decide who owns a segment:
//
//   1. If a key in the segment is pinned to a node, that node is the segment's only owner. If there
//      are several such nodes, the latest pin (highest generation) wins, and then the smallest
//      name.
//   2. Otherwise the nodes that claim the segment share it, and one of them is its owner.
//   3. Otherwise the placement decides among the nodes that are neither `dedicated` nor
//      `claims_only`. If there is no such node, it decides among the nodes that are not
//      `dedicated`. If all nodes are `dedicated`, it decides among all of them.
//
// A pin moves the key's whole segment: one key in 16,384 by default. Pins and claims apply only
// while their node is in the ring with a weight above 0. <lifering/cluster/routing.hpp> sets pins
// in a running cluster.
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
inline constexpr std::size_t max_pinned_key_size = 255;

/// The maximum generation of a pin. The generation is a counter that lets a later pin of a key
/// override an earlier one.
inline constexpr std::uint64_t max_pin_generation = (std::uint64_t{1} << 48) - 1;

/// How many segments one node can claim.
inline constexpr std::size_t max_claimed_segments = 64;

/// The keys and segments that are explicitly assigned to one node, overriding the placement. Only
/// the placement `slots` allows that.
///
/// A cluster member's pins and claims are limited to 1000 bytes: 2, plus 3 for each claimed
/// segment, plus 7 and the length of the key for each pin.
struct ring_claims {
  /// The keys that are pinned to this node, each with its generation, which is higher for a later
  /// pin of the key. Those of `options::pins` have generation 0.
  std::map<std::string, std::uint64_t, std::less<>> pins{};

  /// The segments that this node claims, in ascending order; see ring_table::segment().
  std::vector<std::uint32_t> segments{};

  /// The node owns only the keys that are pinned to it. Its claimed `segments` are ignored.
  bool dedicated = false;

  /// The node owns only its claimed `segments` and its pinned keys, and gets no share by weight.
  bool claims_only = false;

  /// Compares all fields.
  friend bool operator==(const ring_claims&, const ring_claims&) = default;
};

/// A description for logs.
LIFERING_API std::string to_string(const ring_claims& claims);

}  // namespace lifering
