// Vouchers let most pairs of members skip the handshake (handshake.hpp). When a member gossips
// about a peer that it has verified, it adds the latest sequence number that it has seen from that
// peer. This number is the voucher. The receiver then accepts that peer's packets with higher
// numbers, without a handshake of its own.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "swim/values/message.hpp"
#include "wire/encryption/replay_guard.hpp"

namespace lifering::wire {

namespace pb {
class Packet;
}

/// The bytes of a datagram that are reserved for vouchers, which are varints. That is enough for
/// all its updates at first, and for a third of them when the sequence numbers have grown for
/// years. A member whose voucher doesn't fit just goes through the handshake.
inline constexpr std::size_t vouchers_size_max = 64;

/// Adds a voucher (the last sequence number that we have seen) for each member in the packet that
/// we have verified, so that the receiver needs no handshake with it. Uses at most `size_max`
/// bytes.
void write_vouchers(const swim::packet& from, const replay_guard& guard, std::size_t size_max,
                    pb::Packet& to);

/// Marks as verified the members that a packet vouches for; `numbers` are its vouchers.
void accept_vouchers(const swim::packet& from, std::span<const std::uint64_t> numbers,
                     replay_guard& guard);

}  // namespace lifering::wire
