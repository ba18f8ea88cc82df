// Who may ask what on a control address.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <lifering/cluster/options.hpp>
#include <lifering/control.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "base/allow_list.hpp"
#include "base/limited_log.hpp"

namespace lifering::control {

/// What the connection and the headers say about a client. A header that is missing is empty.
struct caller {
  /// Empty on a Unix socket. Browsers can reach that too, through a tunnel or a proxy.
  std::optional<endpoint> address{};
  std::string_view forwarded{};   ///< Forwarded, X-Forwarded-For or X-Real-IP, which proxies add.
  std::string_view host{};        ///< Host
  std::string_view origin{};      ///< Origin
  std::string_view fetch_site{};  ///< Sec-Fetch-Site
  std::string token{};            ///< A bearer token, or the password of basic authentication.
};

/// Whether the method is GET or HEAD.
bool is_read(const request& asked);

/// Whether the request is GET /ready or GET /metrics. Those need no token and never block.
bool is_probe(const request& asked);

/// Decides which requests are allowed, and slows down the guessing of tokens.
///
/// Delaying only the refusals would not slow a guesser down: it would take silence for a no, and
/// hang up. So for a while after a wrong token, every request with a token from that IP address is
/// delayed, whether its token is right or wrong. Nobody is locked out, and other addresses do not
/// wait. Refusals are also sent one at a time, so that more connections get no more of them.
///
/// The time is passed in. Not thread-safe.
class access_control {
 public:
  static constexpr base::duration distrust_time = std::chrono::seconds(5);
  static constexpr base::duration token_delay = std::chrono::milliseconds(500);
  static constexpr base::duration refusal_interval = std::chrono::milliseconds(100);
  static constexpr base::duration refusal_delay_max = std::chrono::seconds(10);

  /// `settings` must be valid, and must outlive this object.
  access_control(const options& settings, base::logger log);

  struct decision {
    std::optional<response> refusal{};  ///< Empty if the request is allowed.
    base::time_point not_before{};      ///< Until then the client must not learn of the decision.
  };
  decision decide(const request& asked, const caller& from, base::time_point now);

  std::uint64_t wrong_tokens() const noexcept { return wrong_tokens_; }

 private:
  enum class limited_line { wrong_token, count_ };

  decision check_token(const request& asked, const caller& from, base::time_point now);

  const options& settings_;
  const base::allow_list allowed_;
  base::limited_log<limited_line> log_;
  std::uint64_t wrong_tokens_ = 0;
  base::time_point last_refusal_{};

  /// Indexed by a hash of the IP address, so that no number of addresses makes it grow. A collision
  /// only delays an innocent client by `token_delay`.
  std::array<base::time_point, 256> distrusted_until_{};
};

}  // namespace lifering::control
