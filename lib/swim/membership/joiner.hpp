// Joining through seeds, and reconnecting to seeds and failed members for ever at a bounded rate,
// so that a member that starts before its seeds, or is partitioned from its peers, finds them.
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

/// A join under way.
struct join_attempt {
  command_id id{};
  base::time_point deadline{};
  std::vector<endpoint> untried;
  std::vector<endpoint> busy;             ///< Were busy or slow; tried again at `retry_at`.
  std::vector<endpoint> refused_streams;  ///< One entry per refused connection.
  base::time_point retry_at{};
  unsigned retries = 0;
  std::vector<std::string> resolving;  ///< Seeds whose addresses are not known yet.
  std::vector<endpoint> given;  ///< Addresses of the given seeds, without those that are ourselves.
  bool was_member =
      false;  ///< We had peers before, so their agreement does not complete this join.
  std::vector<endpoint> trying;
  base::time_point introduce_at{};
  bool introduced = false;
  std::error_code refused;
  std::string lookups;  ///< Messages on why seeds have no addresses.
  std::string answers;  ///< Messages on why addresses did not admit us.
};

class joiner {
 public:
  joiner(shared_state& shared, local_member& local, stream_sessions& streams, anti_entropy& views);

  void join(const join_command& asked);
  void cancel(command_id target);
  void on_resolved(const seed_resolved& answer);

  /// The view of the member at this address equals ours, which may complete a pending join.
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
  std::size_t lookups_pending_ = 0;  ///< Seeds that reconnect() is having resolved.

  /// Many, so that dead addresses in a seed list do not delay a join.
  static constexpr std::size_t parallel_tries = 32;
  static constexpr std::size_t seeds_per_reconnect_max = 8;
  static constexpr std::size_t reports_max = 16;
};

}  // namespace lifering::swim
