// What this member knows about the weights and the loads of the cluster. It polls a few peers in
// each round, and estimates the usual load from their replies. machine.hpp defines the terms.
#pragma once

#include <cstddef>
#include <lifering/ring.hpp>
#include <map>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "balancer/messages.hpp"
#include "base/rng.hpp"

namespace lifering::balancer_detail {

/// A peer's reply to our poll.
struct peer_report {
  const ring_node* node;
  reply_message reply;
};

class cluster_load {
 public:
  /// `name` is this member's. The usual load is never estimated below `min_load`.
  cluster_load(std::string name, double min_load, base::rng random)
      : name_(std::move(name)), min_load_(min_load), random_(random) {}

  /// Reads the weights from a ring in which this member, `self`, takes part in balancing.
  void update_weights(const ring_table& ring, const ring_node& self);
  /// The next few peers to poll. We go through all peers in a random order, so that we hear from
  /// each one regularly.
  std::vector<std::string> next_to_poll(const ring_table& ring);
  /// As many of these peers as we poll in one round, chosen at random.
  std::vector<std::string> sample(std::vector<std::string> peers);
  void note_load(const std::string& peer, double load) { peer_loads_[peer] = load; }
  /// Updates usual_load() from the replies of one round and from our own load. Returns false, and
  /// changes nothing, if no reply is representative.
  bool update_usual_load(std::span<const peer_report> reports, double own_load,
                         bool is_own_representative);

  /// The number of members that take part in balancing, including us.
  std::size_t serving_members() const { return serving_members_; }
  double capacity() const { return capacity_; }
  double capacity_of(const ring_node& node) const {
    return node.weight.thousandths() / mean_weight_;
  }
  /// It is 0 until the first estimate.
  double usual_load() const { return usual_load_; }
  double fair_load() const { return usual_load_ * capacity_; }
  /// The load that each peer in the ring has last reported.
  const std::map<std::string, double>& peer_loads() const { return peer_loads_; }
  double busiest_peer_normalized_load(const ring_table& ring) const;

 private:
  std::string name_;
  double min_load_;
  base::rng random_;
  std::size_t serving_members_ = 0;
  double mean_weight_ = 1;
  double capacity_ = 1;
  double usual_load_ = 0;
  /// The peers that we have yet to poll in the current pass through all peers.
  std::vector<std::string> unpolled_peers_;
  std::map<std::string, double> peer_loads_;
};

}  // namespace lifering::balancer_detail
