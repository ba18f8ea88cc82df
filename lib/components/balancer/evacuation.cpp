#include "balancer/evacuation.hpp"

#include <algorithm>
#include <utility>

#include "balancer/assignment.hpp"

namespace lifering::balancer_detail {
namespace {

/// A member waits for a number of rounds between these limits before it evacuates. The wait doubles
/// whenever the busy segment calms down again, so that repeated bursts soon cause no moves.
constexpr unsigned min_evacuation_wait_rounds = 24;
constexpr unsigned max_evacuation_wait_rounds = 384;
/// We take back the segments that an evacuation offloaded once we have had room for them for this
/// many rounds.
constexpr unsigned rounds_until_evacuation_ends = 6;

}  // namespace

evacuation::evacuation(std::string name, const cluster_load& cluster, own_segments& own)
    : name_(std::move(name)),
      cluster_(cluster),
      own_(own),
      wait_rounds_(min_evacuation_wait_rounds) {}

void evacuation::update(const ring_table& ring, bool may_begin) {
  const unsigned hot_rounds = own_.count_hot_rounds();
  const auto other = std::ranges::find_if(ring.nodes(), [this](const ring_node* node) {
    return takes_part_in_balancing(node) && node->claims.claims_only && node->name != name_;
  });
  const bool other_evacuates = other != ring.nodes().end();
  const double busiest_peer = cluster_.busiest_peer_normalized_load(ring) * cluster_.capacity();
  if (!evacuated_load_) {
    // Evidence: the test "a member does not shed its small tenants while a peer is busier".
    if (may_begin && !other_evacuates && hot_rounds >= wait_rounds_ &&
        own_.low_load() > busiest_peer) {
      evacuated_load_ = own_.give_up_small_segments() / cluster_.fair_load();
      rounds_with_room_ = 0;
    }
    return;
  }
  // We have room to take our small segments back if the very busy segment has calmed down, or if
  // with them we would be neither overloaded nor the busiest member.
  const double load_after = own_.large_load() + *evacuated_load_ * cluster_.fair_load();
  const bool has_room =
      hot_rounds == 0 || load_after < std::max(cluster_.fair_load(), busiest_peer);
  rounds_with_room_ = has_room ? rounds_with_room_ + 1 : 0;
  // Only one member at a time should offload its small segments, but two may have begun at the
  // same moment or during a network partition. The one whose name sorts later then stops.
  if (other_evacuates && (*other)->name < name_) {
    evacuated_load_.reset();
  } else if (rounds_with_room_ >= rounds_until_evacuation_ends) {
    evacuated_load_.reset();
    if (hot_rounds == 0) wait_rounds_ = std::min(2 * wait_rounds_, max_evacuation_wait_rounds);
  }
}

void evacuation::shorten_wait() {
  wait_rounds_ = std::max(wait_rounds_ / 2, min_evacuation_wait_rounds);
}

}  // namespace lifering::balancer_detail
