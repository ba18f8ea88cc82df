// Limits for whole packets. The limits for single fields are in swim/values/message.hpp.
#pragma once

#include <cstddef>

#include "swim/values/message.hpp"

namespace lifering::wire {

/// The most updates, broadcasts and member list entries that a received packet may have in total.
/// Our own packets stay below a tenth of this limit.
inline constexpr std::size_t max_items = 8192;

/// The largest packet: a user message of the greatest size, plus envelope, sender and updates.
inline constexpr std::size_t max_packet = swim::max_user_payload + std::size_t{64} * 1024;

/// While we require encryption, this is the largest frame that a peer may send before it has proved
/// that it has our key. It is enough for a handshake frame with the longest name and cluster id.
inline constexpr std::size_t max_handshake_frame = 512;

/// The most senders for which we remember which packets we have received
/// (encryption/replay_guard.hpp). It is twice the default of `limits.members`.
inline constexpr std::size_t max_senders = 32768;

}  // namespace lifering::wire
