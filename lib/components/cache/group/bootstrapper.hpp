// Decides when cache nodes that have no group bootstrap one.
//
// A second group would acknowledge writes that the first doesn't have. So nodes bootstrap a group
// only when they have heard from every node that may belong to one, or have waited a stated time:
//   - Gossip says that no seed is left to wait for.
//   - Every node that gossip has listed, even if it no longer does, is in our view, has a closed
//     port, or has been unresponsive for outage_limit(). The census must permit the bootstrap too.
//   - No node that is known to have a group has been in contact recently. That includes a node with
//     which we can't talk because a setting differs.
//
// Invariant: of two sets of nodes that gossip lists for each other, at most one bootstraps a group,
// because a new group needs a majority of all nodes that gossip lists.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "cache/group/discovery.hpp"
#include "cache/group/group_view.hpp"

namespace lifering::cache_detail {

/// Decides when cache nodes that belong to no group bootstrap a new one.
class bootstrapper {
 public:
  bootstrapper(const machine_context& context, const discovery& gossip, const route_table& routes,
               const group_view& membership)
      : context_(context), gossip_(gossip), routes_(routes), view_(membership) {}

  /// Takes gossip's current state, and notes which nodes we must hear from before a bootstrap.
  void observe(const gossip_view& gossip);
  /// Notes that the application wants the node to serve. Before that, the member may still be about
  /// to join a cluster, so no group is bootstrapped.
  void note_first_use(instant since) { used_since_ = used_since_.value_or(since); }
  /// The port at this address is closed, so we stop waiting to hear from a node there.
  void port_closed(const std::string& address) { unheard_.erase(address); }
  /// Notes that this other node belongs to a group which we haven't joined yet.
  void saw_group_of(node_id id) { nodes_with_group_.insert(id); }
  /// Notes that a running group differs from us in a setting. The text explains the difference.
  void saw_incompatible_group(std::string difference);
  /// Forbids bootstrapping a group before that time.
  void forbid_until(instant time) { forbidden_until_ = std::max(forbidden_until_, time); }
  /// Returns whether the nodes in our view should bootstrap a group now.
  bool advance();

  /// When the application first wanted the node to serve, if it has yet.
  std::optional<instant> used_since() const { return used_since_; }
  /// Explains which setting keeps us out of the running group. It is empty if none does.
  std::string_view incompatibility() const;
  /// The addresses of the nodes that we still want to hear from, each with the end of that wait.
  const std::map<std::string, instant>& unheard() const { return unheard_; }

 private:
  const machine_context& context_;
  const discovery& gossip_;
  const route_table& routes_;
  const group_view& view_;
  /// Gossip has finished trying its seed addresses, so it won't find an existing cluster there.
  bool may_bootstrap_ = false;
  /// Every cluster member has announced the address of its cache node.
  bool all_have_address_ = false;
  std::optional<instant> used_since_;  ///< When the application first wanted the node to serve.
  /// The addresses that we want to hear from before a bootstrap, each with the end of that wait.
  std::map<std::string, instant> unheard_;
  /// The reachable nodes that belong to a group which we haven't joined.
  std::set<node_id> nodes_with_group_;
  instant forbidden_until_{};  ///< No group is bootstrapped before this time.
  /// Explains in which setting we differ from a running group that we have met.
  std::string incompatibility_;
  /// `incompatibility_` counts as current until then, unless we meet that group again.
  instant incompatible_until_{};
};

}  // namespace lifering::cache_detail
