// Decides when nodes that have no group found one.
//
// A second group would acknowledge writes that the first doesn't have. So nodes found a group only
// when they have heard from everybody who may belong to one, or have waited a stated time:
//   - Gossip says that no seed is left to wait for; see extension::may_found().
//   - Every node that gossip has listed, even if it no longer does, is among the founders, or has
//     refused a connection, or has had `partition_timeout`.
//   - No node that is known to have a group has been in touch lately. That includes one with which
//     we can't talk because a setting differs.
//
// Invariant: of two sets of nodes that gossip lists for each other, at most one founds a group,
// because the founders must be a majority of all that it lists.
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

class founding {
 public:
  founding(const context& shared, const discovery& gossip, const routes& paths,
           const group_view& members)
      : shared_(shared), gossip_(gossip), routes_(paths), view_(members) {}

  void observe(const gossip_view& told);
  /// The application wants the node to serve. Before that, it may still be about to join a cluster.
  void note_use(instant since) { used_since_ = used_since_.value_or(since); }
  void refused(const std::string& address) { unheard_.erase(address); }
  /// That node has a group, which we haven't joined yet.
  void saw_group_of(session_id id) { grouped_.insert(id); }
  /// A node that has a group differs from us in a setting, as the text explains.
  void saw_incompatible_group(std::string difference);
  void forbid_until(instant time) { forbidden_until_ = std::max(forbidden_until_, time); }
  /// Returns whether the present members are to found a group now.
  bool advance();

  std::optional<instant> used_since() const { return used_since_; }
  /// The setting that keeps us out of the running group, or an empty string.
  std::string_view incompatibility() const;
  /// Nodes that we still want to hear from, and until when.
  const std::map<std::string, instant>& unheard() const { return unheard_; }

 private:
  const context& shared_;
  const discovery& gossip_;
  const routes& routes_;
  const group_view& view_;
  bool gossip_allows_ = false;
  bool all_advertise_ = false;
  std::optional<instant> used_since_;
  std::map<std::string, instant> unheard_;
  std::set<session_id> grouped_;
  instant forbidden_until_{};
  std::string difference_;
  instant differs_until_{};
};

}  // namespace lifering::cache_detail
