// Decides from the regular checks of the state store whether this member may serve tenants, and
// whether it should hand them off to its peers. It uses no thread and no clock.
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
class store_health {
 public:
  /// The pause between two checks, and the shorter one while something is wrong.
  static constexpr std::chrono::milliseconds interval{2000};
  static constexpr std::chrono::milliseconds retry_interval{250};
  /// After failing for this long we query peers to see whether the store works for them. It is
  /// longer than `success_valid_for`, so that a peer's success from before a common outage doesn't
  /// count.
  static constexpr std::chrono::milliseconds peer_query_delay{3000};
  static constexpr std::chrono::milliseconds success_valid_for{2500};
  /// For how long the store must work before we accept tenants again after we have handed them off.
  static constexpr std::chrono::milliseconds probation{5000};
  /// For how long we keep comparing ids after the lease store has lost writes. A further loss
  /// within two leases is not reported.
  static constexpr std::chrono::minutes reverify_time{1};

  explicit store_health(std::string cluster) : cluster_(std::move(cluster)) {}

  /// Whether `found` has yet to be compared with the id that the group keeps in its lease store.
  bool must_compare(const state_group& found) const {
    return found.cluster == cluster_ &&
           (found.id != accepted_.id || must_reverify_ || !may_serve());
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
  /// Reports that the lease store has lost writes, and so perhaps the id.
  void note_lease_store_rollback() {
    must_reverify_ = true;
    reverify_until_ = checked_at_ + reverify_time;
  }

  /// Takes what the state store has for the group, and the id from the lease store if
  /// must_compare(). That id is empty if none is registered yet. Returns whether the tenants in
  /// memory must be loaded again.
  bool opened(const state_group& found, const std::optional<result<std::string>>& group_id) {
    if (group_id && *group_id) group_id_ = group_id->value();
    if (found.cluster != cluster_) {
      mismatch_ =
          "the tenants in the state store belong to cluster " + base::quoted(found.cluster) +
          ", but this member is in cluster " + base::quoted(cluster_) +
          ". If several services share the store, give each a unique tenants_options::name. If the "
          "cluster was renamed, update the cluster column in the store's groups table";
    } else if (group_id && !*group_id) {
      if (found.id != accepted_.id)
        mismatch_ = "failed to get the expected state store id from the lease store: " +
                    group_id->message();
    } else if (group_id && group_id->value().empty()) {
      mismatch_.clear();  // No store was accepted yet, so this member still waits.
    } else if (group_id && group_id->value() != std::to_string(found.id)) {
      mismatch_ = "state store id mismatch (found " + std::to_string(found.id) + ", expected " +
                  base::escaped(group_id->value(), "") +
                  "). This member may be connected to the wrong database. If the database is "
                  "correct, set the id column in its groups table to the expected id";
    } else {
      mismatch_.clear();
      must_reverify_ = checked_at_ < reverify_until_;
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
    // A peer reached the store before this check started. If the check still fails, the fault is
    // local.
    const bool has_peer_succeeded = std::exchange(has_working_peer_, false);
    if (!error.empty() && has_peer_succeeded) has_released_tenants_ = true;
    if (error.empty() && began >= changed_at_ + probation) has_released_tenants_ = false;
  }
  bool must_query_peers(base::time_point now) const {
    return !error_.empty() && !abstains() && now >= changed_at_ + peer_query_delay;
  }
  /// Reports that a peer has responded that the store works for it.
  void note_working_peer() { has_working_peer_ = true; }
  /// Our response to a peer's query: whether the store has recently worked for us.
  bool works(base::time_point now) const {
    return may_serve() && error_.empty() && now < checked_at_ + success_valid_for;
  }

  /// Whether the store is known to be that of our group.
  bool may_serve() const { return accepted_.id != 0 && mismatch_.empty(); }
  /// Whether this member should hold no tenants.
  bool abstains() const { return !may_serve() || has_released_tenants_; }
  /// Describes the current problem for the operator, or is empty.
  std::string error_message() const {
    if (!mismatch_.empty()) return "this member is not accepting tenants: " + mismatch_;
    if (error_.empty())
      return has_released_tenants_ ? "the state store is available again; this member will resume "
                                     "accepting tenants if the store stays available for " +
                                         std::to_string(probation.count()) + " ms"
                                   : "";
    return (has_released_tenants_ ? "handing off tenants to other members because a " : "") +
           ("state store request failed on this member: " + error_);
  }
  /// The pause before the next check. If the last one, which took `elapsed`, has left expired rows,
  /// cleanup continues sooner. But it leaves the store to the requests for 80 % of the time.
  base::duration pause(bool has_expired_rows, base::duration elapsed) const {
    if (has_expired_rows) return std::min<base::duration>(4 * elapsed, interval);
    return error_.empty() && (accepted_.id != 0 || !mismatch_.empty()) ? interval : retry_interval;
  }

 private:
  const std::string cluster_;
  state_group accepted_;  ///< What the store had when we last found it right. The id is 0 before.
  std::string mismatch_;  ///< Why the store is the wrong one.
  std::string group_id_;  ///< The id that the lease store last had, or empty.
  bool must_reverify_ = false;
  base::time_point reverify_until_ = base::time_point::min();
  std::string error_;              ///< Of the last check.
  base::time_point checked_at_{};  ///< When the last check began.
  base::time_point changed_at_{};  ///< When the checks began to fail, or to succeed again.
  bool has_working_peer_ = false;
  bool has_released_tenants_ = false;
};

}  // namespace lifering::tenants_detail
