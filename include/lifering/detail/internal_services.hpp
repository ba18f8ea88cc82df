// Internal, and not installed. Distinguishes the entries that the library adds to member::services
// from those of the application.
#pragma once

#include <string_view>

namespace lifering {

/// The value of the entry in member::services that puts a member into a component's service ring.
/// It is not an address: clients reach the member at member::service.
inline constexpr char component_ring_marker[] = "(internal)";

/// Whether a component or a router has added this entry, rather than the application.
constexpr bool is_internal_service(std::string_view name, std::string_view value) noexcept {
  return name.starts_with("lifering.") || value == component_ring_marker;
}

}  // namespace lifering
