// Vouchers spare most pairs of members a handshake. A member that gossips about an instance it has
// verified adds that instance's latest packet number; the receiver accepts later packets at once.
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

/// Bytes of a datagram for vouchers: enough for all its updates while packet numbers are small, and
/// for a third of them after years. An instance without a voucher goes through the handshake.
inline constexpr std::size_t vouchers_size_max = 64;

/// Adds up to `size_max` bytes of vouchers for the verified instances among the packet's records.
void write_vouchers(const swim::packet& from, const replay_guard& ours, std::size_t size_max,
                    pb::Packet& to);

/// Marks as verified the instances that a packet vouches for; `numbers` are its vouchers.
void accept_vouchers(const swim::packet& from, std::span<const std::uint64_t> numbers,
                     replay_guard& ours);

}  // namespace lifering::wire
