// Connection floods: established connections that never send a complete frame, and half-open ones.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "hosts/pace.hpp"

namespace lifering_test {

/// Opens connections, each from a different loopback address, and sends `first_bytes` on each.
/// Keeps as many of the latest ones open as the system allows.
void open_connections(const flood_plan& plan, pace& pace,
                      std::span<const std::uint8_t> first_bytes);

/// Sends SYNs, each from a different address in 127.1.0.0 to 127.255.255.255, and nothing after
/// them. The caller must ensure that the SYN-ACKs are dropped, because a host resets a connection
/// on an unexpected SYN-ACK. Throws if raw sockets are unavailable.
void send_syns(const flood_plan& plan, pace& pace);

}  // namespace lifering_test
