// A few balancers under random events, in which the machine's own assertions must hold.
// tests/sim/balancing checks that their decisions are good.
#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "balancer/machine.hpp"
#include "ring/hashing/mix64.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/trace.hpp"

namespace random_runs_test {

using namespace lifering;
using namespace lifering::balancer_detail;

struct scenario {
  const char* name;
  std::vector<unsigned> weights;  ///< One for each member.
  std::uint32_t max_width;
  unsigned tenants;
  unsigned skew;         ///< The largest tenant has about this many times the load of a small one.
  unsigned cold_cost;    ///< How many times its normal load a tenant has just after a move.
  unsigned event_every;  ///< The mean number of rounds between two random events.
  unsigned rounds;       ///< It is also the seed.
};

/// State machines that call each other directly. They share one ring, which shows their claims
/// after a random delay. All loads are integers, so that every platform gets the same digest.
class random_cluster {
 public:
  explicit random_cluster(const scenario& setup)
      : setup_(setup), random_(setup.rounds), members_(setup.weights.size()) {
    for (std::size_t i = 0; i < members_.size(); ++i) {
      members_[i].node = {std::string(1, static_cast<char>('a' + i)), {}, i % 2 == 0 ? "x" : "y"};
      restart(i);
    }
    for (unsigned i = 0; i < setup.tenants; ++i) {
      const std::string key = "tenant-" + std::to_string(i);
      const std::uint32_t segment = ring_.segment(key);
      tenants_[segment].key = key;
      tenants_[segment].rate += 100 + 100 * setup.skew / (i + 1);
    }
    for (const auto& [segment, each] : tenants_)
      mean_load_ += each.rate / members_.size();
  }

  /// Returns a digest of all decisions.
  std::uint64_t run() {
    for (round_ = 0; round_ < setup_.rounds; ++round_) {
      if (random_.chance(1, setup_.event_every)) cause_event();
      for (member& each : members_) {
        if (random_.chance(2, 3)) publish_claims();
        run_round(each);
      }
    }
    return digest_.value();
  }

 private:
  struct tenant {
    std::string key;
    std::uint64_t rate = 0;
    std::uint64_t burst_rate = 0;
    unsigned burst_end = 0;
  };
  struct member {
    ring_node node;
    std::optional<machine> balancer;
    unsigned fault_end = 0;
    std::uint64_t cost_percent = 100;
    std::map<std::uint32_t, unsigned> served_since;  ///< The first round of each of its segments.
  };

  /// Gives a member a new state machine, and ends whatever an event has done to the member.
  void restart(std::size_t index) {
    // The interval decides for how many rounds a member waits for accepted load, so we use two.
    members_[index].balancer.emplace(
        members_[index].node.name,
        balancer_options{.max_width = setup_.max_width,
                         .min_load = 1000,
                         .interval = std::chrono::seconds(index % 2 == 0 ? 5 : 1)},
        base::rng(random_.next()));
    end_fault(index);
  }

  void end_fault(std::size_t index) {
    member& each = members_[index];
    each.node.weight = *weight::from_thousandths(1000 * setup_.weights[index]);
    each.node.claims.pins.clear();
    each.node.claims.dedicated = false;
    each.cost_percent = 100;
    each.balancer->set_paused(false);
    each.balancer->set_warming_up(false);
  }

  void cause_event() {
    const auto index = static_cast<std::size_t>(random_.below(members_.size()));
    member& victim = members_[index];
    const auto skipped = static_cast<std::ptrdiff_t>(random_.below(tenants_.size()));
    tenant& chosen = std::next(tenants_.begin(), skipped)->second;
    const unsigned end = round_ + 2 + static_cast<unsigned>(random_.below(3 * setup_.event_every));
    victim.fault_end = end;
    switch (random_.below(20)) {
      case 0:
        return restart(index);
      case 1:
        victim.node.weight = *weight::from_thousandths(0);  // The member drains.
        return;
      case 2:
        victim.node.weight = *weight::from_thousandths(300);
        return victim.balancer->set_warming_up(true);
      case 3:
        return victim.balancer->set_paused(true);
      case 4:
        victim.node.claims.dedicated = true;
        return;
      case 5:
      case 6:
        victim.cost_percent = 10 * random_.below(4);  // The member fails its requests quickly.
        return;
      case 7:
        traffic_percent_ = random_.chance(1, 2) ? 1 : 40;
        traffic_end_ = end;
        return;
      case 8:
        victim.node.claims.pins[chosen.key] = 0;
        [[fallthrough]];
      default:
        chosen.burst_rate = mean_load_ * (2 + random_.below(24)) / 10;
        chosen.burst_end = end;
    }
  }

  void publish_claims() {
    std::vector<ring_node> nodes;
    for (member& each : members_) {
      const wanted_claims wanted = each.balancer->claims();
      each.node.claims.segments = wanted.segments;
      each.node.claims.claims_only = wanted.claims_only;
      nodes.push_back(each.node);
    }
    builder_.assign(std::move(nodes));
    ring_ = builder_.snapshot();
    for (member& each : members_)
      each.balancer->ring_changed(ring_);
  }

  /// The loads that the ring sends to a member, with up to 5 % of noise.
  std::vector<segment_load> count_loads(member& self) {
    std::vector<segment_load> loads;
    const ring_node* node = ring_.find(self.node.name);
    for (const auto& [segment, each] : tenants_) {
      const claimed_segment* claim = ring_.claim_of(segment);
      const bool serves = claim != nullptr ? std::ranges::count(claim->claimants, node) != 0
                                           : ring_.owner_at(segment << 22) == node;
      if (node == nullptr || !serves) {
        self.served_since.erase(segment);
        continue;
      }
      const unsigned since = self.served_since.try_emplace(segment, round_).first->second;
      std::uint64_t load = each.rate + (round_ < each.burst_end ? each.burst_rate : 0);
      if (since > 1 && round_ < since + 6) load *= setup_.cold_cost;
      if (round_ < traffic_end_) load = load * traffic_percent_ / 100;
      if (claim != nullptr) load /= claim->claimants.size();
      load = load * self.cost_percent * (95 + random_.below(11)) / 10'000;
      if (load > 0) loads.push_back({segment, static_cast<double>(load)});
    }
    return loads;
  }

  void run_round(member& self) {
    if (round_ == self.fault_end) end_fault(static_cast<std::size_t>(&self - members_.data()));
    auto req = self.balancer->begin_round(ring_, count_loads(self));
    while (req) {
      query_result replies;
      digest_.add(req->payload);
      for (const std::string& name : req->to) {
        machine& peer = *members_.at(static_cast<std::size_t>(name[0] - 'a')).balancer;
        const std::string reply = peer.handle_query(ring_, self.node.name, req->payload).value();
        digest_.add(name).add(reply);
        if (!random_.chance(1, 30)) replies.responses[name] = reply;  // Some replies are lost.
      }
      if (random_.chance(1, 8)) publish_claims();
      if (random_.chance(1, 100)) break;  // The I/O driver may abandon a round.
      req = self.balancer->resume(ring_, replies);
    }
    const wanted_claims wanted = self.balancer->claims();
    // The ring would reject any other claims.
    REQUIRE(std::ranges::adjacent_find(wanted.segments, std::greater_equal()) ==
            wanted.segments.end());
    REQUIRE((wanted.segments.empty() || wanted.segments.back() < 1024));
    for (const std::uint32_t segment : wanted.segments)
      digest_.add(segment);
    digest_.add(wanted.claims_only).add(self.balancer->tracked_segments());
    digest_.add(self.balancer->accepted_offers()).add(self.balancer->peer_loads().size());
    digest_.add(static_cast<std::uint64_t>(1000 * self.balancer->relative_load()));
  }

  const scenario& setup_;
  base::rng random_;
  hash_ring builder_{placement_options::slots(10)};
  ring_snapshot ring_ = builder_.snapshot();
  std::vector<member> members_;
  std::map<std::uint32_t, tenant> tenants_;  ///< Indexed by segment.
  std::uint64_t mean_load_ = 0;
  unsigned round_ = 0;
  std::uint64_t traffic_percent_ = 100;  ///< Scales all loads until `traffic_end_`.
  unsigned traffic_end_ = 0;
  ring_detail::hash64 digest_{0};
};

TEST_CASE("balancers make only valid claims under random events", "[balancer][long]") {
  const std::vector<unsigned> twelve(12, 1);
  const scenario scenarios[] = {
      {"single owners", {1, 1, 1, 1, 1}, 1, 150, 40, 1, 8, 900},
      {"shared tenants", {1, 1, 1, 1, 1, 1}, 4, 150, 60, 1, 8, 901},
      {"unequal weights", {1, 2, 4, 8, 2}, 8, 100, 60, 1, 10, 902},
      {"more peers than a poll asks", twelve, 3, 200, 80, 1, 4, 403},
      {"cold caches", {1, 1, 2, 1}, 3, 120, 30, 8, 30, 1504},
      {"very cold caches", {1, 1, 1, 1}, 1, 120, 30, 40, 100, 1505},
      {"few large tenants", {1, 1, 1}, 2, 12, 4, 1, 5, 1506},
      {"long bursts among tiny tenants", {1, 1, 1, 1}, 1, 700, 0, 1, 60, 1507},
      {"long bursts among larger tenants", {1, 1, 1, 2}, 2, 80, 6, 1, 50, 3008},
      {"constant events", {1, 2, 1, 2, 1}, 3, 80, 40, 1, 2, 1209},
  };
  for (const scenario& each : scenarios) {
    CAPTURE(each.name);
    lifering_test::report_trace(random_cluster(each).run(), each.rounds);
  }
}

TEST_CASE("two balancer runs with the same seed make the same decisions", "[balancer][long]") {
  const scenario setup{"constant events", {1, 2, 1, 2, 1}, 3, 80, 40, 1, 2, 200};
  const std::uint64_t first = random_cluster(setup).run();
  CHECK(random_cluster(setup).run() == first);
}

}  // namespace random_runs_test
