// Chooses the address that this member advertises, which is where the other members send their
// packets.
//
// If `advertise` or `bind` names an IP address, we use it and never change it. If we are bound to
// all interfaces, we look up in the routing table which source address it would use to reach a
// present member. If there is none, we do the same for a seed, and then for a failed member. If
// there is no route to any of them, we guess. The choice is checked regularly, because the host's
// address can change.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "base/time.hpp"
#include "swim/protocol.hpp"

namespace lifering::net {

/// Whether other hosts can reach this one by IPv6, but not by IPv4.
bool host_has_only_ipv6();

/// Holds the advertised address and keeps it up to date. It only reads the routing table and sends
/// no packets. Not thread-safe.
class own_address {
 public:
  /// `bound` is the socket's address. `given` is the address from `options::advertise`, if any; its
  /// port 0 means the bound port. `is_host_name` says that `given` was resolved from a host name.
  /// Such an address is replaced if it belongs to this host at first and later disappears, as can
  /// happen with DHCP.
  own_address(const endpoint& bound, const std::optional<endpoint>& given, bool is_host_name);

  const endpoint& get() const noexcept { return address_; }

  /// Where the address comes from, for the log.
  std::string_view origin() const noexcept { return origin_; }

  /// Remembers one address of a seed that we are about to contact, if there is a route to it.
  /// refresh() can then advertise the local end of that route. A stored seed is not replaced for a
  /// second. `is_from_last_run` says that `addresses` are peers from before a restart; they are
  /// stored only if nothing is stored yet, and a real seed replaces them immediately.
  void remember_seed(std::span<const endpoint> addresses, base::time_point now,
                     bool is_from_last_run = false);

  /// Checks whether the advertised address is still the right one, and returns true if it has
  /// changed. It checks at most once a second, unless remember_seed() has stored a new seed.
  /// `protocol` is null before the protocol has started.
  bool refresh(const swim::protocol* protocol, base::time_point now);

  /// Whether to look up the host name again now. While no peer accepts this member, the name may
  /// still have had a former address, as after a pod's restart.
  bool wants_lookup(const swim::protocol& protocol, base::time_point now);
  /// Takes the result of that lookup, and returns true if the address has changed.
  bool adopt_lookup(std::vector<endpoint> found);

 private:
  /// How the current address was chosen. refresh() never changes a `fixed` one.
  enum class chosen_by { fixed, host_name, route, guess };

  /// The local address from which this host would send to `target`, if it has a route.
  std::optional<endpoint> source_towards(const endpoint& target) const;
  /// Whether our advertised address is still assigned to an interface of this host.
  bool is_on_this_host() const { return source_towards(address_) == address_; }
  /// Makes `found` our advertised address. Returns false if it is empty.
  bool adopt(const std::optional<endpoint>& found, chosen_by method, std::string_view origin);
  /// Advertises the local address from which we would reach `target`. Returns false without a
  /// route.
  bool adopt_route_to(const endpoint& target, std::string_view origin);
  /// Advertises the local address that has a route to some member whose state is `in_state`.
  /// Returns false if there is no such route.
  bool adopt_route_to_members(const swim::protocol& protocol, member_state in_state);
  /// Advertises the address of the default route or of the first interface, as a last resort.
  void guess();

  /// Whether our socket is bound to an IPv4 address, and so can't use IPv6.
  const bool is_v4_only_;
  endpoint address_;  ///< The address that we advertise.
  chosen_by chosen_by_ = chosen_by::fixed;
  std::string_view origin_;  ///< Where the address comes from, for the log.
  // The destination whose route gave us the address, if `chosen_by_` is `route`.
  endpoint route_destination_;
  std::optional<endpoint> seed_;         ///< The seed address that remember_seed() has stored.
  base::time_point next_seed_change_{};  ///< Until then, remember_seed() keeps `seed_`.
  base::time_point next_lookup_;         ///< `never` unless the address is that of a host name.
  base::time_point next_refresh_{};      ///< When refresh() checks the address again.
};

}  // namespace lifering::net
