// Joining by datagram, in case TCP is slow or blocked. While a join waits for its seeds, this sends
// them our record over UDP (see anti_entropy::introduce_to()).
#pragma once

#include <vector>

#include "swim/join/join_targets.hpp"
#include "swim/membership/anti_entropy.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Each join has its own instance.
class udp_fallback {
 public:
  udp_fallback(shared_state& shared, anti_entropy& views) noexcept
      : shared_(shared), anti_entropy_(views) {}

  /// The join has opened a stream. TCP gets one probe timeout before the next round of datagrams.
  void on_stream_opened() noexcept { next_round_ = shared_.now() + shared_.probe_timeout(); }

  /// Sends our record to an address whose TCP port is closed, which may be a firewall's doing.
  /// Returns false instead if the port was closed so often that the join should give it up.
  /// Evidence: the scenario join-firewall-rejects-streams.
  bool try_instead_of_tcp(const endpoint& address);
  /// The address accepted a connection and closed it without a response, as a proxy with nothing
  /// behind it does. That counts as a closed TCP port.
  void on_empty_response(const endpoint& address);
  bool is_tcp_port_closed(const endpoint& address) const noexcept;

  /// Sends our record to the targets, if a round is due. Evidence: the scenario join-lossy-40.
  void advance(join_targets& targets);
  base::time_point next_deadline(const join_targets& targets) const noexcept;

  bool has_sent() const noexcept { return has_sent_; }

 private:
  void schedule_next_round();

  shared_state& shared_;
  anti_entropy& anti_entropy_;
  base::time_point next_round_{};
  int slow_rounds_ = 0;  ///< The rounds in which we had no peer yet, or were in a large cluster.
  bool has_sent_ = false;
  /// Lists an address once for each time that its TCP port was closed.
  std::vector<endpoint> closed_tcp_ports_;
};

}  // namespace lifering::swim
