// What the application has reported about the calls that it routes; see monitor::report_call().
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/monitor.hpp>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.hpp"
#include "base/threads/mutex.hpp"
#include "base/time.hpp"
#include "cluster/lifecycle/present_members.hpp"

namespace lifering::cluster_detail {

/// Thread-safe.
class routed_calls {
 public:
  /// Only a call can show that a peer is reachable again, and there may never be another one. A
  /// fault therefore expires this long after its last failure.
  static constexpr std::chrono::minutes fault_lifetime{1};
  static constexpr std::size_t max_error_size = 256;

  void count(call_outcome outcome) {
    counts_.at(static_cast<std::size_t>(outcome)).fetch_add(1, std::memory_order_relaxed);
  }
  void on_unreachable(const swim::record& peer, std::string_view error, base::time_point now);
  void on_response(std::string_view peer);

  /// Drops the faults that are outdated, and logs those that have begun or ended since the last
  /// call. Nothing else logs, so the rate of the application's calls can't flood the log.
  void advance(const record_list& members, base::time_point now, const base::logger& log);

  /// Describes the unreachable peers for `lifering status`. Empty if there are none.
  std::string describe_faults() const;
  void add_metrics(std::vector<metric>& all) const;

 private:
  struct fault {
    std::uint64_t epoch;
    std::string error;
    base::time_point expiry;
  };

  std::array<std::atomic<std::uint64_t>, static_cast<std::size_t>(call_outcome::failed) + 1>
      counts_{};
  mutable base::mutex mutex_;
  std::map<std::string, fault, std::less<>> faults_ LIFERING_GUARDED_BY(mutex_);
  std::set<std::string> logged_peers_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::cluster_detail
