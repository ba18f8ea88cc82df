// The parameters of a protocol state machine: the application's options, and what the I/O driver
// derives from them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/options.hpp>
#include <optional>
#include <string>

#include "swim/values/message.hpp"
#include "swim/values/record.hpp"

namespace lifering::swim {

struct config {
  protocol_options timing{};
  limit_options limits{};

  /// The placement is the rule that maps keys to members. Its id goes into every packet, and a peer
  /// with another id is refused, since it would disagree about owners. The name is for the error
  /// message.
  std::uint64_t placement = 0;
  std::string placement_name;

  /// Bytes that a packet may take in a datagram: the datagram limit less the codec's overhead.
  std::size_t datagram_budget = 1400;
  /// Additional bytes that a datagram without member records may use. With encryption, the codec
  /// reserves them in other datagrams for data about each record (wire/encryption/vouchers.hpp).
  std::size_t vouching_room = 0;

  /// Bytes that a packet may take in a stream frame. A frame is handled in one call, so this limits
  /// how long a call can take: the default holds some 150 members, which take about 0.3 ms.
  std::size_t frame_budget = std::size_t{20} * 1024;

  // These three mean the same as the fields of lifering::options with their names.
  bool serve_alone = true;
  unsigned bootstrap_expect = 0;
  bool take_all_when_isolated = false;

  unsigned local_health_max = 8;  ///< The highest local health score (Lifeguard's S).
  /// Confirmations at which a suspicion's timeout is shortest (Lifeguard's K).
  unsigned suspicion_confirmations = 3;
  /// New suspicions that we accept from one accuser in ten probe intervals, or half the cluster's
  /// size if that is more.
  unsigned suspicions_per_accuser = 16;
  unsigned leave_acks = 3;  ///< Peers that must acknowledge a leave.

  /// Whether a member may have this address (options::allow). Empty: every address is allowed.
  std::function<bool(const endpoint&)> allows;

  /// Called with the size of a reliable message before we accept it. Returns the reason why the
  /// application cannot take it, if there is one. If the function is empty, all are accepted.
  std::function<std::optional<refusal_reason>(std::size_t)> refuses;

  /// Whether this query must travel over TCP, because it changes the state of its receiver and
  /// anybody could forge a datagram. If the function is empty, every query may travel in a
  /// datagram.
  std::function<bool(const query_request&)> needs_stream;

  /// Rings are built some time after the view has changed. This returns the oldest record of that
  /// member that is in one of the application's rings or waits to be built into one, or null if
  /// there is none. If the function is empty, rings follow the view at once.
  std::function<record_ptr(std::string_view name)> record_in_rings;

  /// Lets the members of a simulation share equal records. Empty: each keeps its own copies.
  std::function<record_ptr(record_ptr)> intern;
};

}  // namespace lifering::swim
