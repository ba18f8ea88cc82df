// Who has sent an input, how it has reached us, and how far we therefore trust it. `admission`
// creates this value for each packet, and the modules that handle the packet receive it.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "swim/state/member_table.hpp"

namespace lifering::swim {

/// How the sender of a packet relates to our member table.
enum class sender_state : std::uint8_t {
  /// The sender uses another key placement algorithm than we do, lacks a name or an epoch, or is
  /// this very process.
  invalid,
  misdirected,  ///< The packet is meant for a process that had our address before us.
  /// Our table has another epoch for the sender's name, of at least the sender's generation.
  replaced,
  same_name,       ///< The sender is another process with our own name.
  unknown_sender,  ///< The sender is not in the table.
  tombstone,       ///< The sender is in the table as failed or left.
  member,          ///< The sender is in the table as alive or suspect.
};

/// How an input has reached us. An attacker can forge the first two kinds.
enum class origin : std::uint8_t {
  /// An unencrypted datagram from the address in the sender's record, or the response that we await
  /// from a seed's address.
  expected_address,
  /// Any other unencrypted datagram. Its sender is new, is behind a NAT, or only claims its name.
  other_address,
  encrypted_datagram,
  accepted_stream,  ///< A connection that the sender has opened.
  opened_stream,    ///< A connection that we have opened, to an address of our choice.
  fetched_view,     ///< The member list that we have requested on such a connection.
};

/// What a sender may cause. Each level includes those before it.
enum class trust_level : std::uint8_t {
  none,
  ping,  ///< We acknowledge its pings, and its acks count for our probes.
  /// We apply its updates about known members. New members that it names are pinged first.
  gossip,
  /// We send it gossip, make indirect probes for it, and accept its messages to the application.
  request,
  /// We compare member lists with it, and normally admit the new members that it names without
  /// pinging them first.
  vouch,
};

constexpr trust_level trust_of(sender_state state, origin via) noexcept {
  // In these two cases, nothing but the packet itself says that the sender is who it claims to be.
  const bool is_mere_claim = via == origin::other_address || via == origin::accepted_stream;
  switch (state) {
    case sender_state::invalid:
    case sender_state::replaced:
      return trust_level::none;
    case sender_state::misdirected:
    case sender_state::same_name:
      return trust_level::ping;
    case sender_state::unknown_sender:
      return trust_level::gossip;
    case sender_state::tombstone:
    case sender_state::member:
      return is_mere_claim ? trust_level::request : trust_level::vouch;
  }
  return trust_level::none;
}

struct classified_sender {
  std::string_view name;
  std::uint64_t epoch = 0;
  std::uint64_t ring_incarnation = 0;  ///< See sender::ring_incarnation.
  sender_state state = sender_state::invalid;
  /// The sender's index in the member table. It is set only for `tombstone` and `member`.
  member_index index = no_member;
  origin via = origin::other_address;
  trust_level trust = trust_level::none;
  /// The source of an unencrypted datagram, unless it is the address in the sender's record. It may
  /// be forged, so we send it no more bytes than it has sent us.
  std::optional<endpoint> unverified_source{};

  /// Whether the record describes the sender itself.
  bool is(const record& other) const noexcept {
    return other.epoch == epoch && other.name() == name;
  }
  bool is_forgeable() const noexcept {
    return via == origin::expected_address || via == origin::other_address;
  }
  /// The packet has shown that a candidate responds at this address. Our reply may then contain our
  /// view, which is larger than the packet.
  void on_verified(const endpoint& address) noexcept {
    if (unverified_source == address) unverified_source.reset();
  }
};

}  // namespace lifering::swim
