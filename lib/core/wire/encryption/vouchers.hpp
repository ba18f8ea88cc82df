// Vouchers let most pairs of members skip the handshake (handshake.hpp), whose only purpose is to
// learn a recent sequence number of the sender, so that older packets can be rejected as replays.
// Suppose that member A has verified member B. When A gossips about B, it adds the latest sequence
// number that it has seen from B. This number is the *voucher*. The receiver then accepts B's
// packets with higher numbers, without a handshake of its own.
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

/// The bytes of a datagram that are reserved for vouchers. A voucher is a varint that grows with
/// its member's packet count, so fewer of them fit after years of uptime. If a voucher is left out,
/// the receiver just does a handshake with that member.
inline constexpr std::size_t max_vouchers_size = 64;

/// Adds vouchers to the outgoing message `to`, using at most `max_size` bytes. For each member
/// record in `from`, the voucher is the latest sequence number that we have seen from that member,
/// if the member is verified. The receiver can then reject replays of that member's older packets
/// without first doing a handshake.
void write_vouchers(const swim::packet& from, const replay_guard& guard, std::size_t max_size,
                    pb::Packet& to);

/// Marks as verified each member in the received packet `from` that has a voucher. `numbers` are
/// the vouchers: one recent sequence number, or 0, for each member record in the packet.
void accept_vouchers(const swim::packet& from, std::span<const std::uint64_t> numbers,
                     replay_guard& guard);

}  // namespace lifering::wire
