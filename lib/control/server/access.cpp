#include "control/server/access.hpp"

#include <sodium.h>

#include <algorithm>
#include <functional>
#include <sstream>
#include <utility>

#include "base/system/secret_file.hpp"
#include "base/text.hpp"
#include "control/json.hpp"

namespace lifering::control {
namespace {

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
  if (!from.address && (host.find('.') == host.npos || host.find_first_of("/%") != host.npos))
    return true;
  return host.empty() || host.substr(0, host.find(':')) == "localhost" || host == "[::1]" ||
         endpoint::parse(host);
}

bool matches_token(std::string_view given, std::string_view token) {
  return !token.empty() && given.size() == token.size() &&
         sodium_memcmp(given.data(), token.data(), token.size()) == 0;
}

}  // namespace

bool is_read(const request& asked) {
  return asked.method == "GET" || asked.method == "HEAD";
}

bool is_probe(const request& asked) {
  return is_read(asked) && (asked.path == "/ready" || asked.path == "/metrics");
}

access_control::access_control(const options& settings, base::logger log)
    : settings_(settings), allowed_(settings.allow), log_(std::move(log)) {}

access_control::decision access_control::decide(const request& asked, const caller& from,
                                                base::time_point now) {
  // The address from which a kubelet or a load balancer probes is rarely known in advance.
  if (is_read(asked) && asked.path == "/ready") return {};
  if (from.address && !allowed_.allows(*from.address)) {
    return {error_reply(
        403, from.address->to_string() + " lies outside of the networks that this member allows")};
  }
  if (is_probe(asked)) return {};
  if (is_cross_site(asked, from))
    return {error_reply(403, "requests on behalf of other web pages are refused")};

  // Sidecars and port forwarders connect from loopback for remote clients. So once there is a
  // token, only the Unix socket, which has file permissions, does without it.
  const bool has_token = !settings_.control_token.empty() || !settings_.control_read_token.empty();
  const bool is_local =
      from.forwarded.empty() && (!from.address || (from.address->is_loopback() && !has_token));
  if (is_local && is_safe_from_rebinding(from)) return {};
  if (has_token) return check_token(asked, from, now);
  if (is_local) {
    return {error_reply(403, "the host name " + base::quoted(from.host) +
                                 " is refused; use localhost or an IP address")};
  }
  return {error_reply(
      403, "other hosts get only /ready and /metrics, unless the member has a control token")};
}

access_control::decision access_control::check_token(const request& asked, const caller& from,
                                                     base::time_point now) {
  if (from.token.empty()) {
    return {error_reply(
        401, "the control token is missing; send it as a bearer token, or as a password")};
  }
  const auto ip = from.address.value_or(endpoint{}).bytes;
  const auto hash = std::hash<std::string>()({ip.begin(), ip.end()});
  auto& distrusted_until = distrusted_until_[hash % distrusted_until_.size()];
  const auto not_before = now < distrusted_until ? now + token_delay : now;
  if (matches_token(from.token, settings_.control_token)) return {std::nullopt, not_before};
  if (matches_token(from.token, settings_.control_read_token)) {
    if (is_read(asked)) return {std::nullopt, not_before};
    return {error_reply(403, "this token may only read; changes need the control token"),
            not_before};
  }
  ++wrong_tokens_;
  log_(limited_line::wrong_token, log_level::warning, now,
       [&] { return "A wrong control token came from " + asked.caller + '.'; });
  distrusted_until = now + distrust_time;
  last_refusal_ =
      std::clamp(last_refusal_ + refusal_interval, now + token_delay, now + refusal_delay_max);
  return {error_reply(401, "the control token is wrong"), last_refusal_};
}

result<std::string> read_token_file(const std::string& path) {
  constexpr std::size_t bytes_max = 4096;
  base::secret_text content;
  if (auto found = base::read_secret_file(path, bytes_max, content))
    return {{found->code, found->text}};
  std::istringstream words{std::string(content.view())};
  if (std::string token, more; words >> token && !(words >> more)) return {{}, token};
  return {{errc::invalid_option,
           "the file " + base::quoted_path(path) + " must hold one word, which is the token"}};
}

}  // namespace lifering::control
