// The parameter sets that scenarios name, as the protocol takes them.
#pragma once

#include <optional>
#include <string_view>

#include "sim/world/network.hpp"
#include "swim/values/config.hpp"

namespace lifering::sim {

/// `lan`, `wan` and `local` are lifering's presets.
struct profile {
  swim::config machine = [] {
    swim::config of_sockets;
    of_sockets.has_watches = true;
    return of_sockets;
  }();
  network_options network;  ///< The network latency that suits this profile.
};

std::optional<profile> find_profile(std::string_view name);

/// Sets one parameter by its name in protocol_options, limit_options or swim::config. The text is a
/// duration ("200ms") or a whole number. False: no such parameter, or not a value for it.
bool set_parameter(swim::config& machine, std::string_view name, std::string_view value);

}  // namespace lifering::sim
