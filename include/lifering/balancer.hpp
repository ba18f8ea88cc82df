// Evens out the load of a cluster's members. A hash ring gives each member as many keys, but
// tenants differ in size, so the busiest member often carries several times the mean. A balancer
// moves hot tenants to cool members, and can share the largest among several. Link
// `lifering::balancer`.
//
//     // On every member that serves requests:
//     lifering::balancer balancer(cluster, {.max_width = 8});
//     balancer.count(tenant);  // For each request.
//
//     // Wherever requests are routed. No balancer is needed there.
//     const auto ring = cluster.ring();
//     const lifering::ring_node* target = ring.route(tenant, request_number++);
//
// There is no coordinator. In each round a member asks eight peers for their load. If it is well
// above them, it offers segments of the ring to the coolest. A peer that has room accepts by
// *claiming* the segment in its own record, which gossip spreads; see <lifering/ring/claims.hpp>.
// So the ring remains a function of the view, and a member's claims end with the member.
//
// What you can rely on:
//   - Loads are compared in proportion to the members' weights. The members that share a tenant get
//     equal parts of it, so a very large tenant is shared among the heavier members.
//   - Among the peers that have room, a shared tenant goes to the zone that has the fewest of its
//     members, and any other tenant stays in its zone.
//   - A pinned key never moves. A member takes nothing while it is joining, draining, dedicated or
//     paused. One that warms up takes load in proportion to its present weight, and a part of a
//     very large shared tenant besides.
//   - A broken member attracts no traffic. If a member counts far less for a tenant than it was
//     offered, it gives the tenant back within three rounds, and takes nothing for a growing time.
//   - Cold caches cause no further moves. The members learn what a tenant costs just after a move,
//     and then move only so much at a time that the taker is hardly busier than the giver was.
//
// What you cannot rely on: a move is not exclusive. The old and the new member both get requests
// for about a second, and a segment may exceed its greatest width for a round or two after a move
// or a partition. Keys of one segment move together. A spike of a few seconds is over before
// anything moves; ring_table::pick() handles those.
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

/// The settings of a balancer. Give all members the same. A *load* is a cost per second, in the
/// unit that you pass to balancer::count(). The *usual load* is that of a typical member.
struct balancer_options {
  /// The greatest number of members that may share one tenant; at least 1. With 1, every tenant has
  /// one owner, and the largest tenant sets a limit to the balance. Raise it only if any of several
  /// members can serve a tenant's request. It also limits how many members one tenant can harm.
  /// A tenant is shared only until each member's part of it is below a third of the usual load.
  std::uint32_t max_width = 1;

  /// A member gives tenants away when its load exceeds the usual load by this fraction; 0.02 to 1.
  /// Lower values give a better balance, and move more tenants.
  double tolerance = 0.1;

  /// A member with less load than this gives nothing away; from 0.001. Set it to a load that
  /// doesn't trouble a member. It should amount to 200 requests in a round or more, or else chance
  /// moves tenants about. The default suits a cost of 1 for each request. A member below it
  /// keeps its claims for 48 rounds, so the balance outlasts a short outage of the traffic.
  double least_load = 50;

  /// Whether the busiest member may give up all of its small tenants at once, if it has had a large
  /// one for 24 rounds that can be neither moved nor shared. That protects the small tenants, but
  /// moves a member's whole share of the keys. Only one member of a cluster sheds at a time, and
  /// none does while moves are known to be costly.
  bool may_shed = true;

  /// The time between two rounds; 10 ms to 10 minutes. It should be several times as long as gossip
  /// needs to spread a change. Balance returns about six rounds after a sudden change of the load.
  std::chrono::milliseconds interval{5000};

  /// Returns the first invalid setting, with a message that names its value and the valid values.
  LIFERING_API std::optional<problem> validate() const;
};

/// Balances the load of one member on the cluster's main ring. Make at most one for a cluster
/// object, before or after cluster::start(). The cluster object must outlive it.
///
/// If the members use lifering::ownership, it balances that ring instead. It then moves whole
/// shards, each with `release` and `acquire`, and shares none. Call count() where you get the
/// guard. It is paused while the lease store is slow; see `ownership_options::lease`.
///
/// Every function may be called from any thread. The object has one thread, "lifering-weigh". It
/// takes 8 bytes for each segment of the ring, but at least 2 MB, and under 1 MB besides,
/// whatever keys you count. A round briefly takes up to 48 bytes for each segment that had
/// requests. A child made by fork() may only destroy the object.
///
/// monitor::stats() and the status page show the load of each member, and the ten
/// hottest tenants of this member, by the first 100 bytes of their keys.
class LIFERING_API balancer {
 public:
  /// Starts balancing. Throws std::system_error with errc::invalid_option if `options.validate()`
  /// finds a problem, and with errc::invalid_placement unless the cluster's placement is `slots`.
  /// Construct it shortly before or after cluster::start(), so that it learns at once whether the
  /// operator has paused the cluster's balancers. Otherwise it learns that within one `interval`.
  explicit balancer(cluster& member, balancer_options options = {});

  /// Gives up this member's claims, so their keys go by the hash again. May wait for a peer's answer
  /// (0.5 s; 3.75 s with options::wan()), so don't call it on an executor that runs the cluster.
  ~balancer();

  balancer(const balancer&) = delete;
  balancer& operator=(const balancer&) = delete;

  /// Counts a request that this member has served, or has rejected for lack of capacity. `cost` is
  /// in any unit that all members use, such as requests, bytes or microseconds of processor time.
  ///
  /// Takes no lock and allocates nothing. After about 10,000 calls in one round it counts only a
  /// random sample, so that threads don't slow each other down. A call then costs less than a
  /// lookup, and the loads have a standard error of less than 1 % of this member's load.
  void count(std::string_view key, std::uint32_t cost = 1) noexcept;

  /// After pause() has returned, this member makes no new offers and accepts none until resume().
  /// It goes on measuring, and keeps its claims, except those just taken whose load doesn't arrive.
  /// The command `lifering balancer pause` does the same for the whole cluster; it is a separate
  /// switch, which resume() doesn't undo.
  void pause();
  void resume();

 private:
  class shell;
  std::unique_ptr<shell> shell_;
};

}  // namespace lifering
