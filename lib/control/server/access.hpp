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
  bool unix_socket = false;       ///< Browsers reach that too, through a tunnel or a proxy.
  bool forwarded = false;         ///< A proxy has added Forwarded, X-Forwarded-For or X-Real-IP.
  std::string_view host{};        ///< Host
  std::string_view origin{};      ///< Origin
  std::string_view fetch_site{};  ///< Sec-Fetch-Site
  std::string token{};            ///< A bearer token, or the password of basic authentication.
};

/// GET /ready and GET /metrics, which answer anybody and never wait.
bool is_probe(const request& asked);

/// The refusal, unless the caller may ask that. `token` is `options::control_token`.
std::optional<response> check_access(const request& asked, const caller& from,
                                     std::string_view token);

}  // namespace lifering::control
