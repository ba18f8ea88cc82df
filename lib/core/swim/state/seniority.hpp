// Seniority decides conflicts between processes that can't be in the same cluster, because their
// encryption keys, transports or placements differ: the side that has been serving longer wins, and
// a process that has never served can't reject another process.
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
// Evidence: the scenarios in tests/sim/scenarios/conflict.
#pragma once

#include <algorithm>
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
  /// We have fetched the member list of a peer with this rank, or have found it equal to ours.
  void on_peer_view(rank peer) noexcept { has_cluster_view_ |= !peer.is_starting; }
  bool has_cluster_view() const noexcept { return has_cluster_view_; }

  /// What we report to a process that conflicts with our cluster.
  rank cluster_rank(base::time_point now) const noexcept;
  /// For how long we have had our name: since a peer admitted us or we became established. It is 0
  /// before that, and after withdraw().
  std::uint64_t own_age_ms(base::time_point now) const noexcept;
  void on_admitted(base::time_point now) noexcept { named_at_ = std::min(named_at_, now); }

  /// Decides a conflict with a seed that has responded with `peer` to a request sent at `sent_at`.
  conflict_result compare_with_seed(rank peer, base::time_point sent_at, base::time_point now,
                                    base::rng& random) noexcept;
  /// Compares our age with the own_age_ms() of another process with our name. The older one wins.
  conflict_result compare_with_rival(std::uint64_t rival_age_ms, base::time_point sent_at,
                                     base::time_point now, base::rng& random) noexcept;

 private:
  enum class stage : std::uint8_t { waiting, proposing, established, confirmed };

  stage stage_ = stage::waiting;
  bool has_met_established_peer_ = false;
  bool has_cluster_view_ = false;
  base::time_point proposed_at_ = base::never;
  base::time_point named_at_ = base::never;             ///< See own_age_ms().
  base::time_point cluster_proposed_at_ = base::never;  ///< The earliest proposal in our cluster.
};

}  // namespace lifering::swim
