#include "balancer/cluster_load.hpp"

#include <algorithm>

#include "balancer/assignment.hpp"

namespace lifering::balancer_detail {
namespace {

/// How many peers we poll for their loads in each balancing round.
constexpr std::size_t peers_polled_per_round = 8;
/// The usual load is smoothed over about this many rounds.
constexpr unsigned rounds_smoothed = 4;

}  // namespace

void cluster_load::update_weights(const ring_table& ring, const ring_node& self) {
  double weights = 0;
  serving_members_ = 0;
  for (const ring_node* node : ring.nodes()) {
    if (!takes_part_in_balancing(node)) continue;
    weights += node->weight.thousandths();
    ++serving_members_;
  }
  mean_weight_ = weights / static_cast<double>(serving_members_);
  capacity_ = capacity_of(self);
}

std::vector<std::string> cluster_load::next_to_poll(const ring_table& ring) {
  std::erase_if(peer_loads_, [&](const auto& each) { return ring.find(each.first) == nullptr; });
  if (unpolled_peers_.size() < peers_polled_per_round) {
    const std::vector<std::string> overdue = std::exchange(unpolled_peers_, {});
    for (const ring_node* node : ring.nodes()) {
      if (!node->weight.owns_nothing() && node->name != name_ &&
          std::ranges::count(overdue, node->name) == 0) {
        unpolled_peers_.push_back(node->name);
      }
    }
    random_.shuffle(std::span(unpolled_peers_));
    unpolled_peers_.insert(unpolled_peers_.end(), overdue.begin(), overdue.end());
  }
  std::vector<std::string> peers;
  while (peers.size() < peers_polled_per_round && !unpolled_peers_.empty()) {
    peers.push_back(std::move(unpolled_peers_.back()));
    unpolled_peers_.pop_back();
  }
  return peers;
}

std::vector<std::string> cluster_load::sample(std::vector<std::string> peers) {
  random_.shuffle(std::span(peers));
  peers.resize(std::min(peers.size(), peers_polled_per_round));
  return peers;
}

bool cluster_load::update_usual_load(std::span<const peer_report> reports, double own_load,
                                     bool is_own_representative) {
  std::vector<double> normalized_loads;
  for (const auto& [node, reply] : reports) {
    if (reply.is_representative) normalized_loads.push_back(reply.load / capacity_of(*node));
  }
  if (normalized_loads.empty()) return false;

  // We estimate a typical member's load as the mean of these loads. Each is capped at twice the
  // median, so that one hot member doesn't distort it.
  if (is_own_representative) normalized_loads.push_back(own_load / capacity_);
  std::ranges::sort(normalized_loads);
  double sum = 0;
  for (const double load : normalized_loads)
    sum += std::min(load, 2 * normalized_loads[normalized_loads.size() / 2]);
  const double mean = std::max(sum / static_cast<double>(normalized_loads.size()), min_load_);
  // From round to round `mean` varies by a few per cent, so we smooth it. If it changes by a factor
  // of more than 1.5, the whole cluster's load has changed, and we adopt the new value immediately.
  const bool has_jumped = mean > 1.5 * usual_load_ || usual_load_ > 1.5 * mean;
  usual_load_ += (mean - usual_load_) / (has_jumped ? 1 : rounds_smoothed);
  return true;
}

double cluster_load::busiest_peer_normalized_load(const ring_table& ring) const {
  double busiest = 0;
  for (const auto& [name, load] : peer_loads_) {
    const ring_node* node = ring.find(name);
    if (takes_part_in_balancing(node)) busiest = std::max(busiest, load / capacity_of(*node));
  }
  return busiest;
}

}  // namespace lifering::balancer_detail
