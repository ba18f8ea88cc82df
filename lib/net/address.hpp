// Conversion between our endpoints and Asio's. An IPv4 peer of a dual-stack socket gets its plain
// IPv4 address.
#pragma once

#include <algorithm>
#include <array>
#include <asio/ip/address.hpp>
#include <asio/ip/basic_endpoint.hpp>
#include <lifering/endpoint.hpp>

namespace lifering::net {

/// Whether this is 255.255.255.255.
inline bool is_broadcast(const endpoint& address) {
  return address.is_v4() && std::all_of(address.bytes.begin() + 12, address.bytes.end(),
                                        [](std::uint8_t byte) { return byte == 0xff; });
}

/// The unit of per-source limits: an IPv4 address, or an IPv6 /64 network, within which one host
/// may choose any address (RFC 4291). The port is 0.
inline endpoint source_of(endpoint address) {
  address.port = 0;
  if (!address.is_v4()) std::fill(address.bytes.begin() + 8, address.bytes.end(), std::uint8_t{0});
  return address;
}

/// For an IPv6 socket, an IPv4 address is written v4-mapped.
inline asio::ip::address to_asio_address(const endpoint& from, bool v6_socket) {
  if (from.is_v4() && !v6_socket) {
    asio::ip::address_v4::bytes_type bytes{};
    std::copy_n(from.bytes.begin() + 12, bytes.size(), bytes.begin());
    return asio::ip::address_v4(bytes);
  }
  asio::ip::address_v6::bytes_type bytes{};
  std::copy(from.bytes.begin(), from.bytes.end(), bytes.begin());
  return asio::ip::address_v6(bytes, from.scope);
}

template <class Protocol>
asio::ip::basic_endpoint<Protocol> to_asio(const endpoint& from, bool v6_socket) {
  return {to_asio_address(from, v6_socket), from.port};
}

template <class Protocol>
endpoint from_asio(const asio::ip::basic_endpoint<Protocol>& from) {
  const asio::ip::address address = from.address();
  if (address.is_v4()) return endpoint::v4(address.to_v4().to_bytes(), from.port());
  endpoint result;
  const auto bytes = address.to_v6().to_bytes();
  std::copy(bytes.begin(), bytes.end(), result.bytes.begin());
  result.port = from.port();
  // Only link-local addresses differ by their scope.
  if (address.to_v6().is_link_local()) {
    result.scope = static_cast<std::uint32_t>(address.to_v6().scope_id());
  }
  return result;
}

}  // namespace lifering::net
