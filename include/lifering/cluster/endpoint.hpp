// The network address of a member: an IP address and a port, which is used for both UDP and TCP.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <optional>
#include <string>
#include <string_view>

namespace lifering {

/// An IPv4 or IPv6 address with a port, as a plain value.
///
/// Every address has exactly one representation. IPv4 is stored as the IPv4-mapped IPv6 address,
/// so `10.0.0.1` and `::ffff:10.0.0.1` compare equal and print the same.
/// Copyable; distinct objects may be used from any threads.
struct LIFERING_API endpoint {
  std::array<std::uint8_t, 16> bytes{};  ///< Network order; IPv4 as ::ffff:a.b.c.d.
  std::uint16_t port = 0;                ///< Host order; 0 is "no port yet".
  std::uint32_t scope = 0;               ///< Interface index of a link-local IPv6 address, else 0.

  /// Reads `1.2.3.4:7946`, `[2001:db8::1]:7946` or `[fe80::1%2]:7946`. An address without a port
  /// gets `default_port`. Returns nothing for any other text, also for a host name.
  static std::optional<endpoint> parse(std::string_view text, std::uint16_t default_port = 0);

  /// The IPv4 address a.b.c.d given as four bytes in network order.
  static endpoint v4(std::array<std::uint8_t, 4> address, std::uint16_t port);

  bool is_v4() const noexcept;           ///< Whether this is an IPv4 address.
  bool is_unspecified() const noexcept;  ///< 0.0.0.0 or ::
  bool is_loopback() const noexcept;     ///< 127.0.0.0/8 or ::1
  bool is_multicast() const noexcept;    ///< 224.0.0.0/4 or ff00::/8

  /// `1.2.3.4:7946` or `[::1]:7946`; what parse() reads back.
  std::string to_string() const;

  friend auto operator<=>(const endpoint&, const endpoint&) = default;
};

inline std::string to_string(const endpoint& address) {
  return address.to_string();
}

}  // namespace lifering

/// Not keyed, so don't fill a hash table with addresses that untrusted clients choose.
template <>
struct std::hash<lifering::endpoint> {
  std::size_t operator()(const lifering::endpoint& address) const noexcept {
    const std::string_view bytes(reinterpret_cast<const char*>(address.bytes.data()),
                                 address.bytes.size());
    return std::hash<std::string_view>()(bytes) + address.port + (std::size_t{address.scope} << 16);
  }
};
