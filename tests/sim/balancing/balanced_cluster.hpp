// A simulated cluster in which every member runs the balancer's state machine. Queries and claims
// travel by the real protocol, and each member builds the real ring from its own view. Only the
// requests are a model: they flow at their tenants' rates, and members count them with random
// noise.
//
// The last two members are routers of weight 0. Each sends half of all requests, by its own ring.
#pragma once

#include <array>
#include <lifering/balancer.hpp>
#include <map>
#include <optional>
#include <vector>

#include "balancer/machine.hpp"
#include "sim/balancing/workload.hpp"
#include "sim/world/cluster.hpp"

namespace lifering::sim {

struct balancing_setup {
  member_id members = 5;  ///< The number of members, not counting the two routers.
  int tenants = 1000;
  double skew = 1;
  double rate = 1000;  ///< Requests a second for each member, in the mean.
  bool drifts = false;
  std::uint64_t seed = 1;
  std::uint32_t segment_bits = placement_options().segment_bits;
  ppm loss = 0;
  bool spans_continents = false;  ///< The profile `wan`, with round trips of 0.6 to 1 s.
  std::optional<balancer_options> options = balancer_options{};  ///< If empty, no balancer runs.
  std::vector<int> weights{};                                    ///< Given to the members in turn.
  std::vector<std::string> zones{};                              ///< Given to the members in turn.
  /// A tenant costs `cold_cost` times as much for this long after it has come to a member.
  int cold_seconds = 0;
  double cold_cost = 10;
};

class balanced_cluster final : private observer {
 public:
  explicit balanced_cluster(const balancing_setup& setup);

  /// The measurements of one run(). Loads are relative to the member's fair share by its weight.
  struct figures {
    double busiest = 0;  ///< The load of the busiest member.
    double bound = 1;    ///< The load of the largest tenant on the heaviest member, or else 1.
  };
  figures run(int seconds);

  /// Runs that long, and returns the last second in which the busiest member was above 1.2. If
  /// tenants have one owner, that is relative to the bound.
  int seconds_until_balanced(int seconds);

  /// From now on the tenant sends this many times a member's mean rate on top of its own.
  void jump(std::size_t tenant, double members);

  /// Multiplies the long-run rates of all tenants by a factor above 0.
  void scale(double factor);

  /// From now on the member counts this many times the usual cost for a request. A member that
  /// fails fast has a small factor, and one whose port is blocked has 0. figures::busiest still
  /// shows the requests that go there.
  void set_cost(member_id at, double factor) { members_[at].cost = factor; }

  /// Lets a member leave, and starts it again a second later with a slow start of that length.
  void restart(member_id at, int warm_up_seconds);

  /// The members that the first router sends a tenant's requests to.
  const std::vector<member_id>& assignees(std::size_t tenant) const {
    return routers_[0].assignees[tenant];
  }
  /// Changes a member's claims as an operator would, for example to pin a key.
  void set_claims(member_id at, const ring_claims& claims);
  ring_snapshot ring_of(member_id at);
  balancer_detail::machine& machine(member_id at) { return *members_[at].machine; }
  const std::vector<workload::tenant>& tenants() const { return workload_.tenants; }

  sim::cluster net;
  double load_moved = 0;     ///< As a fraction of the whole load, since the start.
  double tenants_moved = 0;  ///< As a fraction of all tenants.

 private:
  /// The requests of one tenant at one member.
  struct flow {
    std::size_t tenant = 0;
    std::uint32_t segment = 0;
    double rate = 0;
    double requests = 0;  ///< The requests between the member's last round and `since`.
    time_point since{};
    time_point cold_until{};
  };
  struct member {
    std::optional<balancer_detail::machine> machine;
    balancer_detail::wanted_claims published;
    ring_claims claims;
    std::vector<flow> flows;  ///< Sorted by tenant. A map would double the time of large runs.
    double rate = 0;
    double cost = 1;
  };
  struct router {
    ring_snapshot ring;
    std::vector<std::vector<member_id>> assignees;  ///< Indexed by tenant.
  };

  void on_started(member_id at) override;
  void on_event(member_id at, const swim::member_changed&) override;
  void on_query(member_id at, const swim::query_received& query) override;
  void on_query_ended(member_id at, const swim::query_ended& ended) override;

  /// Runs an action later, unless the member's process has exited by then.
  void later(member_id at, duration wait, world::action action);
  void round(member_id at);
  void apply_effects(member_id at, std::optional<question> query);
  void follow_ring(router& which);
  void reroute(router& which, std::size_t tenant);
  void add_rate(const std::vector<member_id>& assignees, std::size_t tenant, double rate);
  double charge_cold_flows(member& at);
  void rate_changed(std::size_t tenant, double before);

  balancing_setup setup_;
  hash_ring builder_;
  const ring_snapshot empty_ring_ = builder_.snapshot();
  std::map<std::uint64_t, ring_snapshot> rings_;  ///< A cache of the rings of recent views.
  workload workload_;
  std::map<std::uint32_t, std::size_t> tenant_at_;  ///< The tenant of each segment.
  base::rng random_;
  std::vector<member> members_;  ///< Indexed by member_id.
  std::array<router, 2> routers_;
  std::size_t second_ = 0;
  double total_rate_ = 0;
};

}  // namespace lifering::sim
