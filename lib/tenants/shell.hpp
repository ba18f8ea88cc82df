// The I/O driver of tenants. It runs the state machines `caller` and `scheduler` on threads, and
// connects them to ownership, the state store and the other members.
#pragma once

#include <array>
#include <atomic>
#include <condition_variable>
#include <functional>
#include <lifering/detail/extension.hpp>
#include <lifering/tenants.hpp>
#include <map>
#include <memory>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "base/limited_log.hpp"
#include "base/system/fork.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"
#include "tenants/caller.hpp"
#include "tenants/links.hpp"
#include "tenants/scheduler.hpp"
#include "tenants/store_watch.hpp"

namespace lifering::tenants_detail {

/// Runs the state machines of one `tenants` object on threads.
class shell final : public std::enable_shared_from_this<shell>,
                    private part,
                    private links::listener {
 public:
  using result_handler = std::function<void(result<std::string>)>;

  shell(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
        tenants_options options);
  void start(std::shared_ptr<lease_store> leases);
  /// Afterwards no thread of ours runs, and nothing calls the application or the cluster.
  void stop();

  /// Begins a request, and returns the function that cancels it. `done` must not block.
  std::function<void()> begin(request asked, milliseconds timeout, result_handler done);
  /// Executes a read on this thread, if the tenant is in memory and has no other requests.
  std::optional<reply> read_at_once(std::string_view key, std::string_view body);
  tenants_status status();

  /// Whether the calling thread is running a tenant's function, for any `tenants` object.
  static bool is_in_tenant_function();
  const tenants_options& options() const { return options_; }
  const auto& callbacks() const { return callbacks_; }
  bool is_in_forked_child() const { return fork_detector_.is_forked_child(); }

 private:
  /// The kinds of trouble, the gravest first. From `hung` on, the member counts as healthy.
  enum class trouble_kind {
    standing,
    rollback,
    store_error,
    removal,
    unreachable,
    workers,
    timeouts,
    hung,
    undecodable,
    one_tenant,
    port,
    conflict,
    count_
  };
  /// Something that the status mentions for a while.
  struct recent_trouble {
    std::string text{};
    time_point until{};
  };

  /// Calls `input` with the current time under the lock, and performs the resulting effects.
  void drive(auto input);
  void perform(caller::effects& effects);
  void perform(scheduler::effects& effects);

  /// When the timer thread must next run the state machines.
  time_point next_deadline() const LIFERING_REQUIRES(mutex_);

  // The loops of our threads.
  void run_timers();
  void run_tasks();
  void run_store_calls();

  /// Ends our own request with that number with an error.
  void end(std::uint64_t number, const result<>& error);
  /// Passes the request to the scheduler if we hold its tenant, and otherwise redirects it.
  void serve(origin_id from, request asked);
  void admit_or_reject(origin_id from, request asked, result<entry> entered);
  /// The reply to a request whose tenant we can't serve.
  reply rejection_for(const result<entry>& entered);
  void respond(origin_id to, reply made);
  /// The scheduler's state for this tenure, which lasts until the tenure ends.
  resident& resident_of(const tenure& held) LIFERING_REQUIRES(mutex_);
  void call_store(const scheduler::store_call& call);
  /// Calls the application's hook tenants_options::on_request.
  void call_on_request(const std::string& key) const;
  /// This member's clocks and its standing with the state store, as an input for a tenant.
  member_snapshot snapshot() const;
  ticket own_ticket(time_point now) const;

  void on_request(links::link_id from, request asked) override;
  void on_reply(const std::string& address, reply got) override;
  void on_failure(const std::string& address, std::uint64_t number,
                  const std::string& reason) override;
  void on_unreachable(const std::string& address, const std::string& reason) override;
  void on_port_trouble(const std::string& text) override;
  void on_bad_message() override;

  /// Reports exhausted workers and hung functions.
  void check_workers(time_point now) LIFERING_REQUIRES(mutex_);
  /// Logs and counts an event from a tenant's state machine.
  void take_notice(const holder::notice& found, const record_version& known)
      LIFERING_REQUIRES(mutex_);
  /// What is wrong, and whether it concerns the whole member rather than one tenant.
  std::pair<std::string, bool> trouble(time_point now);
  /// Logs a line, and has the status mention it for a while.
  void note_trouble(trouble_kind kind, const std::string& text) LIFERING_REQUIRES(mutex_);
  /// Tells the cluster about current trouble, or withdraws that report.
  void report();
  void add_metrics(std::vector<metric>& all) override;

  cluster& cluster_;
  const tenants_options options_;
  const tenant_factory factory_;
  const std::shared_ptr<state_store> states_;
  /// The entry of member::services that has the address of a member's port for these tenants.
  const std::string port_service_ = "lifering.port." + options_.name;
  const std::shared_ptr<base::callback_thread> callbacks_;
  const base::fork_detector fork_detector_;
  const std::uint64_t id_ = base::random_seed() | 1;  ///< See ticket::member.

  std::atomic<bool> is_stopped_{false};
  std::optional<ownership> keys_;  ///< Decides which tenants this member holds.
  std::optional<links> links_;
  store_watch watch_;
  base::thread_pool workers_{"lifering-change", options_.max_threads};
  std::vector<std::jthread> store_threads_;
  std::jthread timer_thread_;
  /// Whether the cluster has a report of ours, which report() must withdraw once the trouble is
  /// over. After start(), only the timer thread uses this flag.
  bool has_reported_trouble_ = false;

  base::mutex mutex_;
  caller caller_ LIFERING_GUARDED_BY(mutex_);
  scheduler scheduler_ LIFERING_GUARDED_BY(mutex_);
  /// The handlers of our pending requests, by request number.
  std::map<std::uint64_t, result_handler> result_handlers_ LIFERING_GUARDED_BY(mutex_);

  std::condition_variable timer_wakeup_;
  /// When the sleeping timer thread will wake up unless it is notified.
  time_point timer_deadline_ LIFERING_GUARDED_BY(mutex_){};
  std::condition_variable store_wakeup_;
  /// The scheduler::next_call_at() for which a store thread has been woken.
  time_point store_deadline_ LIFERING_GUARDED_BY(mutex_) = base::never;
  std::condition_variable became_idle_;                  ///< Wakes stop().
  bool is_drained_ LIFERING_GUARDED_BY(mutex_) = false;  ///< Ends the store threads.

  tenants_status status_ LIFERING_GUARDED_BY(mutex_);
  std::array<recent_trouble, static_cast<std::size_t>(trouble_kind::conflict)> troubles_
      LIFERING_GUARDED_BY(mutex_);
  /// The tenant of the last store error, unless a save has succeeded since.
  std::string failing_key_ LIFERING_GUARDED_BY(mutex_);
  base::limited_log<trouble_kind> log_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::tenants_detail
