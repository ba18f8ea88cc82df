#include "cluster/api/health_check.hpp"

#include <utility>

#include "base/option_checks.hpp"
#include "base/run_catching.hpp"
#include "base/threads/thread.hpp"
#include "cluster/driver.hpp"

namespace lifering::cluster_detail {

health_check::health_check(const cluster& member, const run_options& options)
    : member_(member), options_(options), log_(cluster_driver::of(member).log()) {
  const base::unique_lock lock(mutex_);  // The thread must not report before we have attached.
  thread_ = base::start_thread("lifering-health", base::signal_mask::of_this_thread(),
                               [this] { check_until_stopped(); });
  member_.attach(*this, "is_healthy");
  member_.report_health(*this, component_health::unknown);
}

health_check::~health_check() {
  base::unique_lock lock(mutex_);
  is_stopped_ = true;
  stopped_.notify_one();
  lock.unlock();
  thread_.join();
  member_.detach(*this);
}

void health_check::check_until_stopped() {
  constexpr std::chrono::seconds interval{1};
  base::unique_lock lock(mutex_);
  while (!is_stopped_) {
    const auto next_check = std::chrono::steady_clock::now() + interval;
    deadline_ = steady_now() + options_.health_timeout;
    lock.unlock();
    const std::string fault = check();
    lock.lock();
    report(steady_now() >= std::exchange(deadline_, base::never) ? describe_timeout() : fault);
    stopped_.wait_until(lock, next_check,
                        [this]() LIFERING_REQUIRES(mutex_) { return is_stopped_; });
  }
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
  if (steady_now() >= deadline_) report(describe_timeout());
}

void health_check::report(const std::string& fault) {
  member_.report_health(*this, fault.empty() ? component_health::good : component_health::bad);
  if (fault.empty()) last_fault_.clear();
  if (fault == last_fault_) return;
  bool is_logged = false;
  // Runbook: "The health check failed"
  log_(log_topic::failure, log_level::warning, steady_now(), [&] {
    is_logged = true;
    return "The health check failed: is_healthy " + fault + '.';
  });
  if (is_logged) last_fault_ = fault;  // Otherwise a later check logs the new reason.
}

}  // namespace lifering::cluster_detail
