// Evens out the members' load by moving hot tenants to less busy members, and by sharing the
// largest among several. A tenant is any key that you route by. Link `lifering::balancer`.
//
//     // On every member that serves requests:
//     lifering::balancer balancer(cluster, {.max_width = 8});
//     balancer.count(tenant);  // For each request.
//
//     // Wherever requests are routed. No balancer is needed there.
//     const auto ring = cluster.ring();
//     const lifering::ring_node* target = ring.route(tenant, random_number);
//
// There is no coordinator. In each round, a member compares its load with that of eight peers. If
// it is well above them, it offers segments (slices of the ring) to the least busy peer. That peer
// accepts by *claiming* them, which makes it their owner; see <lifering/ring/claims.hpp>.
//
// Guarantees:
//   - Loads are compared relative to weights. The members that share a tenant get equal parts of
//     it.
//   - Where peers have room, a shared tenant is spread over zones, and any other stays in its zone.
//   - A pinned key never moves. A member accepts nothing while it is joining, draining, dedicated
//     or paused.
//   - A member that takes over a tenant, but then serves far less of its load than expected, gives
//     the tenant back after three rounds, or about 3 s if that is longer. Unless the tenant was
//     small, the member also backs off.
//   - Moves are paced, so that the extra load of cold caches causes no further moves.
//
// Limits: during a move, both members get requests for about a second, and `max_width` can be
// exceeded for two rounds. Keys of one segment move together. For spikes of a few seconds, use
// ring_table::pick().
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

/// The options of a balancer. Give all members the same. A *load* is the cost per second that
/// balancer::count() has counted.
struct balancer_options {
  /// Over how many members one tenant's requests may be spread, at least 1. Raise it only if any of
  /// several members can serve a tenant's requests. A tenant is spread over just enough members
  /// that each one's part is below a third of a typical member's load.
  std::uint32_t max_width = 1;

  /// A member gives tenants away when its load exceeds a typical member's by this fraction, 0.02 to
  /// 1. Lower values balance better and move more.
  double tolerance = 0.1;

  /// A member whose load is below this gives no tenants away. At least 0.001. It should amount to
  /// at least 200 requests per `interval`, or random noise moves tenants. The default suits a cost
  /// of 1 for each request.
  double min_load = 50;

  /// Applies when the busiest member has had a hot tenant for 24 intervals, and can neither move
  /// nor share it. If true, the member gives all its small tenants away instead. That protects them
  /// from the overload, but moves the member's whole share of the keys. Only one member does so at
  /// a time.
  bool may_shed = true;

  /// The time between rounds, 10 ms to 10 min, and several times as long as gossip takes to spread.
  /// Rebalancing takes about six rounds.
  std::chrono::milliseconds interval{5000};

  /// The first option that is out of range, if any.
  LIFERING_API std::optional<problem> validate() const;
};

/// Balances one member's load on the cluster ring. Make at most one for a cluster object, which
/// must outlive it.
///
/// If the members use lifering::ownership, it balances the ownership ring instead. It then moves
/// whole shards, and never spreads one over several members. Call count() wherever
/// ownership::enter() returns a guard.
///
/// It is thread-safe and runs one thread. It takes 8 bytes for each segment, at least 2 MB,
/// whatever keys you count. After fork(), the child may only destroy it. The metrics and the status
/// page name the member's ten hottest tenants.
class LIFERING_API balancer {
 public:
  /// Starts balancing, best just before or after cluster::start(). Throws errc::invalid_option, or
  /// invalid_placement unless the cluster's placement is `slots`.
  explicit balancer(cluster& member, balancer_options options = {});

  /// Gives back the keys that the balancer has moved to this member. May wait for a peer's answer:
  /// 0.5 s, or 3.75 s with options::wan().
  ~balancer();

  balancer(const balancer&) = delete;
  balancer& operator=(const balancer&) = delete;

  /// Counts a request that this member has served, or rejected for lack of capacity. `cost` is in
  /// any unit that all members use, such as requests or microseconds. Takes no lock and allocates
  /// nothing. Beyond about 10,000 calls per `interval`, it counts a random sample.
  void count(std::string_view key, std::uint32_t cost = 1) noexcept;

  /// Between pause() and resume(), this member neither offers nor accepts tenants, but keeps
  /// measuring. `lifering balancer pause` is a separate switch for the whole cluster.
  void pause();
  void resume();

 private:
  class shell;                    ///< The implementation.
  std::unique_ptr<shell> shell_;  ///< The implementation.
};

}  // namespace lifering
