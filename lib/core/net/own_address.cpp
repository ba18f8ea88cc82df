#include "net/own_address.hpp"

#include <ifaddrs.h>
#include <net/if.h>
#include <unistd.h>

#include <algorithm>
#include <asio/ip/udp.hpp>
#include <chrono>
#include <functional>
#include <memory>
#include <vector>

#include "base/system/socket_address.hpp"
#include "net/address.hpp"
#include "net/advertise.hpp"

namespace lifering::net {
namespace {

/// How often we check whether our advertised address is still right.
constexpr std::chrono::seconds refresh_interval{1};

/// When we choose our advertised address, we query the routing table for a route to at most this
/// many members. If the network is down, trying all members would only waste time.
constexpr int max_routes_tried = 4;

/// Whether other hosts could use this address. Loopback and link-local addresses mean something
/// different on each host.
bool is_global(const endpoint& address) {
  return !address.is_unspecified() && !address.is_loopback() && address.scope == 0;
}

/// The first global address of that family on an interface that is up.
std::optional<endpoint> first_interface(int family) {
  ifaddrs* head = nullptr;
  if (::getifaddrs(&head) != 0) return std::nullopt;
  const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> list(head, ::freeifaddrs);
  for (const ifaddrs* each = head; each != nullptr; each = each->ifa_next) {
    const bool is_up = (each->ifa_flags & IFF_UP) != 0;
    if (!is_up || each->ifa_addr == nullptr || each->ifa_addr->sa_family != family) continue;
    const auto address = base::socket_address::to_endpoint(each->ifa_addr);
    if (address && is_global(*address)) return address;
  }
  return std::nullopt;
}

}  // namespace

bool host_has_only_ipv6() {
  return !first_interface(AF_INET) && first_interface(AF_INET6);
}

own_address::own_address(const endpoint& bound, const std::optional<endpoint>& given,
                         bool is_host_name)
    : is_v4_only_(bound.is_v4()),
      address_(given.value_or(bound)),
      origin_(given ? "configured" : "bind address"),
      next_lookup_(is_host_name ? base::time_point{} : base::never) {
  if (address_.port == 0) address_.port = bound.port;
  if (!bound.is_unspecified() || (given && !is_host_name)) return;
  // Guess an address if none was given, or if the given host name resolved to loopback, which other
  // hosts can't reach. (Debian resolves a host's own name to 127.0.1.1.)
  if (!given || given->is_loopback()) {
    adopt(endpoint::v4({127, 0, 0, 1}, 0), chosen_by::guess,
          "using loopback until another network interface is available");
    guess();
  } else if (is_on_this_host()) {
    chosen_by_ = chosen_by::host_name;
  }
}

/// The source address that this host would use to reach `target`. Connecting a UDP socket makes the
/// system choose it, without sending a packet.
std::optional<endpoint> own_address::source_towards(const endpoint& target) const {
  if (target.is_loopback() || (is_v4_only_ && !target.is_v4())) return std::nullopt;
  auto route_end = to_asio<asio::ip::udp>(target, false);
  auto size = static_cast<socklen_t>(route_end.size());
  const int descriptor = ::socket(route_end.protocol().family(), SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return std::nullopt;
  const bool has_route = ::connect(descriptor, route_end.data(), size) == 0 &&
                         ::getsockname(descriptor, route_end.data(), &size) == 0;
  ::close(descriptor);
  route_end.port(address_.port);
  if (!has_route || !is_global(from_asio(route_end))) return std::nullopt;
  return from_asio(route_end);
}

bool own_address::adopt(const std::optional<endpoint>& found, chosen_by method,
                        std::string_view origin) {
  if (!found) return false;
  address_.bytes = found->bytes;
  chosen_by_ = method;
  next_lookup_ = base::never;
  origin_ = origin;
  return true;
}

bool own_address::adopt_route_to(const endpoint& target, std::string_view origin) {
  if (!adopt(source_towards(target), chosen_by::route, origin)) return false;
  route_destination_ = target;
  return true;
}

bool own_address::adopt_route_to_members(const swim::protocol& protocol, member_state in_state) {
  bool found = false;
  int tries = 0;
  protocol.for_each_member([&](const auto& record, std::uint64_t, member_state state) {
    if (state == member_state::suspect) state = member_state::alive;
    // Skip members on our own host: the route to them doesn't show which of our addresses other
    // hosts can reach.
    const bool is_on_other_host =
        !record->address.is_loopback() && record->address.bytes != address_.bytes;
    if (!found && state == in_state && is_on_other_host && tries++ < max_routes_tried) {
      found = adopt_route_to(record->address, "detected from the route to peers");
    }
  });
  return found;
}

/// Takes the source address of the default route, or else the address of the first interface. IPv4
/// is preferred, because members that are bound to 0.0.0.0 can't reach IPv6. If the host has no
/// address at all, our address stays unchanged.
void own_address::guess() {
  // Find the default route by looking up a route to addresses that are reserved for documentation.
  // No more specific route exists for them.
  for (const char* outside : {"203.0.113.1:9", "[2001:db8::1]:9"}) {
    if (adopt(source_towards(*endpoint::parse(outside)), chosen_by::guess,
              "detected from the default route"))
      return;
  }
  auto found = first_interface(AF_INET);
  if (!found && !is_v4_only_) found = first_interface(AF_INET6);
  adopt(found, chosen_by::guess, "first network interface");
}

void own_address::remember_seed(std::span<const endpoint> addresses, base::time_point now,
                                bool is_from_last_run) {
  if (chosen_by_ == chosen_by::fixed || now < next_seed_change_ || (is_from_last_run && seed_))
    return;
  // Prefer IPv4, because members that are bound to 0.0.0.0 cannot reach an IPv6 address.
  std::vector<endpoint> ordered(addresses.begin(), addresses.end());
  std::stable_partition(ordered.begin(), ordered.end(), std::mem_fn(&endpoint::is_v4));
  for (const endpoint& each : ordered) {
    if (!source_towards(each)) continue;
    seed_ = each;
    if (!is_from_last_run) next_seed_change_ = now + refresh_interval;
    next_refresh_ = now;
    return;
  }
}

bool own_address::refresh(const swim::protocol* protocol, base::time_point now) {
  if (chosen_by_ == chosen_by::fixed || now < next_refresh_) return false;
  next_refresh_ = now + refresh_interval;
  const bool is_joined = protocol != nullptr && protocol->connectivity() == connectivity::joined;
  if (chosen_by_ == chosen_by::route && is_joined && source_towards(route_destination_) == address_)
    return false;
  const bool is_valid = is_on_this_host();
  if (chosen_by_ == chosen_by::host_name && is_valid) return false;
  const endpoint before = address_;
  const bool has_route =
      (protocol != nullptr && adopt_route_to_members(*protocol, member_state::alive)) ||
      (seed_ && adopt_route_to(*seed_, "detected from the route to a seed")) ||
      (protocol != nullptr && adopt_route_to_members(*protocol, member_state::failed));
  if (!has_route && !is_valid) guess();
  return address_ != before;
}

bool own_address::wants_lookup(const swim::protocol& protocol, base::time_point now) {
  if (now < next_lookup_ || protocol.connectivity() == connectivity::joined) return false;
  next_lookup_ = now + 2 * refresh_interval;
  return true;
}

bool own_address::adopt_lookup(std::vector<endpoint> found) {
  std::erase_if(found, [this](const endpoint& each) {
    return each.is_v4() != address_.is_v4() || each.is_loopback() != address_.is_loopback();
  });
  const endpoint* best = best_advertised(found);
  if (!best || std::ranges::count(found, address_.bytes, &endpoint::bytes) > 0) return false;
  address_.bytes = best->bytes;
  return true;
}

}  // namespace lifering::net
