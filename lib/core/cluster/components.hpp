// The components that are attached to this member, such as the cache: their reports, and their
// handlers for queries and events.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <typeinfo>
#include <vector>

#include "base/system/clock_and_seed.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"
#include "cluster/events/dispatcher.hpp"
#include "cluster/lifecycle/readiness.hpp"
#include "internal/component.hpp"

namespace lifering::cluster_detail {

/// The list of attached components. It never calls a component while it holds its mutex, so a
/// component may call report() under its own lock, and a slow component delays only its
/// caller. Thread-safe.
class components {
 public:
  using query_handler = std::function<void(const incoming_query&)>;

  // These implement the functions of lifering::host, which documents them.

  /// `has_new_view` must exist until detach().
  void attach(component& added, std::string name, std::atomic<bool>& has_new_view);
  bool has_older_namesake(const component& target) const;
  std::size_t count_alike(const component& target) const;
  void on_query(const component& target, std::string topic, query_handler handler);
  /// Calls the components' listeners. Throws std::system_error if no thread can be started.
  std::shared_ptr<dispatcher> events();
  void detach(const component& removed);
  /// Stores the component's status report. Returns whether it has changed in a way that matters to
  /// the member's readiness or to a handoff.
  bool report(const component& target, std::optional<component_report> report);
  /// Returns whether the component's health has changed.
  bool report_health(const component& target, component_health health);
  std::map<std::string, component_report> reports() const;
  /// Whether a component has been moving data, or unable to serve, for longer than a restart takes.
  bool is_any_overdue(member_phase phase, base::time_point phase_began_at) const;

  component_health worst_health() const;

  /// Records in `inputs` which components can't serve requests or have not passed their health
  /// check, and whether any holds a lease.
  void add_reports_to(readiness_inputs& inputs) const;

  /// Calls `function` for each attached component. detach() waits for such a call.
  void for_each(const std::function<void(component&)>& function) const;
  /// Calls on_view_change() of those that have read the previous view.
  void notify_of_view() const;

  /// Whether a component handles the queries of that topic.
  bool handles(std::string_view topic) const;
  /// Passes a query to the components that handle its topic, on another thread. The protocol limits
  /// how many queries are awaiting a response, and so how many threads there are.
  void deliver(incoming_query query);
  /// Waits until the components' listeners have received all events.
  void await_events();
  /// Ends the threads of deliver() and events(). Call it when the protocol has stopped.
  void close();

 private:
  struct entry {
    /// The component, or null once it is being detached.
    component* attached;
    const std::type_info& type;
    std::string name;
    std::atomic<bool>& has_new_view;
    std::optional<component_report> report{};
    base::time_point availability_changed_at = base::steady_now();
    base::time_point settling_changed_at = availability_changed_at;
    component_health health = component_health::good;
    std::vector<std::thread::id> callers{};  ///< The threads that are calling the component.
    std::map<std::string, query_handler, std::less<>> handlers{};  ///< By topic.
  };

  void start_threads() LIFERING_REQUIRES(mutex_);
  void handle(const incoming_query& query) const;
  /// Runs `function` without the lock, and makes detach() of that component wait for it.
  void call(std::unique_lock<std::mutex>& lock, entry& called,
            const std::function<void()>& function) const LIFERING_REQUIRES(mutex_);

  mutable base::mutex mutex_;
  /// Notified when a call of a component has returned, which detach() waits for.
  mutable std::condition_variable call_ended_;
  /// The attached components. The mutex guards both this vector and the fields of its entries.
  std::vector<std::shared_ptr<entry>> entries_ LIFERING_GUARDED_BY(mutex_);
  /// Started with the first handler and not with the first query, because an unhealthy process
  /// may be unable to start a thread.
  std::shared_ptr<base::thread_pool> threads_ LIFERING_GUARDED_BY(mutex_);
  std::shared_ptr<dispatcher> events_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::cluster_detail
