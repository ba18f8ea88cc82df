// This node's right to serve, and the pings that renew it.
//
// Invariant: the lease ends before anybody can have fenced us. A pong is a vote that counts from
// when its ping was sent, which is before the voter can have removed us. The lease lasts as long as
// the votes of a majority do, and whoever fences us has one of those voters on its side. Each
// node has a length of its own for its lease, which the others read in its record.
//
// If every node pinged every other, the traffic would grow with the square of their number. So only
// a small group does that. In a large one, a node that needs no lease rests, and one that needs a
// lease borrows it from the oldest node, the *lender*. A loan keeps the invariant because a
// borrower can be fenced only if the lender agrees, and thus stops lending, or if the lender is
// fenced too, which outlasts whatever it has lent.
#pragma once

#include <cstdint>
#include <optional>

#include "cache/group/group_view.hpp"

namespace lifering::cache_detail {

class lease {
 public:
  lease(context& shared, peer_map& peers, routes& paths, const group_view& members)
      : shared_(shared), peers_(peers), routes_(paths), view_(members) {}

  /// Gets a lease with the next flush, and renews it for a while.
  void need() { needed_until_ = shared_.now + 2 * shared_.settings.lease; }
  void on_ping(session_id from, peer& sender, const ping& asked);
  void on_pong(peer& sender, const pong& answer);
  /// A peer's channel has been opened, and what we sent before may have been lost.
  void on_route_opened(session_id id, peer& other);
  /// Asks the lender at once, and gives it a moment before we turn to all the others.
  void expect_loan();
  /// Counts the votes anew. Call it whenever the quorum sets or the fenced sessions have changed.
  void count_votes();
  /// We have just been admitted, so a lease is worth waiting for again.
  void restart_wait() { wanted_since_.reset(); }
  void forgive_stall(duration stall);
  void advance();
  void rest_or_wake();
  void send_pings();
  /// Pings a peer for which something waits, unless it was heard just now.
  void watch(session_id id, peer& other);
  void give_up();

  bool is_held() const { return shared_.now < until(); }
  /// The end of the lease. It is instant::max() if our own vote is a majority.
  instant until() const { return until_; }
  /// We have a lease, or have none only because we have been resting.
  bool can_serve() const { return is_held() || rests_ || shared_.now < presumed_until_; }
  bool rests() const { return rests_; }
  /// No lease can be expected, since too many peers are silent.
  bool is_cut_off() const;
  /// For a request that needs a lease: true if we have none, and either most peers are silent or
  /// requests have been asking for `peer_timeout`.
  bool is_overdue();
  bool group_is_small() const { return peers_.size() < shared_.small_group_max; }
  session_id lender() const { return view_.oldest(); }
  instant next_ping() const { return next_ping_; }

 private:
  /// Says whom we ping. A peer that is in doubt is pinged in every state.
  enum class state : std::uint8_t {
    voting,     ///< All peers. So does every node of a small group, and the lender.
    borrowing,  ///< The lender, and one other peer in each lease period, in turn.
    waking,     ///< The same, while we wait for the first loan.
    resting     ///< Only that one peer. We need no lease, or can't have one yet.
  };

  state current_state() const;
  instant loan_runs_low() const { return borrowed_until_ - shared_.ping_interval(); }
  void send_ping(session_id id, peer& other);
  void send_pong(session_id id, peer& other);

  context& shared_;
  peer_map& peers_;
  routes& routes_;
  const group_view& view_;

  instant until_{};        ///< The later of the next two, when the votes were last counted.
  instant voted_until_{};  ///< The end of the lease that a majority has granted to ourselves.
  instant borrowed_until_{};
  bool has_new_votes_ = false;       ///< Pongs have arrived since `voted_until_` was computed.
  instant needs_all_votes_until_{};  ///< Until then, a majority is not enough.

  instant needed_until_{};
  std::optional<instant> wanted_since_;  ///< Since when requests have been asking in vain.
  bool rests_ = false;
  instant waking_until_{};
  instant presumed_until_{};  ///< After a rest, the time by which we should have a lease again.

  session_id last_checked_ = 0;
  instant next_check_{};
  instant next_ping_{};
};

}  // namespace lifering::cache_detail
