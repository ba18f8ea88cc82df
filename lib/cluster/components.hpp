// The components that are attached to this member, such as the cache: their reports, and the wait
// until they have handed their data over.
#pragma once

#include <condition_variable>
#include <functional>
#include <lifering/detail/extension.hpp>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/threads/mutex.hpp"
#include "base/time.hpp"
#include "cluster/outcome.hpp"
#include "cluster/role/readiness.hpp"

namespace lifering::cluster_detail {

/// The list of attached components. It never calls a component while it holds its mutex, so a
/// component may call report() under a lock of its own, and a slow component delays only its
/// caller. Thread-safe, except for the functions that wait for a hand-over.
class components {
 public:
  // The next four functions implement the functions of lifering::extension, which documents them.

  void attach(part& added, std::string name);
  void detach(const part& removed);
  /// Stores the component's status report. Returns whether it has changed in a way that matters to
  /// the member's readiness or to await_hand_over().
  bool report(const part& component, std::optional<component_report> report);
  std::map<std::string, component_report> reports() const;

  /// Records in `inputs` which components can't serve requests, and whether any holds a lease.
  void add_reports_to(readiness_inputs& inputs) const;

  /// Calls `function` for each attached component. detach() waits for such a call.
  void for_each(const std::function<void(part&)>& function) const;

  // The following functions wait until the components have handed their data over to other members.
  // Only the protocol's thread may use them.

  /// Calls `then` from the first advance() in which all components have handed their data over.
  /// `then` receives `result`, with the error timed_out if the deadline has passed first.
  void await_hand_over(base::time_point deadline, outcome result,
                       std::function<void(outcome)> then);

  /// Ends the waits of await_hand_over() that are fulfilled or have timed out. `is_done` says
  /// whether a component with this report has nothing left to hand over.
  void advance(const std::function<bool(const component_report&)>& is_done, base::time_point now);
  /// The earliest deadline of the pending calls of await_hand_over(), or `never`.
  base::time_point next_deadline() const noexcept;

 private:
  struct entry {
    /// The component, or null once it is being detached.
    part* attached;
    std::string name;
    std::optional<component_report> report{};
    std::vector<std::thread::id> callers{};  ///< The threads that are calling the component.
  };
  /// A pending call of await_hand_over().
  struct wait {
    base::time_point deadline;
    outcome result;  ///< The result to pass to `then`.
    std::function<void(outcome)> then;
  };

  mutable base::mutex mutex_;
  /// Notified when for_each() returns from calling a component, which detach() waits for.
  mutable std::condition_variable call_ended_;
  /// The attached components. The mutex guards both this vector and the fields of its entries.
  std::vector<std::shared_ptr<entry>> entries_ LIFERING_GUARDED_BY(mutex_);
  std::vector<wait> waits_;  ///< The pending calls of await_hand_over().
};

}  // namespace lifering::cluster_detail
