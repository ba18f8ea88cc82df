// The networks with which a member exchanges packets (`options::allow`).
#pragma once

#include <array>
#include <cstdint>
#include <lifering/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::net {

/// An IPv4 or IPv6 network; IPv4 as the v4-mapped part of IPv6, so that there is one form for one
/// address and a v4-mapped one can't slip past.
struct network {
  std::array<std::uint8_t, 16> bytes{};
  unsigned prefix = 0;  ///< The prefix length, out of 128 bits.

  /// Parses `10.0.0.0/8`, `2001:db8::/32` or a single address. Bits beyond the prefix must be 0.
  static std::optional<network> parse(std::string_view text);

  bool contains(const endpoint& address) const noexcept;
};

/// An empty list allows every address.
class allow_list {
 public:
  /// Parses the networks into `out`, or says which text is wrong.
  static std::optional<problem> read(const std::vector<std::string>& texts, allow_list& out);

  bool allows(const endpoint& address) const noexcept;

 private:
  std::vector<network> networks_;
};

}  // namespace lifering::net
