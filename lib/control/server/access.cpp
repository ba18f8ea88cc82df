#include "control/server/access.hpp"

#include <sodium.h>

#include "base/text.hpp"
#include "control/json.hpp"

namespace lifering::control {
namespace {

bool is_read(const request& asked) {
  return asked.method == "GET" || asked.method == "HEAD";
}

/// Whether a page of another web site made the browser send this request (cross-site request
/// forgery). Any page can make a browser connect to loopback, and the browser adds a password that
/// it remembers. Browsers send Origin with every POST, and our own page never posts, so a POST with
/// Origin comes from another site. A link from another site to our page is allowed.
bool is_cross_site(const request& asked, const caller& from) {
  if (!is_read(asked) && !from.origin.empty()) return true;
  return asked.path != "/" && (from.fetch_site == "cross-site" || from.fetch_site == "same-site");
}

/// In a DNS rebinding attack, a web site makes its own domain name resolve to 127.0.0.1, so that
/// the browser lets its scripts read our answers. The Host header then carries that domain name, so
/// only "localhost" and IP addresses are safe.
bool is_safe_from_rebinding(const caller& from) {
  const auto host = from.host;
  // Clients of a Unix socket put an arbitrary word or the path of the socket into Host. Neither can
  // be the domain name of a web site.
  if (from.unix_socket && (host.find('.') == host.npos || host.find_first_of("/%") != host.npos))
    return true;
  return host.empty() || host.substr(0, host.find(':')) == "localhost" || host == "[::1]" ||
         endpoint::parse(host);
}

bool matches_token(std::string_view given, std::string_view token) {
  return !token.empty() && given.size() == token.size() &&
         sodium_memcmp(given.data(), token.data(), token.size()) == 0;
}

}  // namespace

bool is_probe(const request& asked) {
  return is_read(asked) && (asked.path == "/ready" || asked.path == "/metrics");
}

std::optional<response> check_access(const request& asked, const caller& from,
                                     std::string_view token) {
  if (is_probe(asked)) return std::nullopt;
  if (is_cross_site(asked, from))
    return error_reply(403, "requests on behalf of other web pages are refused");
  const bool is_local = (from.loopback || from.unix_socket) && !from.forwarded;
  if (matches_token(from.token, token) || (is_local && is_safe_from_rebinding(from)))
    return std::nullopt;
  if (!token.empty()) {
    return error_reply(401, std::string("the control token is ") +
                                (from.token.empty() ? "missing" : "wrong") +
                                "; send it as a bearer token, or as a password");
  }
  if (is_local) {
    return error_reply(403, "the host name " + base::quoted(from.host) +
                                " is refused; use localhost or an IP address");
  }
  return error_reply(403,
                     "other hosts get only /ready and /metrics, unless the member has a "
                     "control token");
}

}  // namespace lifering::control
