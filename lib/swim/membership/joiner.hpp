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
// A member whose seeds lead only to itself may bootstrap a new cluster (see bootstrapper.hpp). That
// is harmful if one is running already, so it needs repeated evidence. An address that may be a
// load balancer's is tried many times in a row, and the seeds are looked up again and again for
// some seconds.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <vector>

#include "swim/membership/anti_entropy.hpp"
#include "swim/membership/bootstrapper.hpp"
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
  std::vector<endpoint> untried;  ///< Seed addresses that wait for a connection attempt.
  /// Addresses that were busy or slow. They are tried again at `retry_at`.
  std::vector<endpoint> busy;
  /// Lists an address once for each time that it has refused a TCP connection.
  std::vector<endpoint> refused_streams;
  base::time_point retry_at{};  ///< When we next connect to the addresses in `busy`.
  unsigned retries = 0;  ///< How often `retry_at` was set; the pause before it grows with this.
  std::vector<std::string> resolving;  ///< Seeds whose addresses are not known yet.
  /// The addresses of the seeds that the application gave, without those that lead to ourselves.
  std::vector<endpoint> configured;
  /// We were in a cluster already when the join began, so only a seed can complete the join. If
  /// this is false, any peer whose member list equals ours completes it.
  bool was_member = false;
  /// Addresses to which a stream is open now.
  std::vector<endpoint> trying;
  /// When we next introduce ourselves by datagram, and whether we have done so at all.
  base::time_point introduce_at{};
  bool introduced = false;
  /// The backoff counter for sending our record by datagram: the pause grows with it. It counts the
  /// rounds in which we had no peer yet, or were in a large cluster.
  int slow_introductions = 0;
  /// The reason that a seed gave for refusing us; the join's error if no other seed admits us.
  std::error_code refused;
  /// How often we have tried an address again because it may be a load balancer's.
  unsigned balancer_tries = 0;
  /// A member behind a suspected load balancer has admitted us. The join will succeed, but first
  /// tries that address again, to look for a member that already serves keys.
  bool admitted_via_balancer = false;
  /// When the first address lookup of a seed was answered, and when the seeds are looked up again.
  base::time_point first_lookup = base::never;
  base::time_point next_lookup = base::never;
  std::string lookup_errors;   ///< For the error message: why seeds have no addresses.
  std::string address_errors;  ///< For the error message: why addresses did not admit us.
};

/// Joins a cluster through seeds, and keeps reconnecting to seeds and failed members.
class joiner {
 public:
  joiner(shared_state& shared, local_member& local, stream_handler& streams, anti_entropy& views,
         bootstrapper& bootstrap)
      : shared_(shared),
        local_(local),
        streams_(streams),
        anti_entropy_(views),
        bootstrapper_(bootstrap) {}

  /// Starts the join that the application has asked for.
  void join(const join_command& command);
  /// Cancels the pending join, if the command `target` has started it.
  void cancel(command_id target);
  /// Called with the result of looking up a seed's addresses.
  void on_resolved(const seed_resolved& answer);

  /// Called when the member at this address has the same member list as we do. That normally
  /// completes a pending join (but see join_attempt::was_member), which is how a join succeeds when
  /// only UDP works.
  void on_agreement(const endpoint& peer);

  /// Whether a join that the application asked for is under way.
  bool is_joining() const noexcept { return attempt_ && attempt_->id; }

  /// The seeds whose last attempt failed.
  const std::vector<seed_report>& reports() const noexcept { return reports_; }
  const seed_lookups& seeds() const noexcept { return lookups_; }

  /// Whether the pending join has contacted this address by datagram and still awaits its answer.
  bool awaits_answer_from(const endpoint& address) const noexcept;

  /// Tells the bootstrapper how far the join has come. Called after each input.
  void check_bootstrap();

  /// Runs the retries and the timeout of a pending join, and reconnects when that is due.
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
  /// Starts to resolve the names of the pending join's seeds into addresses.
  void look_up_seeds();
  /// Connects to seed addresses that the pending join has not tried, up to `parallel_tries` at
  /// once.
  void try_more_addresses();
  /// Runs the retries and the timeout of the pending join.
  void advance_join();
  /// Called when a join has no address left to try, or no time. If every seed has led to ourselves,
  /// the join succeeds: we are the first member of a new cluster.
  void conclude_join();
  /// When the pending join next sends datagrams to the addresses that have not answered.
  base::time_point next_introduction() const noexcept;
  /// Schedules another connection to this seed address, with exponential backoff.
  void retry_later(const endpoint& address);
  /// Sends our record by datagram to an address that has refused TCP, as a firewall may do, and
  /// tries TCP again later. Returns false if the address has refused too often and should be given
  /// up.
  bool fall_back_to_datagrams(const endpoint& address);
  /// Connects to this seed address over TCP and asks to join.
  void try_address(const endpoint& address);
  /// Handles the result of the pending join's exchange of member lists with this seed address.
  void on_exchange_ended(const endpoint& address, const stream_outcome& outcome,
                         conflict_result result);
  /// Sends our record by datagram to the addresses that have not answered yet.
  void introduce_by_datagram();
  /// Stores in `reports_` why this seed has failed, or removes its entry if `why` is empty.
  void report_seed(const std::string& seed, const std::string& why);
  /// Records the result of contacting this seed address; see bootstrapper::on_exchange().
  conflict_result report_seed(const endpoint& address, const stream_outcome& outcome);
  /// Asks whoever listens at this address to admit us. We introduce ourselves by datagram as well,
  /// since TCP may be blocked.
  void reconnect_to_seed(const endpoint& address);
  /// Asks who listens at a failed member's address, and exchanges views if it is that member. If it
  /// is somebody else, the address is not tried again.
  ///
  /// A new process with the same name may be the restarted member, or a member of an unrelated
  /// cluster. We exchange views with it only if it has no peers on two checks in a row; `was_alone`
  /// is the result of the previous check.
  void reconnect_to_failed(row_id id, bool was_alone);
  /// Ends the pending join and reports its result. `contacted` is 1 if a seed has admitted us.
  void finish(std::error_code error, std::uint32_t contacted);
  /// Contacts a seed and a failed member, to find members that we have lost or never met.
  void reconnect();
  /// The time until the next reconnect: exponential backoff with jitter.
  base::duration reconnect_pause();
  /// Whether this address may be a load balancer's, because the process that has answered there
  /// advertises another address. The next connection to it may then reach another process.
  bool may_be_balancer(const endpoint& address, const stream_outcome& outcome) const noexcept;
  /// Whether a join is still looking for a running cluster behind a load balancer.
  bool is_retrying_balancer() const noexcept;
  /// Starts a join of our own accord, unless we are bootstrapped already. It tries all seeds to
  /// find out whether a cluster is running, which a reconnect to one address cannot tell.
  void start_background_join();

  shared_state& shared_;
  local_member& local_;
  stream_handler& streams_;
  anti_entropy& anti_entropy_;
  bootstrapper& bootstrapper_;
  std::vector<std::string> seeds_;  ///< The seeds of all joins so far, which reconnects try again.
  std::optional<join_attempt> attempt_;  ///< The join that is under way, if any.
  std::uint64_t joins_started_ = 0;
  std::size_t next_seed_ = 0;  ///< Where in `seeds_` (modulo its size) the next reconnect starts.
  unsigned backoff_doublings_ = 0;  ///< How often the pause between reconnects has doubled.
  /// We are looking for other members, so reconnects are more frequent. It is set while some member
  /// is failed, and while we are alone, isolated, refused or not bootstrapped.
  bool seeks_members_ = false;
  base::time_point next_reconnect_ = shared_.now + reconnect_pause();
  /// A failed member that seems to have restarted: a new process without peers has answered under
  /// its name and address. The next reconnect checks that process again.
  /// Evidence: the test "a failed member that restarts without seeds is found at its address".
  record_ptr possible_restart_;
  std::vector<seed_report> reports_;  ///< Why seeds have failed lately, for diagnostics.
  seed_lookups lookups_;
  /// The seeds whose address lookup is still running, and which we contact when it ends. A lookup
  /// may outlast the join or the reconnect that started it.
  std::set<std::string> lookups_pending_;

  /// Addresses that a join tries at once. The number is high, so that dead addresses in a seed list
  /// do not delay the join.
  static constexpr std::size_t parallel_tries = 32;
  static constexpr std::size_t seeds_per_reconnect_max = 8;
  static constexpr std::size_t reports_max = 16;  ///< The most failed seeds that `reports_` lists.
  /// How often we try again at an address that may be a load balancer's before we conclude that no
  /// cluster runs behind it. If half of its backends are members, we miss them all less than once
  /// in a million times.
  static constexpr unsigned balancer_tries_max = 20;
};

}  // namespace lifering::swim
