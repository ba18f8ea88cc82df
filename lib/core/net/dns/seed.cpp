#include "net/dns/seed.hpp"

#include <algorithm>

#include "base/percent_encoding.hpp"
#include "base/text.hpp"
#include "net/address.hpp"

namespace lifering::net {
namespace {

/// Whether the text is a valid host name. A text of only digits and dots is rejected as a mistyped
/// IP address, because some resolvers would read `1.2.3` as 1.2.0.3.
bool is_host_name(std::string_view text) {
  constexpr std::size_t max_name = 253;  // The limit of RFC 1035.
  const auto is_allowed = [](char c) { return base::is_unreserved(c) && c != '~'; };
  return text.size() <= max_name && std::ranges::all_of(text, is_allowed) &&
         text.find_first_not_of("0123456789.") != text.npos && text.find("..") == text.npos &&
         !text.starts_with('-') && !text.starts_with('.');
}

/// Whether the text has the form `_service._protocol.name` (RFC 2782), without a port.
bool looks_like_service(std::string_view text) {
  const auto dot = text.find('.');
  return text.starts_with('_') && dot != std::string_view::npos &&
         text.substr(dot + 1).starts_with('_') && text.find(':') == std::string_view::npos;
}

}  // namespace

std::optional<seed> seed::parse(std::string_view text) {
  const bool has_prefix = text.starts_with(service_prefix);
  if (has_prefix) text.remove_prefix(service_prefix.size());
  const bool is_service = has_prefix || looks_like_service(text);
  std::uint16_t port = default_port;
  if (!is_service) {
    if (const auto address = endpoint::parse(text, default_port)) {
      if (address->port == 0 || !is_unicast(*address)) return std::nullopt;
      return seed{.host = {}, .port = address->port, .address = address};
    }
    if (const auto colon = text.rfind(':'); colon != text.npos) {
      if (!base::parse_number(text.substr(colon + 1), port) || port == 0) return std::nullopt;
      text = text.substr(0, colon);
    }
  }
  if (!is_host_name(text)) return std::nullopt;
  return seed{std::string(text), port, is_service};
}

}  // namespace lifering::net
