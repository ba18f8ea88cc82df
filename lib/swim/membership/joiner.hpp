// Joining a cluster through seeds, and reconnecting afterwards.
//
// A join exchanges views with the seeds over TCP. In case TCP is slow or blocked, it also
// introduces us by datagram (see anti_entropy.hpp). It succeeds as soon as one seed has admitted
// us.
//
// Reconnecting never stops: now and then we contact a seed or a failed member, at a bounded rate.
// That is how a member finds the others if it started before its seeds, and how the two sides of a
// partition find each other again.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <system_error>
#include <vector>

#include "swim/membership/anti_entropy.hpp"
#include "swim/membership/stream_sessions.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// The state of a join command that has not completed yet.
struct join_attempt {
  command_id id{};
  base::time_point deadline{};
  std::vector<endpoint> untried;
  /// Addresses that were busy or slow. They are tried again at `retry_at`.
  std::vector<endpoint> busy;
  /// Has an address once for each time that it refused a TCP connection.
  std::vector<endpoint> refused_streams;
  base::time_point retry_at{};
  unsigned retries = 0;
  std::vector<std::string> resolving;  ///< Seeds whose addresses are not known yet.
  /// The addresses of the seeds that the application gave, without those that lead to ourselves.
  std::vector<endpoint> given;
  /// We were in a cluster when the join began. Agreeing with those old peers does not complete the
  /// join; only a seed's answer does.
  bool was_member = false;
  /// Addresses to which a stream is open now.
  std::vector<endpoint> trying;
  /// When we next introduce ourselves by datagram, and whether we have done so at all.
  base::time_point introduce_at{};
  bool introduced = false;
  /// The reason that a seed gave for refusing us; the join's error if no other seed admits us.
  std::error_code refused;
  std::string lookups;  ///< For the error message: why seeds have no addresses.
  std::string answers;  ///< For the error message: why addresses did not admit us.
};

class joiner {
 public:
  joiner(shared_state& shared, local_member& local, stream_sessions& streams, anti_entropy& views);

  void join(const join_command& asked);
  void cancel(command_id target);
  void on_resolved(const seed_resolved& answer);

  /// Called when the member at this address has the same view as we do. A join that went by
  /// datagrams is complete at that moment.
  void on_agreement(const endpoint& with);

  /// The seeds whose last attempt failed.
  const std::vector<seed_report>& reports() const noexcept { return reports_; }

  /// Whether the pending join has sent a view_compare to this address.
  bool awaits_answer_from(const endpoint& address) const noexcept;

  void advance();
  base::time_point next_deadline() const noexcept;

  /// Resets the backoff of reconnecting, after a member has failed or our address has changed.
  void reconnect_soon() noexcept;

  /// The UDP port at this address is closed.
  void on_port_closed(const endpoint& address);

  /// Completes a pending join with this error, and forgets the seeds.
  void stop(std::error_code error, const std::string& detail = {});

 private:
  void try_more();
  void advance_join();
  void give_up();
  base::time_point next_introduction() const noexcept;
  void retry_later(const endpoint& address);
  bool fall_back_to_datagrams(const endpoint& address);
  void try_address(const endpoint& address);
  void on_tried(const endpoint& address, const stream_outcome& how);
  void introduce();
  static void append(std::string& to, const std::string& what);
  void report(const std::string& seed, const std::string& why);
  void report(const endpoint& address, const stream_outcome& how);
  void reconnect_to(const endpoint& address, bool join);
  void finish(std::error_code error, std::uint32_t contacted);
  void reconnect();
  base::duration pause();

  shared_state& shared_;
  local_member& local_;
  stream_sessions& streams_;
  anti_entropy& anti_entropy_;
  std::vector<std::string> seeds_;
  std::optional<join_attempt> joining_;
  std::size_t next_seed_ = 0;
  unsigned backoff_ = 0;  ///< How often the pause between reconnects has doubled.
  bool missing_ = false;  ///< At the last reconnect a member was failed, or we were alone.
  base::time_point next_reconnect_;
  std::vector<seed_report> reports_;
  std::size_t lookups_pending_ = 0;  ///< How many seeds reconnect() has asked the shell to resolve.

  /// Addresses that a join tries at once. They are many, so that dead addresses in a seed list do
  /// not delay the join.
  static constexpr std::size_t parallel_tries = 32;
  static constexpr std::size_t seeds_per_reconnect_max = 8;
  static constexpr std::size_t reports_max = 16;
};

}  // namespace lifering::swim
