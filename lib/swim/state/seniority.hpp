// Seniority is the one rule for conflicts between processes that can't be in the same cluster,
// because their encryption keys, transports or placements differ, or because they have the same
// name: the side that has been serving longer wins, and a process that has never served can't
// reject another process.
//
// A process passes through four stages:
//
//   waiting      It may not serve yet, because of `serve_alone` or `bootstrap_expect`, or because
//                it has lost a conflict.
//   proposing    It is about to serve, and checks whether its seeds reject it. Of two proposals the
//                older one wins, so a cold start with mixed settings yields one cluster.
//   established  No seed has rejected it, so it serves. It still yields to an older cluster that it
//                may have been unable to reach.
//   confirmed    It has been in an established cluster with a peer, or has long had no seeds. No
//                seed can reject it any more, so a foreign process at a seed address can't stop it.
//
// Of two serving processes with one name, the older one wins as long as a peer accepts it as a
// member. Otherwise it has been replaced, and the younger one wins. A process that is older than
// the other one's whole cluster cannot have been replaced by it, so it needs no peer.
//
// Evidence: the scenarios in tests/sim/scenarios/conflict.
#pragma once

#include <cstdint>

#include "base/rng.hpp"
#include "base/time.hpp"
#include "swim/values/message.hpp"

namespace lifering::swim {

enum class conflict_result : std::uint8_t {
  won,
  undecided,  ///< The peer must be contacted again later.
  lost,
};

/// What a conflict with another process that has our name means for us. With `keep_if_accepted`, we
/// keep the name only while a peer accepts us as a member. With `yield`, we stop.
enum class name_conflict_result : std::uint8_t { keep, keep_if_accepted, yield };

/// This process's stage, and for how long it and its cluster have been serving.
class seniority {
 public:
  bool is_waiting() const noexcept { return stage_ == stage::waiting; }
  bool is_proposing() const noexcept { return stage_ == stage::proposing; }
  /// Whether this process is established or confirmed.
  bool is_established() const noexcept { return stage_ >= stage::established; }
  bool is_confirmed() const noexcept { return stage_ == stage::confirmed; }
  /// When this process made its proposal to serve, or `never` while it waits.
  base::time_point proposed_at() const noexcept { return proposed_at_; }

  // The transitions between the stages. withdraw() returns to `waiting` and discards all seniority.
  void propose(base::time_point now) noexcept;
  void establish(base::time_point now) noexcept;
  void confirm(base::time_point now) noexcept;
  void withdraw() noexcept { *this = {}; }

  /// A peer that we list as a member has reported this rank. The age of a cluster is passed on from
  /// member to member, so it survives their restarts.
  void on_peer(rank peer, base::time_point now) noexcept;
  bool has_met_established_peer() const noexcept { return has_met_established_peer_; }

  /// What we report to a process that conflicts with our cluster.
  rank cluster_rank(base::time_point now) const noexcept;
  /// What we report to a process with our name. `is_accepted` says that a peer has just confirmed
  /// that we are a member.
  process_rank own_rank(base::time_point now, bool is_accepted) const noexcept;

  /// Decides a conflict with a seed that has responded with `peer` to a request sent at `sent_at`.
  conflict_result compare_with_seed(rank peer, base::time_point sent_at, base::time_point now,
                                    base::rng& random) noexcept;
  /// Decides a conflict with a process that has our name and has responded with its own_rank().
  name_conflict_result compare_with_rival(process_rank peer, base::time_point sent_at,
                                          base::time_point now, base::rng& random) noexcept;

 private:
  enum class stage : std::uint8_t { waiting, proposing, established, confirmed };

  stage stage_ = stage::waiting;
  bool has_met_established_peer_ = false;
  base::time_point proposed_at_ = base::never;
  base::time_point established_at_ = base::never;
  base::time_point cluster_proposed_at_ = base::never;  ///< The earliest proposal in our cluster.
};

}  // namespace lifering::swim
