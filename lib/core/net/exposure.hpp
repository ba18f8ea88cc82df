// Who can reach a port on which members talk to each other, and whether it may be opened.
#pragma once

#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/transport.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <string>

#include "base/allow_list.hpp"

namespace lifering::net {

struct exposure {
  endpoint bound;
  const transport* custom_transport;  ///< Null for plain sockets.
  const keyring* keys;                ///< May be null.
  const base::allow_list& allow;

  /// Whether only this host can reach the port.
  bool is_local() const { return bound.is_loopback() || traits().is_local; }

  /// Whether strangers are kept out even without encryption.
  bool is_restricted() const {
    return is_local() || !allow.empty() || traits().authenticates_peers;
  }

  /// Returns why the port must stay closed, if it must. `harm` says what a stranger could do. A key
  /// counts in any mode, because a running cluster reaches `require` only through the other two.
  std::optional<problem> check(const std::string& harm) const {
    if (is_restricted() || (keys != nullptr && !keys->ids().empty())) return std::nullopt;
    return problem{errc::invalid_option,
                   "refusing to listen on " + bound.to_string() +
                       ", because anyone with network access could " + harm +
                       ". Set an encryption key (options::keyring, LIFERING_KEY_FILE), or list the "
                       "members' networks (options::allow, LIFERING_ALLOW), or bind to a loopback "
                       "address. To admit everybody, allow 0.0.0.0/0,::/0"};
  }

 private:
  transport_traits traits() const {
    return custom_transport != nullptr ? custom_transport->traits() : transport_traits{};
  }
};

}  // namespace lifering::net
