// Which keys this member owns in one ring, and since when; see cluster::owned_since().
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "cluster/lifecycle/settling.hpp"
#include "ring/snapshot.hpp"

namespace lifering::cluster_detail {

/// Immutable, so that it can be published together with its ring. It takes two bits for each
/// segment of the ring, and eight bytes for each segment that the member owns.
class owned_keys {
 public:
  /// Owns no keys.
  owned_keys() = default;

  /// The keys of the member `name` in `ring`, which directly follows the ring of `previous`, and
  /// has the revision `current`. Linear in the number of segments.
  owned_keys(const owned_keys& previous, std::shared_ptr<const ring_detail::snapshot> ring,
             std::string_view name, revision current);

  /// The value of cluster::owned_since(), given the current lifecycle::tokens().
  std::optional<std::uint64_t> since(std::string_view key, token_state tokens) const noexcept;

  /// Whether the member owns a key that it has acquired in this revision or a later one.
  bool has_acquired_since(revision first) const noexcept {
    return last_acquisition_ && *last_acquisition_ >= first;
  }

 private:
  static constexpr std::uint32_t block_size = 32;

  /// Describes `block_size` consecutive segments.
  struct block {
    std::uint32_t owned = 0;         ///< One bit for each segment.
    std::uint32_t owned_before = 0;  ///< The number of owned segments in all earlier blocks.
  };

  /// The segment's entry in `acquired_in_`, or null if the member doesn't own it.
  const revision* find(std::uint32_t segment) const noexcept;

  std::shared_ptr<const ring_detail::snapshot> ring_;
  std::optional<revision> last_acquisition_;  ///< Empty if the member owns no keys.
  ring_detail::node_number self_ = ring_detail::no_node;
  std::uint32_t shift_ = 0;    ///< A hash shifted right by this many bits is its segment.
  std::vector<block> blocks_;  ///< Empty unless the ring has segments, and contains the member.
  /// For each owned segment, in order, the revision that assigned it to the member.
  std::vector<revision> acquired_in_;
};

}  // namespace lifering::cluster_detail
