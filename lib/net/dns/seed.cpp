#include "net/dns/seed.hpp"

#include <algorithm>

#include "base/text.hpp"
#include "net/address.hpp"

namespace lifering::net {
namespace {

bool is_host_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
         c == '.' || c == '_';
}

/// Whether the text is a valid host name. A text of only digits and dots is refused as a mistyped
/// IP address, because some resolvers would read `1.2.3` as 1.2.0.3.
bool is_host_name(std::string_view text) {
  constexpr std::size_t name_max = 253;  // The limit of RFC 1035.
  if (text.empty() || text.size() > name_max || text.front() == '-' || text.front() == '.') {
    return false;
  }
  return text.find("..") == std::string_view::npos &&
         std::all_of(text.begin(), text.end(), is_host_character) &&
         std::any_of(text.begin(), text.end(),
                     [](char c) { return c != '.' && (c < '0' || c > '9'); });
}

/// Whether the text has the form `_service._protocol.name` (RFC 2782), without a port.
bool looks_like_service(std::string_view text) {
  const auto dot = text.find('.');
  return text.starts_with('_') && dot != std::string_view::npos &&
         text.substr(dot + 1).starts_with('_') && text.find(':') == std::string_view::npos;
}

}  // namespace

std::optional<seed> seed::parse(std::string_view text) {
  seed result;
  const bool has_prefix = text.starts_with(service_prefix);
  if (has_prefix || looks_like_service(text)) {
    if (has_prefix) text.remove_prefix(service_prefix.size());
    if (!is_host_name(text)) return std::nullopt;
    result.host = text;
    result.is_service = true;
    return result;
  }
  if (const auto address = endpoint::parse(text, default_port)) {
    if (address->port == 0 || !is_unicast(*address)) return std::nullopt;
    result.address = address;
    result.port = address->port;
    return result;
  }
  if (const auto colon = text.rfind(':'); colon != std::string_view::npos) {
    if (!base::parse_number(text.substr(colon + 1), result.port) || result.port == 0)
      return std::nullopt;
    text = text.substr(0, colon);
  }
  if (!is_host_name(text)) return std::nullopt;
  result.host = text;
  return result;
}

}  // namespace lifering::net
