// Leaving the cluster. A process usually exits right after it has left, so it cannot rely on gossip
// to spread the news. We attach our `left` update to pings, and repeat them until a few peers have
// acknowledged one. Those peers gossip it on. Evidence: the scenario lossy-leaver.
#pragma once

#include <cstdint>
#include <system_error>
#include <vector>

#include "swim/membership/local_member.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Announces that this member leaves, and waits until enough peers have acknowledged that.
class leaver {
 public:
  leaver(shared_state& shared, local_member& local, stream_handler& streams)
      : shared_(shared), local_(local), streams_(streams) {}

  void leave(const leave_command& command);

  /// True if the ack matches a ping that carried our leave.
  bool on_ack(std::uint64_t sequence);

  /// The port at this address is closed, so that peer will not acknowledge.
  void on_port_closed(const endpoint& address);

  /// Repeats the pings that announce our leave, or ends the leave at its deadline.
  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  /// One ping that carried our `left` update.
  struct leave_ping {
    member_index to = no_member;
    std::uint64_t sequence = 0;
    bool acknowledged = false;
    bool port_closed = false;  ///< The peer's port is closed, so it will never acknowledge.
  };

  bool is_leaving() const noexcept { return shared_.state() == run_state::leaving; }
  bool has_acknowledged(member_index peer) const;
  bool has_closed_port(member_index peer) const;
  /// How many more peers must acknowledge our leave. It changes as peers join, leave or fail.
  std::uint32_t acks_missing() const;
  /// Sends one round of pings with our `left` update to peers that have not acknowledged it.
  void notify_peers();
  /// Ends the leave, and completes the leave command with `error`.
  void finish(std::error_code error);

  shared_state& shared_;
  local_member& local_;
  stream_handler& streams_;
  std::vector<leave_ping> pings_;  ///< All pings that have announced our leave so far.
  command_id command_{};           ///< The leave command that we complete at the end.
  base::time_point deadline_{};    ///< When the leave ends even without enough acks.
  base::time_point next_try_{};    ///< When we next ping peers to announce our leave.
  std::uint32_t acks_received_ = 0;
  unsigned rounds_ = 0;  ///< How many rounds of pings we have sent.

  static constexpr unsigned tcp_round = 3;  ///< The round of pings that uses TCP too.
};

}  // namespace lifering::swim
