// Decides what the log and `lifering status` report about this member's tenants. It uses no thread
// and no clock.
#pragma once

#include <array>
#include <cstdint>
#include <lifering/tenants.hpp>
#include <optional>
#include <string>

#include "base/limited_log.hpp"
#include "tenants/holder.hpp"
#include "tenants/request_stats.hpp"

namespace lifering::tenants_detail {

/// There is one kind of error for each action that an operator can take. The status shows the first
/// kind that applies.
enum class error_kind {
  // These make the member unhealthy.
  data_loss,  ///< Recover the writes that the state store has lost.
  store,      ///< Repair the state store, or this member's configuration of it.
  network,    ///< Open a peer's tenants port.
  overload,   ///< Add capacity, or reduce the load.
  /// Fix or throttle one tenant. This is only a warning, so that it can't block the fix's rollout.
  tenant,
  other,  ///< Usually no action is required.
  count_
};

/// The errors and the counters of one `tenants` object.
class health {
 public:
  /// For how long the status shows an error that has occurred once.
  static constexpr std::chrono::seconds shown_for{10};

  /// The lasting errors, which the driver polls.
  struct conditions {
    bool may_serve = true;        ///< See store_health::may_serve().
    std::string store_error{};    ///< See store_health::error_message().
    std::string cleanup_error{};  ///< Of state_store::remove_expired().
    std::optional<std::string> hung_tenant{};
  };
  struct report {
    error_kind kind = error_kind::other;
    std::string text{};  ///< Empty if there is no error.

    bool is_unhealthy() const { return kind < error_kind::tenant; }
  };

  explicit health(const base::logger& log) : event_log_(log), condition_log_(log) {}

  /// Logs an error, and shows it for a while.
  void add_error(error_kind kind, const std::string& text, base::time_point now);
  /// Takes an event of the tenant `key`. Pass a rollback only if it was not known yet.
  void add_notice(const holder::notice& found, const std::string& key, base::time_point now);
  /// Logs the lasting errors, and returns the most important of all errors.
  report evaluate(const conditions& current, base::time_point now);

  request_stats& requests() { return requests_; }
  /// Only the counters of the state store and of the connections are kept here.
  tenants_status& counters() { return counters_; }

 private:
  struct recent_error {
    std::string text{};
    base::time_point until{};
  };

  void show(error_kind kind, const std::string& text, base::time_point now);

  request_stats requests_;
  tenants_status counters_;
  std::array<recent_error, static_cast<std::size_t>(error_kind::count_)> errors_;
  /// The tenant of the last store error, unless a save has succeeded since.
  std::string failing_key_;
  /// A lasting error is logged again and again, so it has a separate rate limit.
  base::limited_log<error_kind> event_log_;
  base::limited_log<error_kind> condition_log_;
};

}  // namespace lifering::tenants_detail
