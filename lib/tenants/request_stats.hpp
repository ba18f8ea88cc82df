// Counts the requests that were made through this member, for its metrics and its health. It uses
// no thread and no clock.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <lifering/cluster/metrics.hpp>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// The results and latencies of all requests, and the failures of the last seconds.
class request_stats {
 public:
  /// The values of the metric's label `result`.
  enum class outcome { ok, rejected, busy, timed_out, canceled, error, count_ };

  static constexpr std::chrono::seconds window{10};

  /// The requests that have ended within `window`. A request has *failed* if the cluster couldn't
  /// serve it: with errc::busy, errc::timed_out or errc::unreachable.
  struct summary {
    std::uint64_t requests = 0;
    std::uint64_t failures = 0;
    std::string worst_tenant{};  ///< The key of the tenant with the most failures.
    std::uint64_t worst_tenant_failures = 0;
    std::string last_error{};
  };

  void record(operation type, std::string_view key, const result<>& ended, base::duration latency,
              base::time_point now);

  summary recent(base::time_point now) const;
  /// The number of all requests with that outcome.
  std::uint64_t count(outcome counted) const;
  /// `group` is the value of the label of that name.
  void add_metrics(const std::string& group, std::vector<metric>& all) const;

 private:
  /// The upper bounds of the latency histogram's buckets, in microseconds.
  static constexpr std::array<std::int64_t, 13> bucket_bounds{
      1000,    2500,    5000,      10'000,    25'000,    50'000,    100'000,
      250'000, 500'000, 1'000'000, 2'500'000, 5'000'000, 15'000'000};
  /// A tenant that causes most failures is almost surely among the first few of each second.
  static constexpr std::size_t max_tenants_per_second = 16;

  struct operation_stats {
    std::array<std::uint64_t, static_cast<std::size_t>(outcome::count_)> outcomes{};
    std::array<std::uint64_t, bucket_bounds.size() + 1> buckets{};  ///< Not cumulative.
    std::uint64_t latency_sum = 0;                                  ///< In microseconds.
  };
  struct second {
    std::int64_t number = 0;  ///< The whole seconds of its time points.
    std::uint64_t requests = 0;
    std::uint64_t failures = 0;
    std::map<std::string, std::uint64_t> failures_by_tenant{};
  };

  std::array<operation_stats, 3> operations_{};  ///< For read, change and erase.
  std::array<second, window.count()> seconds_{};
  std::string last_error_;
};

}  // namespace lifering::tenants_detail
