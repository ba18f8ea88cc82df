// Decides which nodes take part and whether this one may serve. Gossip only gives opinions, which
// differ between members. The group turns them into failures that are final and agreed by all.
//
// This class exchanges the reports by which nodes learn each other's views, and connects the parts
// that hold the rules: `routes`, `group_view`, `lease`, `failure_detector`, `founding`, `admission`
// and `split_brain`.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cache/group/admission.hpp"
#include "cache/group/founding.hpp"
#include "cache/group/split_brain.hpp"

namespace lifering::cache_detail {

/// The assignments that travel with reports; see replicator::to_report().
struct reported_assignments {
  std::vector<assignment> always;
  std::vector<assignment> once;  ///< With the first report on each connection.
};

class group {
 public:
  /// It is called only if a report is due.
  using assignment_source = std::function<reported_assignments()>;

  group(context& shared, participant self);
  group(const group&) = delete;
  group& operator=(const group&) = delete;

  // Inputs.

  /// A node that is leaving has no weight, whatever gossip says.
  void observe(const gossip_view& told, bool leaving);
  /// Takes the inputs that matter only while we have no group.
  founding& founder() { return founding_; }
  const founding& founder() const { return founding_; }
  /// Gets a lease with the next flush(), and renews it for a while.
  void need_lease() { lease_.need(); }
  /// We have dialed one of addresses(), and that session has answered.
  void connected(session_id to);
  void disconnected(session_id to) { routes_.disconnected(to); }
  /// The host refused a connection attempt that began at `dialed`.
  void refused(const std::string& address, instant dialed);
  /// We have dialed a node with which we can't talk. It has a group, or unless `is_certain` it may.
  void met_incompatible_group(std::string difference, bool is_certain);

  /// Merges a report. False if its sender is not of this group, so that the rest must be ignored.
  bool merge(session_id from, const report& theirs);
  /// Handles any other message. True if it is for the layers above.
  bool accept(session_id from, const message& incoming);
  /// See routes::on_relayed().
  bool on_relayed(session_id via, const relayed& envelope) {
    return routes_.on_relayed(via, envelope);
  }
  /// The group has entries from now on, so it wins against another group that has none.
  void note_write();

  /// This process didn't run for that long, which doesn't count as its peers' silence.
  void forgive_stall(duration stall);
  /// Removes, fences and founds. True if a new view has settled.
  bool advance();
  /// Sends the reports, pings and acks that are due.
  void flush(const assignment_source& table);
  /// Tells all peers that this session has ended.
  void announce_leave(const reported_assignments& table);

  // Sending.

  /// Sends reliably, and returns the sequence number. A removed peer never acknowledges it.
  std::uint64_t send(session_id to, payload body) { return routes_.send(to, std::move(body)); }
  /// Pings a peer for which something waits, unless it was heard just now.
  void watch(session_id id);
  /// The channel to a member other than ourselves, or null.
  const channel* channel_to(session_id id) const;

  // Queries.

  session_id self() const { return view_.self(); }
  const view& current() const { return view_.current(); }
  bool contains(session_id id) const { return view_.contains(id); }
  bool settled() const { return view_.settled(); }
  /// Every discovered node is a member, or has had time enough to become one.
  bool knows_all() const;
  /// This session was removed, or its group has lost against another. It must start anew.
  bool must_rejoin() const { return must_rejoin_; }
  /// If our group has lost: the winner lacks the changes that we made in later rounds of the view.
  std::optional<std::uint32_t> last_common_round() const { return last_common_round_; }
  bool was_removed(session_id id) const { return view_.was_removed(id); }
  /// Whether we have wanted a lease for that long, and have had none.
  bool stuck_for(duration time) const { return failures_.stuck_for(time); }
  bool has_lease() const { return lease_.is_held(); }
  /// We have a lease, or have none only because we have been resting.
  bool can_serve() const { return lease_.can_serve(); }
  instant lease_until() const { return lease_.until(); }
  /// See lease::is_overdue().
  bool lease_is_overdue() { return lease_.is_overdue(); }
  /// Whether waiting for that session is pointless for now.
  bool silent(session_id id) const;
  /// It is silent, or it answers only pings. Requests need not wait for it then.
  bool unresponsive(session_id id) const;
  /// The names of the members that gossip lists, but that have been unresponsive for a while.
  std::vector<std::string> unresponsive_names() const;
  bool congested(session_id id) const;
  /// How long a ping takes to a member other than ourselves, and back.
  duration round_trip(session_id id) const { return peers_.at(id).round_trip; }
  bool all_acknowledged() const;
  /// The addresses to which connections are needed.
  std::set<std::string> addresses() const;
  instant next_deadline() const;

 private:
  void update_own_record(participant next);
  void line_up_behind(const view& theirs);
  bool keeps_apart(session_id from, const report& theirs);
  void meet_other_group(session_id from, const report& theirs);
  void view_changed(std::uint32_t round_min = 0);
  void announce();
  instant report_to_all_at() const;
  void send_report(session_id to, const reported_assignments& table);

  context& shared_;
  peer_map peers_;
  discovery gossip_;
  routes routes_;
  group_view view_;
  lease lease_{shared_, peers_, routes_, view_};
  failure_detector failures_{shared_, peers_, gossip_, view_, lease_};
  founding founding_{shared_, gossip_, routes_, view_};
  admission admission_{shared_, routes_, view_};
  split_brain split_brain_{shared_, peers_, routes_, view_, lease_, failures_};

  std::optional<instant> announced_at_;  ///< The last change that not all peers have been told of.
  bool written_ = false;
  bool must_rejoin_ = false;
  std::optional<std::uint32_t> last_common_round_;
};

}  // namespace lifering::cache_detail
