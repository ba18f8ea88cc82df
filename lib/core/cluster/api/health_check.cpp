#include "cluster/api/health_check.hpp"

#include <utility>

#include "base/option_checks.hpp"
#include "base/run_catching.hpp"

namespace lifering::cluster_detail {

health_check::health_check(const cluster& member, const run_options& options)
    : options_(options), log_(log_of(member)), host_(member, *this, "is_healthy") {
  host_.report_health(component_health::unknown);
  host_.start("lifering-health", [this] { return advance(); }, base::signal_mask::of_this_thread());
}

base::time_point health_check::advance() {
  const base::time_point began = base::steady_now();
  base::unique_lock lock(mutex_);
  deadline_ = began + options_.health_timeout;
  lock.unlock();
  const std::string fault = check();
  lock.lock();
  report(base::steady_now() >= std::exchange(deadline_, base::never) ? describe_timeout() : fault);
  return began + std::chrono::seconds(1);
}

std::string health_check::check() const {
  bool has_passed = false;
  const result<> returned = base::run_catching([&] { has_passed = options_.is_healthy(); });
  if (!returned) return "threw an exception: " + returned.message();
  return has_passed ? "" : "returned false";
}

std::string health_check::describe_timeout() const {
  return "did not return within " + base::to_text(options_.health_timeout);
}

void health_check::on_tick() {
  const base::unique_lock lock(mutex_);
  if (base::steady_now() >= deadline_) report(describe_timeout());
}

void health_check::report(const std::string& fault) {
  host_.report_health(fault.empty() ? component_health::good : component_health::bad);
  if (fault.empty()) last_fault_.clear();
  if (fault == last_fault_) return;
  bool is_logged = false;
  // Runbook: "The health check failed"
  log_(log_topic::failure, log_level::warning, base::steady_now(), [&] {
    is_logged = true;
    return "The health check failed: is_healthy " + fault + '.';
  });
  if (is_logged) last_fault_ = fault;  // Otherwise a later check logs the new reason.
}

}  // namespace lifering::cluster_detail
