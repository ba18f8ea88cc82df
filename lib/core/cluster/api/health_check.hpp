// Runs run_options::is_healthy, and reports its results as the health of a component.
#pragma once

#include <string>

#include "base/limited_log.hpp"
#include "base/threads/mutex.hpp"
#include "base/time.hpp"
#include "internal/host.hpp"

namespace lifering::cluster_detail {

/// The check has a dedicated thread, so that it can't delay a leave if it blocks.
class health_check final : component {
 public:
  /// Begins the checks. Both arguments must outlive this object. The destructor waits for a running
  /// check, because that may use the application's local variables.
  health_check(const cluster& member, const run_options& options);

 private:
  enum class log_topic { failure, count_ };

  /// Runs one check, and returns the time of the next.
  base::time_point advance();
  /// Calls the application, and returns why the check has failed, or an empty string.
  std::string check() const;
  std::string describe_timeout() const;
  void on_tick() override;
  void report(const std::string& fault) LIFERING_REQUIRES(mutex_);

  const run_options& options_;

  base::mutex mutex_;
  /// When the running check times out.
  base::time_point deadline_ LIFERING_GUARDED_BY(mutex_) = base::never;
  std::string last_fault_ LIFERING_GUARDED_BY(mutex_);
  base::limited_log<log_topic> log_ LIFERING_GUARDED_BY(mutex_);
  host host_;
};

}  // namespace lifering::cluster_detail
