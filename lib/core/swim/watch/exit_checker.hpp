// A member has *exited* if its watch was closed in order (see watcher.hpp), and both its ports are
// then closed. Closed ports alone need a suspicion's timeout, because a firewall may reject packets
// for a moment. The watcher declares the failure without that wait, and tells every peer. Each peer
// accepts the report once it has found either port closed itself.
//
// Evidence: the scenarios watch-closed-beside-firewall and watcher-is-misled.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "swim/membership/failure_detector.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Checks the ports of members that seem to have exited. If a check is inconclusive, the usual
/// rules apply.
class exit_checker {
 public:
  exit_checker(shared_state& shared, failure_detector& detector, stream_handler& streams) noexcept
      : shared_(shared), detector_(detector), streams_(streams) {}

  void on_watch_closed(member_index id) { begin(id, std::nullopt); }
  /// Begins to check the exits that peers have reported to the failure detector.
  void check_reports();

  /// Returns whether the ack belongs to a check.
  bool on_ack(std::uint64_t sequence);
  void on_port_closed(const endpoint& address);

  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  struct check {
    record_ptr target;
    std::optional<update> report;  ///< Empty if we are the watcher.
    std::uint64_t sequence = 0;    ///< Of all its pings.
    base::time_point deadline{};
    base::time_point next_try{};
    base::duration pause{};  ///< Before `next_try`. It doubles.
    bool is_udp_closed = false;
    bool is_tcp_closed = false;
  };

  void begin(member_index id, std::optional<update> report);
  /// Tries the ports that we have not found closed.
  void try_ports(check& pending);
  void on_stream_ended(std::uint64_t sequence, const stream_outcome& outcome);
  bool is_proved(const check& pending) const noexcept;
  /// Draws the conclusion, and removes the check.
  void end(check& pending);
  check* find(std::uint64_t sequence) noexcept;

  shared_state& shared_;
  failure_detector& detector_;
  stream_handler& streams_;
  std::vector<check> checks_;
};

}  // namespace lifering::swim
