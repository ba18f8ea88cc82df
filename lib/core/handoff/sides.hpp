// Which of two copies of a segment remains, and whether this member is on the larger side of a
// partition that is healing.
//
// A member's *side* is the members with which it shares its segments. A peer leaves the side as
// soon as it leaves the view, but enters it only once the copies that it may bring have met ours.
// So during a heal, each member still has the side that it had in the partition.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "handoff/context.hpp"

namespace lifering::handoff_detail {

/// The CRC-32s of the members' names, sorted.
using side = std::vector<std::uint32_t>;

side side_of(const std::vector<std::string>& names);
bool overlap(const side& one, const side& other);

struct pedigree {
  const side& members;
  instant created_at;
  bool was_used;

  /// Of two unequal pedigrees, exactly one outranks the other.
  bool outranks(const pedigree& other) const;
};

class side_tracker {
 public:
  explicit side_tracker(const context& shared) : context_(shared) { rebuild(); }

  /// Follows a new view. Returns whether a lost peer has returned.
  bool observe();
  /// Adds all peers to our side. Call it once a survey has found no segment moving anywhere.
  void admit_peers();

  /// The pointer changes whenever the side does.
  const std::shared_ptr<const side>& current() const { return side_; }
  /// Whether admit_peers() would change anything.
  bool has_outsiders() const;
  /// Whether a peer has vanished without a drain, and is not on our side again.
  bool has_lost_peers() const;
  /// Whether such a peer has returned.
  bool is_healing() const;
  /// Whether our side outnumbers the lost peers, so that our copies will remain.
  bool is_larger() const;

 private:
  enum class standing : std::uint8_t { arrived, on_our_side, lost, returned };
  struct peer {
    view::member record;
    standing state;
  };

  /// The same as the default of `limits.tombstones`.
  static constexpr std::size_t max_lost = 4096;

  std::size_t count(standing state) const;
  void rebuild();

  const context& context_;
  std::map<std::string, peer> peers_;
  std::shared_ptr<const side> side_;
};

}  // namespace lifering::handoff_detail
