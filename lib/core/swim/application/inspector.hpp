// An inspection finds out what listens at an address, over UDP and TCP separately. It is a
// diagnostic for processes that have failed to become members, so it needs no admission and changes
// no view.
//
// If only TCP gets a response, we check on a second stream whether our datagrams have arrived. That
// tells in which direction UDP is blocked.
#pragma once

#include <array>
#include <cstdint>
#include <map>

#include "swim/join/seed_list.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Queries an address over UDP and TCP to find out who listens there, and responds to such
/// requests.
class inspector {
 public:
  inspector(shared_state& shared, stream_handler& streams, const seed_list& seeds)
      : shared_(shared), streams_(streams), seeds_(seeds) {}

  void inspect(const inspect_command& command);
  void on_port_closed(const endpoint& address);

  // True if the packet belongs to an inspection.
  bool on_datagram(const endpoint& from, const packet& content);
  bool on_frame(stream_id stream, const packet& content);

  /// Retries the UDP requests that got no response, and reports the inspections that have finished.
  void advance();
  base::time_point next_deadline() const noexcept;
  void stop();

  /// The most inspections that may be in progress concurrently.
  static constexpr std::size_t max_inspections = 16;

 private:
  /// One inspection of an address that is under way.
  struct attempt {
    command_id id;
    endpoint address;
    inspection found{};           ///< The results so far.
    base::time_point next_try{};  ///< When the next datagram is due; `never` once UDP has a result.
    unsigned tries = 0;           ///< How many requests we have sent by UDP.
    bool stream_is_open = false;
    /// We have opened the second stream, which checks whether our datagrams arrived.
    bool opened_second_stream = false;
  };

  void send_datagram(std::uint64_t sequence, attempt& pending);
  void open_stream(std::uint64_t sequence, attempt& pending);
  /// Copies what the inspected process has said about itself into the inspection's results.
  void record_reply(attempt& pending, const sender& from, const inspect_reply& reply) const;
  /// Ends the inspections that have a result for both UDP and TCP.
  void report_finished_inspections();

  shared_state& shared_;
  stream_handler& streams_;
  const seed_list& seeds_;
  std::map<std::uint64_t, attempt> attempts_;  ///< The pending inspections, by sequence number.
  /// The sequence numbers of the latest requests that reached us by UDP.
  std::array<std::uint64_t, 16> recent_requests_{};

  /// How many datagrams one inspection sends at most, half a probe timeout apart. Together they
  /// must span more than a second, because Linux reports a closed port to the same host only once a
  /// second.
  static constexpr unsigned max_tries = 14;
};

}  // namespace lifering::swim
