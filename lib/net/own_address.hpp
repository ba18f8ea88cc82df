// The address that this member advertises.
//
// An address given by `advertise` or `bind` is kept for ever. Bound to all addresses, we take the
// source address of the route to a present member, else to a seed, else to a failed member; without
// any such route we guess. The choice stays while we are joined and that route has that source.
#pragma once

#include <lifering/endpoint.hpp>
#include <optional>
#include <span>
#include <string_view>

#include "base/time.hpp"
#include "swim/protocol.hpp"

namespace lifering::net {

/// Asks the routing table and sends nothing. Not thread-safe.
class own_address {
 public:
  /// `given`: the `advertise` option; port 0 means the bound port. `is_named`: it was looked up
  /// from a host name, so if it is an address of this host, it holds only until the host loses it.
  own_address(const endpoint& bound, const std::optional<endpoint>& given, bool is_named);

  const endpoint& get() const noexcept { return address_; }

  /// Where the address comes from, for the log.
  std::string_view origin() const noexcept { return origin_; }

  /// Notes the addresses of a seed that is about to be contacted; the next refresh() considers
  /// them. Of the seeds that come within a second, the first with a route counts. Remembered
  /// peers count only until there is a seed.
  void note_seed(std::span<const endpoint> addresses, base::time_point now,
                 bool is_remembered = false);

  /// Reconsiders the address, once a second or after a new seed, and returns whether it has
  /// changed. `machine` is null before the start.
  bool refresh(const swim::protocol* machine, base::time_point now);

 private:
  enum class basis { fixed, host_name, route, guess };

  std::optional<endpoint> source_towards(const endpoint& target) const;
  bool is_on_this_host() const { return source_towards(address_) == address_; }
  bool take(const std::optional<endpoint>& found, basis by, std::string_view origin);
  bool follow(const endpoint& target, std::string_view origin);
  bool follow_members(const swim::protocol& machine, member_state in_state);
  void guess();

  const bool is_v4_only_;
  endpoint address_;
  basis basis_ = basis::fixed;
  std::string_view origin_;
  endpoint followed_;  // With basis::route, the destination of that route.
  std::optional<endpoint> seed_;
  base::time_point next_seed_{};
  base::time_point next_refresh_{};
};

}  // namespace lifering::net
