#include <arpa/inet.h>

#include <algorithm>
#include <lifering/cluster/endpoint.hpp>

#include "base/text.hpp"

namespace lifering {
namespace {

constexpr std::array<std::uint8_t, 12> v4_prefix{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

using base::parse_number;

/// Removes `:PORT` and any brackets from `host`, and stores the port. Returns false if the text is
/// malformed. A text with several colons and no brackets is an IPv6 address without a port.
bool split_port(std::string_view& host, std::uint16_t& port) {
  if (!host.empty() && host.front() == '[') {
    const auto close = host.find(']');
    if (close == std::string_view::npos) return false;
    const auto rest = host.substr(close + 1);
    host = host.substr(1, close - 1);
    if (host.find(':') == std::string_view::npos) return false;  // Only IPv6 takes brackets.
    return rest.empty() || (rest.front() == ':' && parse_number(rest.substr(1), port));
  }
  const auto colon = host.find(':');
  if (colon == std::string_view::npos || colon != host.rfind(':')) return true;
  const auto digits = host.substr(colon + 1);
  host = host.substr(0, colon);
  return parse_number(digits, port);
}

}  // namespace

std::optional<endpoint> endpoint::parse(std::string_view text, std::uint16_t default_port) {
  endpoint result;
  result.port = default_port;
  if (!split_port(text, result.port)) return std::nullopt;
  if (const auto percent = text.find('%'); percent != std::string_view::npos) {
    if (!parse_number(text.substr(percent + 1), result.scope)) return std::nullopt;
    text = text.substr(0, percent);
  }
  if (text.find('\0') != std::string_view::npos) return std::nullopt;
  const std::string host(text);
  std::ranges::copy(v4_prefix, result.bytes.begin());
  if (inet_pton(AF_INET, host.c_str(), result.bytes.data() + v4_prefix.size()) != 1 &&
      inet_pton(AF_INET6, host.c_str(), result.bytes.data()) != 1)
    return std::nullopt;
  // Only a link-local address may have a scope. Otherwise one address could be written in several
  // ways that compare unequal.
  const bool link_local = result.bytes[0] == 0xfe && (result.bytes[1] & 0xc0) == 0x80;
  if (result.scope != 0 && !link_local) return std::nullopt;
  return result;
}

endpoint endpoint::v4(std::array<std::uint8_t, 4> address, std::uint16_t port) {
  const auto [a, b, c, d] = address;
  return {{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, a, b, c, d}, port};
}

bool endpoint::is_v4() const noexcept {
  return std::equal(v4_prefix.begin(), v4_prefix.end(), bytes.begin());
}

bool endpoint::is_unspecified() const noexcept {
  return bytes == endpoint{}.bytes || bytes == v4({}, 0).bytes;
}

bool endpoint::is_loopback() const noexcept {
  return is_v4() ? bytes[12] == 127 : std::ranges::equal(bytes, in6addr_loopback.s6_addr);
}

bool endpoint::is_multicast() const noexcept {
  return is_v4() ? (bytes[12] & 0xf0) == 0xe0 : bytes[0] == 0xff;
}

std::string endpoint::to_string() const {
  char buffer[INET6_ADDRSTRLEN] = {};
  if (is_v4()) {
    inet_ntop(AF_INET, bytes.data() + v4_prefix.size(), buffer, sizeof buffer);
    return std::string(buffer) + ':' + std::to_string(port);
  }
  inet_ntop(AF_INET6, bytes.data(), buffer, sizeof buffer);
  std::string text = "[" + std::string(buffer);
  if (scope != 0) text += '%' + std::to_string(scope);
  return text + "]:" + std::to_string(port);
}

}  // namespace lifering
