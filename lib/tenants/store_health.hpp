// Decides from the regular checks of the state store whether this member may serve tenants, and
// whether it should leave them to the others. It uses no thread and no clock.
#pragma once

#include <algorithm>
#include <chrono>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/text.hpp"
#include "base/time.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// What this member knows about its state store.
class store_standing {
 public:
  /// The pause between two checks, and the shorter one while something is wrong.
  static constexpr std::chrono::milliseconds interval{2000};
  static constexpr std::chrono::milliseconds retry_interval{250};
  /// After failing for this long we ask peers whether they do better. It is longer than
  /// `success_counts_for`, so that a peer's success from before a common outage doesn't count.
  static constexpr std::chrono::milliseconds patience{3000};
  static constexpr std::chrono::milliseconds success_counts_for{2500};
  /// For how long the store must work before we take back the tenants that we have given away.
  static constexpr std::chrono::milliseconds probation{5000};
  /// For how long we keep comparing ids after the lease store has lost writes. A further loss
  /// within two leases is not reported.
  static constexpr std::chrono::minutes doubt_time{1};

  explicit store_standing(std::string cluster) : cluster_(std::move(cluster)) {}

  /// Whether `found` has yet to be compared with the id that the group keeps in its lease store.
  bool must_compare(const state_group& found) const {
    return found.cluster == cluster_ && (found.id != accepted_.id || is_in_doubt_ || !may_serve());
  }
  /// The id to register if the lease store has none, or empty to register nothing yet.
  ///
  /// The lease store may have been wiped, so the id that this member or a peer last saw there takes
  /// precedence. A restarted member remembers nothing. So it registers its own store only after its
  /// join has shown that no peer knows an id. `from_peers` are the ids that peers advertise, and
  /// `may_bootstrap` is extension::may_bootstrap().
  std::string id_to_register(const state_group& found, const std::set<std::string>& from_peers,
                             bool may_bootstrap) const {
    if (!group_id_.empty()) return group_id_;
    std::string own = std::to_string(found.id);
    // A peer with the wrong lease store advertises another id, which would shut out the group.
    if (from_peers.contains(own)) return own;
    if (!from_peers.empty()) return *from_peers.begin();
    return may_bootstrap ? own : "";
  }
  /// The id to advertise to peers: the one that the lease store last had, or empty.
  const std::string& group_id() const { return group_id_; }
  /// The lease store has lost writes, and so perhaps the id.
  void doubt() {
    is_in_doubt_ = true;
    doubt_until_ = checked_at_ + doubt_time;
  }

  /// Takes what the state store has for the group, and the id from the lease store if
  /// must_compare(). That id is empty if none is registered yet. Returns whether the tenants in
  /// memory must be loaded again.
  bool opened(const state_group& found, const std::optional<result<std::string>>& group_id) {
    if (group_id && *group_id) group_id_ = group_id->value;
    if (found.cluster != cluster_) {
      objection_ =
          "the tenants in the state store belong to cluster " + base::quoted(found.cluster) +
          ", but this member is in cluster " + base::quoted(cluster_) +
          ". If several services share the store, give each a unique tenants_options::name. If the "
          "cluster was renamed, update the cluster column in the store's groups table";
    } else if (group_id && !*group_id) {
      if (found.id != accepted_.id)
        objection_ =
            "failed to get the expected state store id from the lease store: " + group_id->message;
    } else if (group_id && group_id->value.empty()) {
      objection_.clear();  // No store was accepted yet, so this member still waits.
    } else if (group_id && group_id->value != std::to_string(found.id)) {
      objection_ = "state store id mismatch (found " + std::to_string(found.id) + ", expected " +
                   base::escaped(group_id->value, "") +
                   "). This member may be connected to the wrong database. If the database is "
                   "correct, set the id column in its groups table to the expected id";
    } else {
      objection_.clear();
      is_in_doubt_ = checked_at_ < doubt_until_;
      const state_group before = std::exchange(accepted_, found);
      return before.id != 0 && (before.id != found.id || before.edition != found.edition);
    }
    return false;
  }

  /// Reports the end of a check that began at `began`. `error` is empty after a success.
  void checked(base::time_point began, const std::string& error) {
    if (error.empty() != error_.empty()) changed_at_ = began;
    error_ = error;
    checked_at_ = began;
    // The peer has answered before this check began, so the store hasn't merely come back for all.
    const bool does_peer_better = std::exchange(has_working_peer_, false);
    if (!error.empty() && does_peer_better) has_stepped_aside_ = true;
    if (error.empty() && began >= changed_at_ + probation) has_stepped_aside_ = false;
  }
  bool must_ask_peers(base::time_point now) const {
    return !error_.empty() && !abstains() && now >= changed_at_ + patience;
  }
  /// Reports that a peer has answered that the store works for it.
  void peer_works() { has_working_peer_ = true; }
  /// What we tell a peer that asks.
  bool works(base::time_point now) const {
    return may_serve() && error_.empty() && now < checked_at_ + success_counts_for;
  }

  /// Whether the store is known to be that of our group.
  bool may_serve() const { return accepted_.id != 0 && objection_.empty(); }
  /// Whether this member should hold no tenants.
  bool abstains() const { return !may_serve() || has_stepped_aside_; }
  /// What is wrong, for the operator; or empty.
  std::string trouble() const {
    if (!objection_.empty()) return "this member is not accepting tenants: " + objection_;
    if (error_.empty())
      return has_stepped_aside_ ? "the state store is available again; this member will resume "
                                  "accepting tenants if the store stays available for " +
                                      std::to_string(probation.count()) + " ms"
                                : "";
    return (has_stepped_aside_ ? "handing off tenants to other members because a " : "") +
           ("state store request failed on this member: " + error_);
  }
  /// The pause before the next check. If the last one, which took `elapsed`, has left expired rows,
  /// cleanup continues sooner. But it leaves the store to the requests for 80 % of the time.
  base::duration pause(bool has_expired_rows, base::duration elapsed) const {
    if (has_expired_rows) return std::min<base::duration>(4 * elapsed, interval);
    return error_.empty() && (accepted_.id != 0 || !objection_.empty()) ? interval : retry_interval;
  }

 private:
  const std::string cluster_;
  state_group accepted_;   ///< What the store had when we last found it right. The id is 0 before.
  std::string objection_;  ///< Why the store is the wrong one.
  std::string group_id_;   ///< The id that the lease store last had, or empty.
  bool is_in_doubt_ = false;
  base::time_point doubt_until_ = base::time_point::min();
  std::string error_;              ///< Of the last check.
  base::time_point checked_at_{};  ///< When the last check began.
  base::time_point changed_at_{};  ///< When the checks began to fail, or to succeed again.
  bool has_working_peer_ = false;
  bool has_stepped_aside_ = false;
};

}  // namespace lifering::tenants_detail
