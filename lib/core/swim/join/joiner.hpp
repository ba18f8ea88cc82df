// Joining a cluster through seeds. A join exchanges views with the seeds over TCP, and succeeds as
// soon as one seed has admitted us. In case TCP is slow or blocked, it also introduces us by
// datagram (see udp_fallback.hpp).
//
// A member whose seeds lead only to itself may bootstrap a new cluster (see bootstrapper.hpp). That
// is harmful if one is running already, so it needs repeated evidence. An address that may be a
// load balancer's is tried many times in a row, and the seeds are looked up again and again for
// some seconds.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "swim/join/bootstrapper.hpp"
#include "swim/join/join_targets.hpp"
#include "swim/join/seed_list.hpp"
#include "swim/join/udp_fallback.hpp"
#include "swim/membership/anti_entropy.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// One join's search for a serving member behind an address that may be a load balancer's.
class backend_search {
 public:
  /// If half of the load balancer's backends are members, this many retries miss them all less than
  /// once in a million times.
  static constexpr unsigned max_retries = 20;

  /// Counts an attempt that reached no serving member. Returns whether to try the address again.
  bool should_retry(bool was_admitted) noexcept {
    if (misses_++ >= max_retries) return false;
    was_admitted_ = was_admitted_ || was_admitted;
    return true;
  }
  bool is_running() const noexcept { return misses_ > 0 && misses_ <= max_retries; }
  /// Whether some backend has admitted us, so that the join succeeds even if the search does not.
  bool was_admitted() const noexcept { return was_admitted_; }

 private:
  unsigned misses_ = 0;
  bool was_admitted_ = false;
};

/// The state of a join that has not completed yet.
struct join_attempt {
  join_attempt(shared_state& shared, anti_entropy& views) noexcept : udp(shared, views) {}

  std::uint64_t number = 0;  ///< Distinguishes this join's streams from those of earlier joins.
  /// The application's join command; empty for a background join, which a reconnect has started.
  std::optional<command_id> id;
  base::time_point deadline{};
  /// We were in a cluster already when the join began, so only a seed can complete the join. If
  /// this is false, any peer whose member list equals ours completes it.
  bool was_member = false;

  std::vector<std::string> seeds;
  std::vector<std::string> resolving;           ///< Seeds whose addresses are not known yet.
  base::time_point first_lookup = base::never;  ///< When the first lookup ended.
  base::time_point next_lookup = base::never;   ///< When the seeds are looked up again.
  /// The addresses of the application's seeds, without those that lead to ourselves.
  std::vector<endpoint> configured;

  join_targets targets;
  base::time_point retry_at{};  ///< When the targets that are backing off are queued again.
  unsigned retries = 0;  ///< How often `retry_at` was set; the pause before it grows with this.
  udp_fallback udp;
  backend_search backends;

  /// Why a seed has rejected us. It becomes the join's error if no other seed admits us.
  std::error_code rejection;
  std::string lookup_errors;   ///< For the error message: why seeds have no addresses.
  std::string address_errors;  ///< For the error message: why addresses did not admit us.
};

/// Runs one join at a time.
class joiner {
 public:
  /// `on_finished` is called whenever a join has ended, with any result.
  joiner(shared_state& shared, local_member& local, stream_handler& streams, anti_entropy& views,
         bootstrapper& bootstrap, seed_list& seeds, std::function<void()> on_finished)
      : shared_(shared),
        local_(local),
        streams_(streams),
        anti_entropy_(views),
        bootstrapper_(bootstrap),
        seeds_(seeds),
        on_finished_(std::move(on_finished)) {}

  /// Starts the join that the application has requested.
  void join(const join_command& command);
  /// Starts a join without a command, unless we are bootstrapped already. It tries all seeds to
  /// find out whether a cluster is running, which a reconnect to one address cannot show.
  /// Evidence: the test "a single member bootstraps a cluster however late its DNS record appears".
  void start_background_join();
  /// Cancels the pending join, if the command `target` has started it.
  void cancel(command_id target);
  /// Completes a pending join with this error.
  void fail(std::error_code error, const std::string& detail = {});

  /// Whether a join is pending, including a background join.
  bool is_active() const noexcept { return attempt_.has_value(); }
  /// Whether a join is still looking for a running cluster behind a load balancer.
  bool is_searching_behind_balancer() const noexcept;
  /// Whether the pending join has contacted this address by datagram and awaits its response.
  bool awaits_response_from(const endpoint& address) const noexcept;

  /// Gives the pending join the addresses of a seed. Requires is_active().
  void on_resolved(const seed_addresses& found);
  /// Called when the member at this address has the same member list as we do. That normally
  /// completes a pending join (but see join_attempt::was_member), which is how a join succeeds when
  /// only UDP works.
  void on_agreement(const endpoint& peer);
  /// The UDP port at this address is closed.
  void on_port_closed(const endpoint& address);

  /// Runs the retries and the timeout of a pending join.
  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  void begin(std::optional<command_id> id, std::vector<std::string> seeds, base::duration timeout);
  /// Starts to resolve the names of the pending join's seeds into addresses.
  void look_up_seeds();
  /// Connects to as many queued addresses as the limits allow.
  void try_more_addresses();
  /// Connects to this seed address over TCP and requests admission.
  void try_address(const endpoint& address);
  /// Handles the result of the pending join's exchange of member lists with this seed address.
  void on_exchange_ended(const endpoint& address, const stream_outcome& outcome,
                         conflict_result result);
  /// Schedules another connection to this seed address, with exponential backoff.
  void retry_later(const endpoint& address);
  void time_out();
  /// Called when a join has no address left to try, or no time. If every seed has led to ourselves,
  /// the join succeeds: we are the first member of a new cluster.
  void conclude();
  /// Ends the pending join and reports its result. `contacted` is 1 if a seed has admitted us.
  void finish(std::error_code error, std::uint32_t contacted);

  shared_state& shared_;
  local_member& local_;
  stream_handler& streams_;
  anti_entropy& anti_entropy_;
  bootstrapper& bootstrapper_;
  seed_list& seeds_;
  std::function<void()> on_finished_;
  std::optional<join_attempt> attempt_;  ///< The join that is in progress, if any.
  std::uint64_t joins_started_ = 0;
};

}  // namespace lifering::swim
