// Parsing, lookup and validation of the `advertise` option.
#pragma once

#include <cstdint>
#include <lifering/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "net/dns/name_service.hpp"

namespace lifering::net {

/// The parsed option: an address or a host name. The port is 0 if none was written.
struct advertise_text {
  std::optional<endpoint> address;
  std::string host;  ///< Empty when `address` is set.
  std::uint16_t port = 0;

  static std::optional<advertise_text> parse(std::string_view text);
};

/// Resolves the option to the best address of a family that `bind` serves. Blocks for a host name.
std::optional<problem> find_advertised(const advertise_text& given, const endpoint& bind,
                                       const name_service& names, endpoint& out);

/// The first valid address, or null. Loopback comes last, because Debian resolves a host's own name
/// to 127.0.1.1.
const endpoint* best_advertised(std::span<const endpoint> of);

/// Refuses unspecified, multicast and broadcast addresses.
std::optional<problem> check_advertised(const endpoint& address);

}  // namespace lifering::net
