// The I/O driver of tenants. It runs the state machines `caller` and `scheduler` on threads, and
// connects them to ownership, the state store and the other members.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <condition_variable>
#include <functional>
#include <lifering/detail/extension.hpp>
#include <lifering/detail/ownership_extension.hpp>
#include <lifering/tenants.hpp>
#include <map>
#include <memory>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "base/system/clock_and_seed.hpp"
#include "base/system/fork.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"
#include "tenants/caller.hpp"
#include "tenants/connections.hpp"
#include "tenants/health.hpp"
#include "tenants/scheduler.hpp"
#include "tenants/store_watch.hpp"

namespace lifering::tenants_detail {

/// Runs the state machines of one `tenants` object on threads.
class tenants_driver final : public std::enable_shared_from_this<tenants_driver>,
                             private component,
                             private connections::listener {
 public:
  using result_handler = std::function<void(result<std::string>)>;

  tenants_driver(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
                 tenants_options options);
  void start(std::shared_ptr<lease_store> leases);
  /// Afterwards nothing calls the application or the cluster, and no thread of ours runs. The
  /// exception is a worker whose tenant hangs. It keeps this object alive.
  void stop();

  /// Begins a request, and returns the function that cancels it. `done` must not block.
  std::function<void()> begin(request req, milliseconds timeout, result_handler done);
  /// Executes a read on this thread, if the tenant is in memory and has no other requests.
  std::optional<result<std::string>> read_inline(std::string_view key, std::string_view body);
  tenants_status status();

  /// Whether the calling thread is running a tenant's function, for any `tenants` object.
  static bool is_in_tenant_function();
  const tenants_options& options() const { return options_; }
  const auto& callbacks() const { return callbacks_; }
  bool is_in_forked_child() const { return fork_detector_.is_forked_child(); }

 private:
  /// Calls `input` with the current time under the lock, and performs the resulting effects.
  void drive(auto input);
  void perform(caller::effects& effects);
  void perform(scheduler::effects& effects);

  /// When the timer thread must next run the state machines.
  time_point next_deadline() const LIFERING_REQUIRES(mutex_);

  // The steps of stop(), in order.
  /// Also fails this member's own pending requests with errc::stopped.
  void stop_accepting_requests();
  void stop_ownership();
  /// Waits for the store calls, and for the tenants' functions that don't hang.
  void finish_running_requests();
  void close_port();

  // The loops of our threads.
  void run_timers();
  void run_tasks();
  void run_store_calls();

  /// Reports to the scheduler how many workers are blocked, if such a report is due.
  void check_workers();

  /// Passes the request to the scheduler if we hold its tenant, and otherwise redirects it.
  void serve(origin_id from, request req);
  void admit_or_redirect(origin_id from, request req, result<entry> entered);
  void respond(origin_id to, reply made);
  /// The scheduler's state for this tenure, which lasts until the tenure ends.
  activation& activation_of(const tenure& held) LIFERING_REQUIRES(mutex_);
  void call_store(const scheduler::store_call& call);
  /// Calls the application's hook tenants_options::on_request.
  void call_on_request(const std::string& key) const;
  /// This member's clocks and the health of its state store, as an input for a tenant.
  member_snapshot snapshot() const;
  clock_reading read_clocks(time_point now) const;

  void on_request(connections::connection_id from, request req) override;
  void on_reply(const std::string& address, reply got) override;
  void on_failure(const std::string& address, std::uint64_t number, const std::string& reason,
                  bool may_be_delivered) override;
  void on_unreachable(const std::string& address, const std::string& reason) override;
  void on_port_error(const std::string& text) override;
  void on_bad_message() override;

  /// Logs and counts an event from a tenant's state machine.
  void take_notice(const holder::notice& found, const record_version& known)
      LIFERING_REQUIRES(mutex_);
  health::report evaluate_health();
  /// Reports the current error to the cluster, or withdraws that report.
  void report();
  void add_metrics(std::vector<metric>& all) override;

  cluster& cluster_;
  const tenants_options options_;
  const tenant_factory factory_;
  const std::shared_ptr<state_store> states_;
  /// The entry of member::services that has the address of a member's port for these tenants.
  const std::string port_service_ = port_service_prefix + options_.name;
  const std::shared_ptr<base::callback_thread> callbacks_;
  const base::fork_detector fork_detector_;
  const std::uint64_t id_ = base::random_seed() | 1;  ///< See clock_reading::member.

  std::atomic<bool> is_stopped_{false};
  std::optional<ownership> keys_;  ///< Decides which tenants this member holds.
  /// Requests use `keys_` through this object, which remains valid after stop().
  std::optional<ownership_extension> keys_extension_;
  std::optional<connections> connections_;
  store_watch watch_;
  base::thread_pool workers_{"lifering-change", options_.max_threads};
  /// Continues the requests that had to wait for ownership. The thread of the application's
  /// callbacks can't do that, because a callback may be waiting for such a request.
  base::thread_pool admissions_{"lifering-admit", 1};
  std::vector<std::jthread> store_threads_;
  std::jthread timer_thread_;
  /// Whether the cluster has a report of ours, which report() must withdraw once the error has
  /// cleared. After start(), only the timer thread uses this flag.
  bool has_reported_error_ = false;
  /// The result of base::available_cpus(), and when to call it again. Only for the timer thread.
  unsigned cpus_ = 1;
  time_point cpus_expire_at_{};

  base::mutex mutex_;
  caller caller_ LIFERING_GUARDED_BY(mutex_);
  scheduler scheduler_ LIFERING_GUARDED_BY(mutex_);
  /// The handlers of our pending requests, by request number.
  std::map<std::uint64_t, result_handler> result_handlers_ LIFERING_GUARDED_BY(mutex_);
  /// The workers that are running a task.
  std::vector<pid_t> task_threads_ LIFERING_GUARDED_BY(mutex_);
  health health_ LIFERING_GUARDED_BY(mutex_);

  std::condition_variable timer_wakeup_;
  /// When the sleeping timer thread will wake up unless it is notified.
  time_point timer_deadline_ LIFERING_GUARDED_BY(mutex_){};
  std::condition_variable store_wakeup_;
  /// The scheduler::next_call_at() for which a store thread has been woken.
  time_point store_deadline_ LIFERING_GUARDED_BY(mutex_) = base::never;
  std::condition_variable became_drained_;  ///< Wakes stop().
  /// Ends the store threads, and the workers whose tenants hang.
  bool is_drained_ LIFERING_GUARDED_BY(mutex_) = false;
};

}  // namespace lifering::tenants_detail
