// Parses, resolves and checks `options::advertise`, the address at which other members are told to
// reach us.
#pragma once

#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace lifering::net {

/// The parsed option: an address or a host name. The port is 0 if none was written.
struct advertise_option {
  std::optional<endpoint> address;
  std::string host;  ///< Empty when `address` is set.
  std::uint16_t port = 0;

  static std::optional<advertise_option> parse(std::string_view text);
};

/// Finds the address to advertise. For a host name this blocks, for up to 60 s, and then chooses
/// among the host's addresses that a socket bound to `bind` can use.
std::optional<problem> resolve_advertised(const advertise_option& given, const endpoint& bind,
                                          const std::optional<endpoint>& name_server,
                                          endpoint& out);

/// Chooses the first unicast address; null if there is none. A loopback address is chosen only if
/// there is no other, because Debian resolves a host's own name to 127.0.1.1.
const endpoint* best_advertised(std::span<const endpoint> candidates);

}  // namespace lifering::net
