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

/// The bytes of a datagram that are reserved for vouchers. That is enough for all its updates while
/// sequence numbers are small, and for a third of them once they have grown for years. A member
/// whose voucher doesn't fit just goes through the handshake.
inline constexpr std::size_t vouchers_size_max = 64;

/// Adds up to `size_max` bytes of vouchers for the verified members among the packet's records.
void write_vouchers(const swim::packet& from, const replay_guard& guard, std::size_t size_max,
                    pb::Packet& to);

/// Marks as verified the members that a packet vouches for; `numbers` are its vouchers.
void accept_vouchers(const swim::packet& from, std::span<const std::uint64_t> numbers,
                     replay_guard& guard);

}  // namespace lifering::wire
