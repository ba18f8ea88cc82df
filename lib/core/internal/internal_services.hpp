// Internal, and not installed. Distinguishes the entries that the library adds to member::services
// from those of the application.
#pragma once

#include <lifering/detail/config.hpp>
#include <string>
#include <string_view>

namespace lifering {

class cluster;

/// The value of the entry in member::services that puts a member into a component's service ring.
/// It is not an address: clients reach the member at member::service.
inline constexpr char component_ring_marker[] = "(internal)";

/// Prefixes for a component's other entries in member::services, which its name follows. Names that
/// begin with "lifering." are reserved, and are not offered as rings.
inline constexpr char port_service_prefix[] = "lifering.port.";     ///< Its port for peers.
inline constexpr char lease_service_prefix[] = "lifering.leases.";  ///< The state of its lease.

/// The entry in which an HTTP router that encrypts its hops gossips its channel ID.
inline constexpr char router_channel_service[] = "lifering.hop";
/// The entry in which an HTTP router gossips its secret. Whoever knows the secret can pose as a
/// member, so the entry is only in the protocol's records, and never in a `member`.
inline constexpr char router_secret_service[] = "lifering.http";
/// The same for a gRPC router. It has another secret, because the HTTP router's is sent in
/// plaintext.
inline constexpr char grpc_secret_service[] = "lifering.grpc";

/// A present member's entry `router_secret_service`, or an empty string. At least as recent as an
/// earlier result of cluster::members().
LIFERING_API std::string router_secret_of(const cluster& self, std::string_view name);

/// Whether a component or a router has added this entry, rather than the application.
constexpr bool is_internal_service(std::string_view name, std::string_view value) noexcept {
  return name.starts_with("lifering.") || value == component_ring_marker;
}

}  // namespace lifering
