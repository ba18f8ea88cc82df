// Helpers for addresses, and conversion between lifering's endpoints and Asio's.
#pragma once

#include <algorithm>
#include <asio/ip/address.hpp>
#include <asio/ip/basic_endpoint.hpp>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>

#include "base/system/socket_address.hpp"

namespace lifering::net {

/// Whether this is 255.255.255.255.
inline bool is_broadcast(const endpoint& address) {
  return address.bytes == endpoint::v4({255, 255, 255, 255}, 0).bytes;
}

/// Whether the address is that of one host, that is, not unspecified, multicast or broadcast.
inline bool is_unicast(const endpoint& address) {
  return !address.is_unspecified() && !address.is_multicast() && !is_broadcast(address);
}

/// The part of an address that identifies a host, for limits that apply per host. That is the whole
/// of an IPv4 address, but only the /64 network of an IPv6 address, because one host can use any
/// address in its /64 (RFC 4291). The port is set to 0.
inline endpoint host_of(endpoint address) {
  address.port = 0;
  if (!address.is_v4()) std::fill(address.bytes.begin() + 8, address.bytes.end(), std::uint8_t{0});
  return address;
}

/// Converts an endpoint to Asio's type. If `v6_socket` is true, an IPv4 address becomes
/// `::ffff:a.b.c.d`, the form that a dual-stack socket needs.
template <class Protocol>
asio::ip::basic_endpoint<Protocol> to_asio(const endpoint& from, bool v6_socket) {
  const asio::ip::address_v6 address(from.bytes, from.scope);
  if (v6_socket || !from.is_v4()) return {address, from.port};
  return {asio::ip::make_address_v4(asio::ip::v4_mapped, address), from.port};
}

template <class Protocol>
endpoint from_asio(const asio::ip::basic_endpoint<Protocol>& from) {
  return *base::socket_address::to_endpoint(from.data());
}

}  // namespace lifering::net
