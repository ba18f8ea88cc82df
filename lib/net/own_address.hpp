// Chooses the address that this member advertises, which is where the other members send their
// packets.
//
// If `advertise` or `bind` names an IP address, we use it and never change it. If we are bound to
// all interfaces, we ask the routing table which source address it would use to reach a present
// member. If there is none, we ask the same for a seed, and then for a failed member. If there is
// no route to any of them, we guess. The choice is checked regularly, because the host's address
// can change.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <optional>
#include <span>
#include <string_view>

#include "base/time.hpp"
#include "swim/protocol.hpp"

namespace lifering::net {

/// Whether other hosts can reach this one by IPv6, but not by IPv4.
bool host_has_only_ipv6();

/// Holds the advertised address and keeps it up to date. It only reads the routing table and sends
/// no packets. Not thread-safe.
class own_address {
 public:
  /// `given` is the address from `options::advertise`, where port 0 means the bound port.
  /// `is_host_name` says that it was resolved from a host name. If such an address belongs to this
  /// host, it is replaced when the host loses it.
  own_address(const endpoint& bound, const std::optional<endpoint>& given, bool is_host_name);

  const endpoint& get() const noexcept { return address_; }

  /// Where the address comes from, for the log.
  std::string_view origin() const noexcept { return origin_; }

  /// Remembers an address of a seed that we are about to contact, for the next refresh(). If
  /// several seeds come within a second, the first one to which there is a route is used.
  /// `is_from_last_run` marks addresses from the peers file; they are used only if no seed has been
  /// noted.
  void remember_seed(std::span<const endpoint> addresses, base::time_point now,
                     bool is_from_last_run = false);

  /// Checks whether the address is still the right one, and returns true if it has changed. Does
  /// nothing if the last check was less than a second ago and no seed was noted since. `protocol`
  /// is null before the protocol has started.
  bool refresh(const swim::protocol* protocol, base::time_point now);

 private:
  /// How the current address was chosen. A `fixed` address never changes.
  enum class chosen_by { fixed, host_name, route, guess };

  std::optional<endpoint> source_towards(const endpoint& target) const;
  bool is_on_this_host() const { return source_towards(address_) == address_; }
  bool adopt(const std::optional<endpoint>& found, chosen_by method, std::string_view origin);
  bool adopt_route_to(const endpoint& target, std::string_view origin);
  bool adopt_route_to_members(const swim::protocol& protocol, member_state in_state);
  void guess();

  const bool is_v4_only_;
  endpoint address_;
  chosen_by chosen_by_ = chosen_by::fixed;
  std::string_view origin_;
  // The destination whose route gave us the address, if `chosen_by_` is `route`.
  endpoint route_destination_;
  std::optional<endpoint> seed_;
  base::time_point next_seed_change_{};
  base::time_point next_refresh_{};
};

}  // namespace lifering::net
