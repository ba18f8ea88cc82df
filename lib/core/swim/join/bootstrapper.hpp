// Decides when a new process may serve, and whether its seeds have rejected it. It takes the
// process through the stages of state/seniority.hpp.
//
// A process that joins an established cluster serves as soon as it has the member list. Any other
// process is about to found (bootstrap) a cluster, which is harmful if one is running already. So
// it first makes a *proposal*: it reports that it intends to serve, and since when. It does so when
// one of these conditions holds:
//
//   - `serve_alone` is set, and `bootstrap_expect` is not.
//   - With `bootstrap_expect`: that many members with a weight are present.
//   - Without it: we have met another member, or the joiner has found that we are the only seed.
//
// It then contacts every seed that is not a peer. The proposal succeeds unless a seed with more
// seniority rejects it. A seed that is unresponsive for `max_wait` is ignored. A process that has
// met nobody waits that long in any case, unless it is its own only seed. One that has peers waits
// until one of them has accepted it within the last probe interval.
#pragma once

#include <chrono>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <vector>

#include "swim/membership/local_member.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Whether a member of our own cluster, as far as we can tell, has decided not to admit us.
bool is_rejection(const stream_outcome& outcome) noexcept;

class bootstrapper {
 public:
  /// How long a proposal waits for unresponsive seeds.
  static constexpr base::duration max_wait = std::chrono::seconds(10);

  bootstrapper(shared_state& shared, const local_member& local, stream_handler& streams);

  /// The application has begun to join through these seeds.
  void on_join(const std::vector<std::string>& seeds);
  /// The lookup of a seed has ended, and `all` has the addresses of all seeds.
  void on_lookup(const seed_resolved& result, const seed_lookups& all);
  /// An exchange with a seed has ended. If the seed has rejected us, returns our result in that
  /// conflict. Otherwise returns `won`.
  conflict_result on_exchange(const endpoint& address, const stream_outcome& outcome);
  /// Nothing listens at this seed address.
  void on_seed_absent(const endpoint& address);
  /// All seeds have led only to ourselves, or to processes that can't reject us.
  void on_only_seed() noexcept { is_only_seed_ = true; }

  /// Advances this process through the stages of seniority, and emits `bootstrapped` once it may
  /// own keys. Called after each input. `is_joining` says that the joiner is contacting the seeds,
  /// and `is_searching` that it looks for a cluster behind a load balancer.
  void update(bool is_joining, bool is_searching);
  base::time_point next_deadline() const noexcept;

  /// Whether this member owns no keys yet because it has neither joined nor bootstrapped a cluster.
  bool awaits_bootstrap() const noexcept;
  /// Whether a seed may still tell us of a running cluster. A process that started without seeds is
  /// established immediately, so it waits up to `max_wait` for those that it is given later.
  bool awaits_seed() const noexcept;
  /// Whether a failed lookup or a refused connection may be hiding a running cluster, so that this
  /// process must wait until `max_wait` after its start. Other newcomers may be behind the same
  /// fault, so meeting them doesn't end the wait, unless there are `bootstrap_expect` of them.
  /// Evidence: the scenarios start-behind-brief-fault and two-start-behind-brief-fault.
  bool awaits_first_contact() const noexcept;
  /// Whether we are in an established cluster in which another member has started to own keys.
  bool has_serving_peer() const noexcept;

  /// The error with which a seed has rejected us, such as wrong_key. A rejection persists even if
  /// that seed is unresponsive or restarts. It ends when the seed has been gone or not serving for
  /// `seed_restart_time`, or when we join an established cluster.
  ///
  /// Evidence: the scenarios wrong-key-outage and good-member-restarts-late.
  std::error_code rejection() const noexcept { return rejection_.error; }
  bool is_rejected_by(const endpoint& seed) const noexcept {
    return rejection_.error && seed == rejection_.seed;
  }
  /// Returns the seed that has rejected us, if the caller should contact it again. If no seed name
  /// resolves to its address any more, the seed counts as gone, which eventually ends the
  /// rejection.
  std::optional<endpoint> check_rejecting_seed(const seed_lookups& all) noexcept;
  /// Clears a rejection and lets this member serve alone, unless the last attempt at that seed has
  /// repeated the rejection.
  void overrule_rejection() noexcept;

 private:
  /// A seed address that must get a chance to reject us before our proposal succeeds.
  struct seed_state {
    endpoint address;
    /// When we sent the latest request whose result showed that this seed does not block our
    /// proposal. `never` (later than any proposal) if the address leads to this process.
    base::time_point cleared_at = base::time_point::min();
    bool is_contested = false;  ///< Our conflict with this seed is still undecided.
    bool has_refused = false;   ///< Our last connection to it was refused, or had no route.
  };

  struct seed_rejection {
    std::error_code error{};
    endpoint seed{};
    bool is_current = true;  ///< The last attempt at `seed` was rejected.
    bool is_listed = true;   ///< A seed name still resolves to `seed`.
    /// Since when every attempt has found `seed` gone.
    base::time_point gone_since = base::never;
  };

  /// Returns to the first stage, because we have lost a conflict.
  void withdraw() noexcept;
  /// Whether this seed is not a peer, and has not responded since our proposal.
  bool is_awaited(const seed_state& seed) const noexcept;
  /// Whether the options allow this member to own keys; see the top of this file.
  bool may_own_keys(bool is_searching) const noexcept;
  /// Whether we are in an established cluster, and have its member list. Without that list, we
  /// would take the keys of the members that we don't know yet. Evidence: the test "newcomers
  /// behind a brief fault serve only once they know every member".
  bool has_joined_cluster() const noexcept;
  /// Whether we have peers, but none has just accepted us. If we began to own keys now, we might
  /// take all of them. Evidence: the scenario isolated-before-bootstrap.
  bool has_lost_contact() const noexcept;
  /// Establishes this member if no seed can reject it any more, and otherwise contacts the seeds
  /// again.
  /// Evidence: the scenario two-bad-newcomers.
  void advance_proposal(bool may_join_cluster);
  /// Notes that the rejecting seed is gone or not serving. Clears the rejection once that has
  /// lasted for `seed_restart_time`.
  void on_rejecting_seed_gone() noexcept;

  shared_state& shared_;
  const local_member& local_;
  stream_handler& streams_;
  const base::time_point started_ = shared_.now();
  std::vector<seed_state> seeds_;
  std::set<std::string> unresolved_;      ///< The seeds that a join is still looking up.
  std::set<std::string> failed_lookups_;  ///< The seeds whose last lookup has found no address.
  /// The application is going to join, but has not told us its seeds yet.
  bool expects_join_ = shared_.settings.expects_join;
  bool has_seeds_ = false;  ///< The application has told us at least one seed.
  bool is_only_seed_ = false;
  bool is_overruled_ = false;     ///< An operator has told us to serve without our seeds.
  bool is_bootstrapped_ = false;  ///< We have emitted `bootstrapped`.
  /// Until when our proposal waits for unresponsive seeds. `never` before it has a deadline.
  base::time_point deadline_ = base::never;
  /// When we next contact the seeds that have not responded to our proposal.
  base::time_point next_request_{};
  bool needs_evaluation_ = false;  ///< Something has happened that may decide our proposal.
  seed_rejection rejection_;

  /// The most seed addresses that a proposal waits for. Further addresses are ignored.
  static constexpr std::size_t max_seeds = 32;
  /// How long a rejecting seed may take to serve again. It covers the first two restart delays of
  /// Kubernetes, which are 10 s and 20 s.
  static constexpr base::duration seed_restart_time = std::chrono::seconds(28);
};

}  // namespace lifering::swim
