// Joining a cluster through seeds, and reconnecting afterwards.
//
// A join exchanges views with the seeds over TCP. In case TCP is slow or blocked, it also
// introduces us by datagram (see anti_entropy.hpp). It succeeds as soon as one seed has admitted
// us.
//
// Reconnecting never stops: now and then we contact a seed or a failed member, at a bounded rate.
// That is how a member finds the others if it started before its seeds, and how the two sides of a
// partition find each other again. A seed is whoever answers at its address, but a failed member is
// one particular process, so we ask who listens at its address before we send our view there.
//
// The joiner also decides when this member is `bootstrapped`, which a member that must not serve
// alone waits for before it takes keys. That is the case when one of these holds:
//
//   - We have been admitted to a cluster in which another member serves already.
//   - With `bootstrap_expect`: that many members with a weight are present.
//   - Without it: we have met another member, or all seeds have led only to ourselves.
//
// The last rule bootstraps a new cluster, which is harmful if one is running already, so it needs
// repeated evidence. An address that may be a load balancer's is tried many times in a row, and
// seeds that lead only to ourselves are looked up again and again for some seconds.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <vector>

#include "swim/membership/anti_entropy.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// The state of a join that has not completed yet.
struct join_attempt {
  std::uint64_t number = 0;  ///< Tells this join's streams from those of earlier joins.
  /// The application's join command; empty for a background join, which a reconnect has started.
  std::optional<command_id> id;
  std::vector<std::string> seeds;
  base::time_point deadline{};
  std::vector<endpoint> untried;
  /// Addresses that were busy or slow. They are tried again at `retry_at`.
  std::vector<endpoint> busy;
  /// Lists an address once for each time that it has refused a TCP connection.
  std::vector<endpoint> refused_streams;
  base::time_point retry_at{};
  unsigned retries = 0;
  std::vector<std::string> resolving;  ///< Seeds whose addresses are not known yet.
  /// The addresses of the seeds that the application gave, without those that lead to ourselves.
  std::vector<endpoint> configured;
  /// We were in a cluster already when the join began. Having the same view as one of those old
  /// peers then does not complete the join; only a seed's answer does.
  bool was_member = false;
  /// Addresses to which a stream is open now.
  std::vector<endpoint> trying;
  /// When we next introduce ourselves by datagram, and whether we have done so at all.
  base::time_point introduce_at{};
  bool introduced = false;
  /// How often we have sent our record by datagram while we had no peer, or a large cluster. The
  /// pause before the next such datagram grows with this count.
  int slow_introductions = 0;
  /// The reason that a seed gave for refusing us; the join's error if no other seed admits us.
  std::error_code refused;
  /// How often we have tried an address again because it may be a load balancer's.
  unsigned balancer_tries = 0;
  /// One of the repeated tries at a possible load balancer's address got us admitted.
  bool admitted = false;
  /// When the first address lookup of a seed was answered, and when the seeds are looked up again.
  base::time_point first_lookup = base::never;
  base::time_point next_lookup = base::never;
  std::string lookup_errors;   ///< For the error message: why seeds have no addresses.
  std::string address_errors;  ///< For the error message: why addresses did not admit us.
};

/// Joins a cluster through seeds, and keeps reconnecting to seeds and failed members.
class joiner {
 public:
  joiner(shared_state& shared, local_member& local, stream_handler& streams, anti_entropy& views)
      : shared_(shared), local_(local), streams_(streams), anti_entropy_(views) {}

  /// Starts the join that the application has asked for.
  void join(const join_command& command);
  /// Cancels the pending join, if the command `target` has started it.
  void cancel(command_id target);
  void on_resolved(const seed_resolved& answer);

  /// Called when the member at this address has the same view as we do. A join that went by
  /// datagrams is complete at that moment.
  void on_agreement(const endpoint& peer);

  /// Whether a join that the application asked for is under way.
  bool is_joining() const noexcept { return attempt_ && attempt_->id; }

  /// Whether a seed of the application's latest join has neither answered nor refused, and the join
  /// began less than `stream_timeout` ago. The join itself may have ended.
  bool has_silent_seed() const noexcept;

  /// The seeds whose last attempt failed.
  const std::vector<seed_report>& reports() const noexcept { return reports_; }

  /// The error with which a seed of our own cluster has lately turned us away, such as wrong_key.
  /// The error is kept while that seed restarts, and cleared after five reconnects without another
  /// refusal.
  std::error_code recent_refusal() const noexcept { return refusal_; }

  /// Whether the pending join has contacted this address by datagram and still awaits its answer.
  bool awaits_answer_from(const endpoint& address) const noexcept;

  /// Emits `bootstrapped`, which lets this member take keys, once we have joined a cluster or may
  /// found one. Called after each input.
  void check_bootstrap();

  void advance();
  base::time_point next_deadline() const noexcept;

  /// Resets the backoff of reconnecting, after a member has failed or our address has changed.
  void reconnect_soon() noexcept;

  /// The UDP port at this address is closed.
  void on_port_closed(const endpoint& address);

  /// Completes a pending join with this error, and forgets the seeds.
  void stop(std::error_code error, const std::string& detail = {});

 private:
  void begin_join(std::optional<command_id> id, std::vector<std::string> seeds,
                  base::duration timeout);
  void look_up_seeds();
  void try_more_addresses();
  void advance_join();
  void conclude_join();
  base::time_point next_introduction() const noexcept;
  void retry_later(const endpoint& address);
  bool fall_back_to_datagrams(const endpoint& address);
  void try_address(const endpoint& address);
  void on_exchange_ended(const endpoint& address, const stream_outcome& outcome);
  void introduce_by_datagram();
  void report_seed(const std::string& seed, const std::string& why);
  void report_seed(const endpoint& address, const stream_outcome& outcome);
  void reconnect_to_seed(const endpoint& address);
  void reconnect_to_failed(row_id id, bool was_alone);
  /// Ends the pending join and reports its result. `contacted` is 1 if a seed has admitted us.
  void finish(std::error_code error, std::uint32_t contacted);
  void reconnect();
  base::duration reconnect_pause();
  bool awaits_bootstrap() const noexcept;
  bool has_serving_peer() const noexcept;
  bool may_be_balancer(const endpoint& address, const stream_outcome& outcome) const noexcept;
  bool is_retrying_balancer() const noexcept;
  void start_background_join();
  /// Emits `bootstrapped`, once, which allows this member to take keys.
  void bootstrap();

  shared_state& shared_;
  local_member& local_;
  stream_handler& streams_;
  anti_entropy& anti_entropy_;
  std::vector<std::string> seeds_;
  std::optional<join_attempt> attempt_;
  std::uint64_t joins_started_ = 0;
  /// The seed addresses of the application's latest join that have neither answered nor refused.
  std::vector<endpoint> silent_seeds_;
  /// Until this time we still expect an answer from `silent_seeds_`.
  base::time_point silent_seeds_until_{};
  bool bootstrapped_ = false;
  /// We have been part of a cluster with other members at some time since we started.
  bool has_been_member_ = false;
  std::size_t next_seed_ = 0;
  unsigned backoff_doublings_ = 0;  ///< How often the pause between reconnects has doubled.
  /// Reconnects are more frequent while this is set: at the last one we were alone, refused or not
  /// bootstrapped, or some member was marked as failed.
  bool seeks_members_ = false;
  base::time_point next_reconnect_ = shared_.now + reconnect_pause();
  /// A failed member at whose address a new process with the same name answered, and had no peers.
  /// The next reconnect asks that process again.
  record_ptr possible_restart_;
  std::vector<seed_report> reports_;  ///< Why seeds have failed lately, for diagnostics.
  std::error_code refusal_;  ///< The error with which a seed has lately refused to admit us.
  unsigned reconnects_since_refusal_ = 0;
  /// The seeds whose address lookup is still running, and which we contact when it ends. A lookup
  /// may outlast the join or the reconnect that started it.
  std::set<std::string> lookups_pending_;

  /// Addresses that a join tries at once. The number is high, so that dead addresses in a seed list
  /// do not delay the join.
  static constexpr std::size_t parallel_tries = 32;
  static constexpr std::size_t seeds_per_reconnect_max = 8;
  static constexpr std::size_t reports_max = 16;
  /// How often we try again at an address that may be a load balancer's before we conclude that no
  /// cluster runs behind it. If half of its backends are members, we miss them all less than once
  /// in a million times.
  static constexpr unsigned balancer_tries_max = 20;
};

}  // namespace lifering::swim
