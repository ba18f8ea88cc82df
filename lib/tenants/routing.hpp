// Decides whether a member serves a request, redirects it, or tells its caller to retry. It uses no
// thread and no clock.
#pragma once

#include <optional>
#include <string>

#include "base/text.hpp"
#include "tenants/caller.hpp"

namespace lifering::tenants_detail {

inline constexpr const char* stopped_text = "this member has stopped serving tenants";
inline constexpr const char* unverified_text = "the state store has not been verified yet";

/// Where ownership has found a tenant.
struct location {
  bool is_here = false;
  std::string holder{};   ///< The name of the other member that holds the tenant, if any.
  std::string address{};  ///< That member's tenants port, if it has advertised one.
  result<> error{};       ///< Why the tenant has no holder.
};

/// This member's ability to serve any tenant.
struct serving_state {
  bool is_stopped = false;
  bool may_serve = true;      ///< See store_health::may_serve().
  std::string store_error{};  ///< See store_health::error_message().
};

/// For how long a request waits for its tenant to get a holder. It gets a reply before its caller's
/// next attempt. A member that can hold no tenants waits only briefly, so the caller learns why.
inline milliseconds location_timeout(bool may_serve) {
  return may_serve ? holder_check_interval - milliseconds(100) : milliseconds(50);
}

/// The reply to a request for that tenant, or nothing if the request goes to our scheduler.
inline std::optional<reply> route(const location& found, const serving_state& self) {
  if (self.is_stopped) return reply{reply_type::stopped, stopped_text};
  if (found.is_here && self.may_serve) return std::nullopt;
  if (found.error.error() == errc::stopped)
    return reply{reply_type::stopped, found.error.message()};
  if (!found.address.empty()) return reply{reply_type::redirect, found.address};
  if (!found.holder.empty()) {
    return reply{reply_type::retry,
                 "member " + base::quoted(found.holder) +
                     " holds the tenant but has not advertised a port for tenant requests"};
  }
  if (!self.store_error.empty()) return reply{reply_type::retry, self.store_error};
  return reply{reply_type::retry, found.is_here ? unverified_text : found.error.message()};
}

}  // namespace lifering::tenants_detail
