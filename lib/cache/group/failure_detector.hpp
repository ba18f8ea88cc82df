// Turns gossip's opinions, silence and refused connections into the decision to remove a member.
//
// Safety doesn't depend on these decisions being right, since a removed session is fenced before
// anybody takes over from it. There are two exceptions, which the public headers name as limits: a
// refusal is believed, and a minority proceeds without a quorum after `partition_timeout`.
//
// Invariant: an outage in which nobody has a majority removes nobody who is alive, unless gossip
// gives them up for `partition_timeout`. Silence counts only while we have had a lease for a while.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cache/group/discovery.hpp"
#include "cache/group/lease.hpp"

namespace lifering::cache_detail {

class failure_detector {
 public:
  failure_detector(context& shared, peer_map& peers, const discovery& gossip,
                   const group_view& members, lease& ours)
      : shared_(shared), peers_(peers), gossip_(gossip), view_(members), lease_(ours) {}

  /// The host refused a connection attempt that began at `dialed`.
  void refused(const std::string& address, instant dialed);
  /// This process didn't run for that long, which doesn't count as its peers' silence.
  void forgive_stall(duration stall);

  /// The members that are to be removed now.
  std::vector<tombstone> failed();
  /// After `partition_timeout` without a lease: the sessions without which we now proceed.
  session_list lost_majority();

  /// Whether we have wanted a lease for that long, and have had none.
  bool stuck_for(duration time) const {
    return !lease_.is_held() && stuck_since_ && shared_.now >= *stuck_since_ + time;
  }
  instant next_deadline() const;

 private:
  bool hears_majority();

  context& shared_;
  peer_map& peers_;
  const discovery& gossip_;
  const group_view& view_;
  lease& lease_;
  std::optional<instant> stuck_since_;
  instant no_removal_until_{};
  instant newcomer_waited_at_{};  ///< When we last lacked a report for our first view.
};

}  // namespace lifering::cache_detail
