// Who may ask what on a control address.
#pragma once

#include <lifering/control.hpp>
#include <optional>
#include <string>
#include <string_view>

namespace lifering::control {

/// What the connection and the headers say about a client. A header that is missing is empty.
struct caller {
  bool loopback = false;
  bool unix_socket = false;  ///< Browsers can reach a Unix socket too, through a tunnel or a proxy.
  bool forwarded = false;    ///< A proxy has added Forwarded, X-Forwarded-For or X-Real-IP.
  std::string_view host{};   ///< Host
  std::string_view origin{};      ///< Origin
  std::string_view fetch_site{};  ///< Sec-Fetch-Site
  std::string token{};            ///< A bearer token, or the password of basic authentication.
};

/// Whether the request is GET /ready or GET /metrics. Those need no permission and never block.
bool is_probe(const request& asked);

/// Returns the error response if the caller may not make this request, and nothing if it may.
/// `token` is `options::control_token`.
std::optional<response> check_access(const request& asked, const caller& from,
                                     std::string_view token);

}  // namespace lifering::control
