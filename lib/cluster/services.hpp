// The parts that are built on this member, their reports, and the wait for their hand-over.
#pragma once

#include <condition_variable>
#include <exception>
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

namespace lifering::cluster_detail {

/// No part is called under a lock, so a part may report while it holds a lock of its own, and a
/// slow one holds up only its own caller. The time is passed in. Thread-safe, except for the waits.
class services {
 public:
  // The functions of `extension` with the same names document these.

  void attach(part& added, std::string name);
  void detach(const part& removed);
  /// Returns whether the report has changed in a way that readiness or a wait depends on.
  bool report(const part& of, std::optional<service_report> report);
  std::map<std::string, service_report> reports() const;

  /// The names of the parts that can't answer requests.
  member_names unavailable() const;
  bool any_holds_lease() const;

  /// Calls `function` for each attached part. detach() waits for such a call.
  void for_each(const std::function<void(part&)>& function) const;

  // The waits for a hand-over. Only the protocol's thread may use these functions.

  /// Calls `then` in the first advance() in which all parts have handed their data over. It gets
  /// `so_far`, with an error if the deadline has passed before that.
  void await_hand_over(base::time_point deadline, outcome so_far,
                       std::function<void(outcome)> then);

  /// `is_done` says whether a part with this report has nothing left to hand over.
  void advance(const std::function<bool(const service_report&)>& is_done, base::time_point now);
  base::time_point next_deadline() const noexcept;

 private:
  struct entry {
    part* attached;
    std::string name;
    std::optional<service_report> report{};
    std::vector<std::thread::id> callers{};  ///< The threads that are inside the part.
  };
  struct wait {
    base::time_point deadline;
    outcome so_far;
    std::function<void(outcome)> then;
  };

  mutable base::mutex mutex_;
  mutable std::condition_variable call_ended_;
  /// The mutex guards the entries too. `attached` is null once the part is being detached.
  std::vector<std::shared_ptr<entry>> entries_ LIFERING_GUARDED_BY(mutex_);
  std::vector<wait> waits_;
};

}  // namespace lifering::cluster_detail
