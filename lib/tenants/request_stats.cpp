#include "tenants/request_stats.hpp"

#include <algorithm>
#include <lifering/tenants.hpp>

#include "base/option_checks.hpp"

namespace lifering::tenants_detail {
namespace {

request_stats::outcome outcome_of(std::error_code code) {
  using enum request_stats::outcome;
  if (!code) return ok;
  if (tenants::is_rejection(code)) return rejected;
  if (code == errc::busy) return busy;
  if (code == errc::timed_out) return timed_out;
  return code == errc::canceled || code == errc::stopped ? canceled : error;
}

std::int64_t second_of(base::time_point time) {
  return time.time_since_epoch() / std::chrono::seconds(1);
}

}  // namespace

void request_stats::record(operation type, std::string_view key, const result<>& ended,
                           base::duration latency, base::time_point now) {
  operation_stats& stats = operations_.at(static_cast<std::size_t>(type) - 1);
  ++stats.outcomes[static_cast<std::size_t>(outcome_of(ended.error()))];
  const std::int64_t microseconds = latency / std::chrono::microseconds(1);
  const auto bucket = std::ranges::lower_bound(bucket_bounds, microseconds);
  ++stats.buckets[static_cast<std::size_t>(bucket - bucket_bounds.begin())];
  stats.latency_sum += static_cast<std::uint64_t>(microseconds);

  second& current = seconds_[static_cast<std::size_t>(second_of(now)) % seconds_.size()];
  if (current.number != second_of(now)) current = {second_of(now)};
  ++current.requests;
  if (ended.error() != errc::busy && ended.error() != errc::timed_out &&
      ended.error() != errc::unreachable)
    return;
  ++current.failures;
  last_error_ = ended.message();
  auto& by_tenant = current.failures_by_tenant;
  if (const std::string tenant(key);
      by_tenant.size() < max_tenants_per_second || by_tenant.contains(tenant))
    ++by_tenant[tenant];
}

request_stats::summary request_stats::recent(base::time_point now) const {
  summary sum{.last_error = last_error_};
  std::map<std::string_view, std::uint64_t> by_tenant;
  for (const second& each : seconds_) {
    if (each.number + window.count() <= second_of(now)) continue;
    sum.requests += each.requests;
    sum.failures += each.failures;
    for (const auto& [key, failures] : each.failures_by_tenant)
      by_tenant[key] += failures;
  }
  for (const auto& [key, failures] : by_tenant) {
    if (failures <= sum.worst_tenant_failures) continue;
    sum.worst_tenant = key;
    sum.worst_tenant_failures = failures;
  }
  return sum;
}

std::uint64_t request_stats::count(outcome counted) const {
  std::uint64_t sum = 0;
  for (const operation_stats& each : operations_)
    sum += each.outcomes[static_cast<std::size_t>(counted)];
  return sum;
}

void request_stats::add_metrics(const std::string& group, std::vector<metric>& all) const {
  constexpr std::array operation_names{"read", "change", "erase"};
  constexpr std::array outcome_names{"ok", "rejected", "busy", "timed_out", "canceled", "error"};
  for (std::size_t type = 0; type < operations_.size(); ++type) {
    const operation_stats& stats = operations_[type];
    const decltype(metric::labels) labels{{"group", group}, {"operation", operation_names[type]}};
    for (std::size_t i = 0; i < stats.outcomes.size(); ++i) {
      all.push_back({"tenants_requests",
                     "Total number of tenant requests made through this member. The result is ok, "
                     "rejected (by the tenant), busy, timed_out, canceled or error.",
                     labels, true, static_cast<double>(stats.outcomes[i])});
      all.back().labels.emplace_back("result", outcome_names[i]);
    }

    const auto add_series = [&](const std::string& suffix, double value) {
      all.push_back({.name = "tenants_request_duration_seconds" + suffix,
                     .help = "Latency of the tenant requests made through this member.",
                     .labels = labels,
                     .value = value,
                     .histogram = true});
    };
    std::uint64_t requests = 0;
    for (std::size_t i = 0; i < stats.buckets.size(); ++i) {
      add_series("_bucket", static_cast<double>(requests += stats.buckets[i]));
      all.back().labels.emplace_back(
          "le", i < bucket_bounds.size()
                    ? base::to_text(static_cast<double>(bucket_bounds[i]) / 1e6)
                    : "+Inf");
    }
    add_series("_count", static_cast<double>(requests));
    add_series("_sum", static_cast<double>(stats.latency_sum) / 1e6);
  }
}

}  // namespace lifering::tenants_detail
