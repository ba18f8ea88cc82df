// Evens out the members' load by moving hot tenants to less busy members, and optionally by
// spreading the largest tenants over several members. A tenant is any key that you route by. Link
// `lifering::balancer`.
//
//     // On every member that serves requests:
//     lifering::balancer balancer(cluster);
//     balancer.count(tenant);  // For each request.
//
//     // Wherever requests are routed. No balancer is needed there.
//     const auto ring = cluster.ring();
//     const lifering::ring_node* target = ring.route(tenant, random_number);
//
// There is no coordinator. In each round, a member compares its load with that of eight peers,
// relative to their weights. If its load is well above theirs, it offers segments (slices of the
// ring) to the least busy peer; see <lifering/ring/claims.hpp>.
//
//   - The keys of one segment move together, also in the cache and in lifering::ownership.
//   - A pinned key never moves.
//   - If peers have spare capacity, a shared tenant is spread across zones. Any other tenant
//     moves within its zone if a peer there has room.
//   - During a move, both members get requests for about a second, even with a `max_width` of 1.
//   - Only the cluster ring is balanced, and not a service ring that lacks some of the members.
//
// Rebalancing takes about half a minute by default. For shorter spikes, use ring_table::pick().
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <string_view>

namespace lifering {

class cluster;

/// The options of a balancer. Use the same options on all members. A *load* is the cost per second
/// that balancer::count() has counted.
struct balancer_options {
  /// The maximum number of members that one tenant's requests are spread over, at least 1. Increase
  /// it only if any of several members can serve a tenant's requests. A tenant is spread over just
  /// enough members that each member's part is below a third of a typical member's load.
  /// lifering::state_map requires 1, because an owner doesn't notice other members' writes.
  /// HAProxy, nginx and ring_client spread the requests, but the HTTP and gRPC routers don't.
  std::uint32_t max_width = 1;

  /// A member offloads tenants when its load exceeds a typical member's by this fraction, 0.02 to
  /// 1. Lower values balance the load more evenly, but cause more moves.
  double tolerance = 0.1;

  /// A member whose load is below this value offloads no tenants. At least 0.001. It should amount
  /// to at least 200 requests per `interval`, or random noise moves tenants. The default suits a
  /// cost of 1 for each request.
  double min_load = 50;

  /// Applies when the busiest member has had a hot tenant for 24 intervals, and can neither move
  /// nor share it. If true, the member offloads all its small tenants instead. That protects them
  /// from the overload, but moves the member's whole share of the keys.
  bool may_shed = true;

  /// The time between rounds, 10 ms to 10 min. It should be several times the gossip propagation
  /// time. Rebalancing takes about six rounds.
  std::chrono::milliseconds interval{5000};

  /// The first option that is out of range, if any.
  LIFERING_API std::optional<problem> validate() const;
};

/// Balances one member's load. Create at most one per cluster object, which must outlive it. It is
/// thread-safe, runs one thread, and uses 8 bytes per segment plus about 120 KB. After fork(), the
/// child may only destroy it. The metrics and the status page show the keys of the ten hottest
/// tenants.
///
/// With lifering::ownership, leave `max_width` at 1, and call count() wherever ownership::enter()
/// returns a guard.
class LIFERING_API balancer {
 public:
  /// Opens the gossip port, and begins to balance. Throws as cluster::start() does;
  /// errc::invalid_option; or invalid_placement unless the cluster's placement is `slots`.
  explicit balancer(cluster& member, balancer_options options = {});

  /// Returns the keys that the balancer has moved to this member. May wait for a peer's response
  /// for up to 0.5 s, or 3.75 s with options::wan().
  ~balancer();

  balancer(const balancer&) = delete;
  balancer& operator=(const balancer&) = delete;

  /// Counts a request that this member has served, or rejected for lack of capacity. `cost` is in
  /// any unit that all members use, such as requests or microseconds. Takes no lock and allocates
  /// nothing.
  void count(std::string_view key, std::uint32_t cost = 1) noexcept;

  /// Between pause() and resume(), this member neither offers nor accepts tenants, but keeps
  /// measuring. `lifering balancer pause` is a separate switch for the whole cluster.
  void pause();
  void resume();

 private:
  class balancer_driver;                     ///< The implementation.
  std::unique_ptr<balancer_driver> driver_;  ///< The implementation.
};

}  // namespace lifering
