// cluster::run(): a member's whole life, from its start to its exit status.
#include <atomic>
#include <lifering/cluster.hpp>
#include <lifering/detail/throw_if.hpp>
#include <optional>

#include "base/option_checks.hpp"
#include "base/run_catching.hpp"
#include "cluster/api/health_check.hpp"
#include "cluster/api/request.hpp"
#include "cluster/signals.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

/// Takes SIGTERM and SIGINT while it exists.
class leave_signals final : component {
 public:
  explicit leave_signals(const cluster& member) : host_(member, *this) {
    if (!signal_watch::is_sigterm_blocked()) return;
    // Runbook: "SIGTERM is blocked"
    log_of(member)(
        log_level::warning,
        "SIGTERM is blocked in the thread that called run(), so it may not make this member "
        "leave. Unblock it, or turn off run_options::handle_signals and call leave() yourself.");
  }

  bool has_arrived() const { return watch_.has_signal(); }
  /// Returns false if the member ends first.
  bool wait() const { return watch_.wait(); }

 private:
  void on_serve() override {
    if (!has_served_.exchange(true)) signal_watch::retake_signals();
  }
  void on_end() override { watch_.cancel(); }

  const signal_watch watch_;
  std::atomic<bool> has_served_{false};
  host host_;
};

/// Throws unless this thread may make the one call of cluster::run(), with these settings.
void begin_run(cluster_driver& driver, const run_options& settings) {
  if (driver.is_forked_child()) throw_if(problem{errc::stopped, forked_message});
  if (driver.is_protocol_thread() || driver.is_listener_or_callback_thread()) {
    throw_if(problem{errc::would_deadlock,
                     "run() was called from a listener, a callback or a transport, whose thread it "
                     "would block forever; call it from main()"});
  }
  if (settings.is_healthy && driver.was_told_to_serve()) {
    throw_if(problem{errc::invalid_option,
                     "run() was called with is_healthy after start() or serve(), which let the "
                     "member take keys without that check; call only run(), and listen for a "
                     "readiness_event to learn when the member serves"});
  }
  if (driver.run_state().claim_run()) return;
  throw_if(problem{driver.run_state().has_ended() ? errc::stopped : errc::busy,
                   "run() has already been called; a cluster object can run only once"});
}

/// Runs a started member until it has ended, and its components have finished their requests.
result<> serve_until_end(cluster& member, const run_options& options,
                         const std::optional<leave_signals>& signals) {
  cluster_driver& driver = cluster_driver::of(member);
  std::optional<health_check> check;
  if (!options.stop_token.stop_requested() && (!signals || !signals->has_arrived())) {
    if (options.is_healthy) check.emplace(member, options);
    make_request(driver, &cluster_driver::serve_when_joined).begin(nullptr);
  }
  const auto leave = [&] { leave_request(driver, options.leave_timeout).begin(nullptr); };
  const std::stop_callback on_stop(options.stop_token, leave);
  // A member that has ended before we attached would never cancel the wait.
  if (signals && !driver.run_state().has_ended() && signals->wait()) leave();
  result<> outcome = driver.run_state().wait_for_end();
  driver.components().for_each([](component& each) { each.finish_requests(); });
  return outcome;
}

int exit_status(const result<>& outcome) {
  if (outcome) return 0;
  return outcome.error() == errc::timed_out || outcome.error() == errc::keys_lost ? 1 : 2;
}

}  // namespace
}  // namespace cluster_detail

std::optional<problem> run_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks checks;
  checks.range("run_options::health_timeout", health_timeout, 1ms, 24h);
  return checks.result();
}

int cluster::run(const run_options& settings) {
  throw_if(settings.validate());
  cluster_detail::begin_run(*driver_, settings);
  std::optional<cluster_detail::leave_signals> signals;
  if (settings.handle_signals) signals.emplace(*this);

  result<> outcome = base::run_catching([this] { driver_->open_port(); });
  if (outcome) {
    outcome = cluster_detail::serve_until_end(*this, settings, signals);
  } else {
    stop();
  }

  const int status = cluster_detail::exit_status(outcome);
  // Runbook: "This member has terminated with status"
  if (!outcome) {
    driver_->log()(log_level::error, "This member has terminated with status " +
                                         std::to_string(status) + ": " + outcome.message() + '.');
  }
  driver_->flush_events_and_log();
  return status;
}

}  // namespace lifering
