// The limits of the wire beside those of single fields, which are in swim/message.hpp.
#pragma once

#include <cstddef>

#include "swim/values/message.hpp"

namespace lifering::wire {

/// Updates, broadcasts and rows of a view that one packet may hold together. A row takes 30 bytes
/// and more, so a frame within swim's default budget holds less than a tenth of them.
inline constexpr std::size_t items_max = 8192;

/// The largest packet: a user message of the greatest size, plus envelope, sender and updates.
inline constexpr std::size_t packet_max = swim::user_payload_max + std::size_t{64} * 1024;

/// Instances that the replay guard tracks: twice the default limit of members.
inline constexpr std::size_t instances_max = 32768;

}  // namespace lifering::wire
