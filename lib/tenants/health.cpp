#include "tenants/health.hpp"

#include "base/text.hpp"
#include "tenants/scheduler.hpp"

namespace lifering::tenants_detail {
namespace {

/// A member is overloaded if more than this share of its recent requests have failed.
constexpr std::uint64_t max_failed_percent = 5;
/// Fewer failures than this prove nothing, even if there were hardly any requests.
constexpr std::uint64_t min_overload_failures = 3;
/// A tenant with this many recent failures is reported by name.
constexpr std::uint64_t min_tenant_failures = 10;

std::size_t index_of(error_kind kind) {
  return static_cast<std::size_t>(kind);
}

/// The failures of the worst tenant don't count against the member.
bool is_overloaded(const request_stats::summary& recent) {
  const std::uint64_t failures = recent.failures - recent.worst_tenant_failures;
  const std::uint64_t requests = recent.requests - recent.worst_tenant_failures;
  return failures >= min_overload_failures && 100 * failures > max_failed_percent * requests;
}

std::string describe(const request_stats::summary& recent) {
  return std::to_string(recent.failures) + " of " + std::to_string(recent.requests) +
         " requests failed in the last " + std::to_string(request_stats::window.count()) + " s";
}

}  // namespace

void health::add_error(error_kind kind, const std::string& text, base::time_point now) {
  // Runbook: "the state store lost acknowledged writes", "failed to decode the stored state",
  // "cannot reach the tenants port of member", "rejected by the allow list", "threw an exception",
  // "invalid error code"
  event_log_(kind, kind == error_kind::data_loss ? log_level::error : log_level::warning, now,
             [&] { return text; });
  show(kind, text, now);
}

void health::show(error_kind kind, const std::string& text, base::time_point now) {
  errors_[index_of(kind)] = {text, now + shown_for};
}

void health::add_notice(const holder::notice& found, const std::string& key, base::time_point now) {
  using enum holder::notice::kind;
  if (found.type == saved) {
    ++counters_.saves;
    failing_key_.clear();
    errors_[index_of(error_kind::store)].until = {};
  } else if (found.type == conflict) {
    ++counters_.conflicts;
    // The next load resolves a conflict, so the status doesn't show it.
    // Runbook: "write conflict"
    event_log_(error_kind::other, log_level::warning, now, [&] { return found.text; });
  } else if (found.type == undecodable || found.type == tenant_error) {
    counters_.undecodable += found.type == undecodable;
    add_error(error_kind::tenant, found.text, now);
  } else if (found.type == store_error) {
    ++counters_.store_errors;
    // Runbook: "state store request failed"
    event_log_(error_kind::store, log_level::warning, now, [&] { return found.text; });
    // The store may reject just this tenant. It counts as failing once a second one is affected.
    const std::string last_key = std::exchange(failing_key_, key);
    const bool is_alone = last_key.empty() || last_key == key;
    show(is_alone ? error_kind::tenant : error_kind::store, found.text, now);
  } else if (found.type == rollback) {
    ++counters_.rollbacks;
    add_error(error_kind::data_loss,
              "the state store lost acknowledged writes, including writes for tenant " +
                  base::quoted(key) + "; reloading all tenants from the store",
              now);
  }
}

health::report health::evaluate(const conditions& current, base::time_point now) {
  std::array<std::string, static_cast<std::size_t>(error_kind::count_)> lasting;
  if (!current.store_error.empty()) {
    lasting[index_of(error_kind::store)] = current.store_error;
  } else if (!current.cleanup_error.empty()) {
    lasting[index_of(error_kind::store)] =
        "state store request failed while deleting expired responses: " + current.cleanup_error;
  }
  const request_stats::summary recent = requests_.recent(now);
  if (is_overloaded(recent))
    lasting[index_of(error_kind::overload)] = describe(recent) + "; " + recent.last_error;
  if (current.hung_tenant) {
    lasting[index_of(error_kind::tenant)] =
        "a method of tenant " + base::quoted(*current.hung_tenant) + " has not returned for " +
        std::to_string(scheduler::hung_after.count()) + " s";
  } else if (recent.worst_tenant_failures >= min_tenant_failures &&
             2 * recent.worst_tenant_failures > recent.failures) {
    lasting[index_of(error_kind::tenant)] = describe(recent) + ", mostly for tenant " +
                                            base::quoted(recent.worst_tenant) + "; " +
                                            recent.last_error;
  }

  report first;
  for (std::size_t i = 0; i < lasting.size(); ++i) {
    const auto kind = static_cast<error_kind>(i);
    const bool is_fatal = kind == error_kind::store && !current.may_serve;
    if (!lasting[i].empty()) {
      // Runbook: "this member is not accepting tenants", "has not returned for",
      // "requests failed in the last"
      condition_log_(kind, is_fatal ? log_level::error : log_level::warning, now,
                     [&] { return lasting[i]; });
    } else if (now < errors_[i].until) {
      lasting[i] = errors_[i].text;
    }
    if (first.text.empty() && !lasting[i].empty()) first = {kind, lasting[i]};
  }
  return first;
}

}  // namespace lifering::tenants_detail
