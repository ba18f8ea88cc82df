// Internal, and not installed. The foundation of every component: its attachment to the member, its
// view of the cluster, and its thread.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "base/log.hpp"
#include "base/system/fork.hpp"
#include "base/threads/mailbox.hpp"
#include "base/threads/thread.hpp"
#include "internal/component.hpp"

namespace lifering {

namespace base {
class callback_thread;
}  // namespace base

/// The cluster as one publication shows it.
struct cluster_view {
  member_list members;
  ring_snapshot ring;
  lifering::connectivity connectivity = connectivity::alone;
  member self{};  ///< This member's entry in `members`, or its latest record if there is none.

  bool is_running = false;   ///< The port is open, and no stop has begun.
  bool awaits_name = false;  ///< Another process has this member's name.
  /// Whether a component may start up alone if none of `members` runs it. That is so when this
  /// member has joined or bootstrapped a cluster, the join has ended, and each seed has responded,
  /// has a closed port, or has timed out. It is false during a later join.
  bool may_bootstrap = false;
};

/// Attaches a component to a member, and undoes all that it has done in its destructor. Make it the
/// last field of a final class: the component's functions may be called while it exists.
///
/// The cluster must outlive it. It is thread-safe, except for start(), stop(), on_event() and
/// advertise(), which only one thread at a time may call.
class LIFERING_API host {
 public:
  /// Doesn't open the gossip port. `name` identifies the component in its reports.
  host(const cluster& member, component& attached, std::string name = {});
  ~host() { stop(); }
  host(const host&) = delete;
  host& operator=(const host&) = delete;

  /// Withdraws the component with its report, topics, listeners and services, and ends its thread.
  /// Waits for the calls of the component that are running on other threads.
  void stop();

  /// Whether this process is a child of fork(). It must then leak the component.
  bool is_forked_child() const noexcept { return process_.is_forked_child(); }

  /// Throws errc::name_in_use with this text if an older component has the same class and name.
  void require_unique(const std::string& error) const;
  /// The number of attached components of the same class.
  std::size_t count_alike() const;

  // The cluster.

  /// The current view, with the ring of that service. The name doesn't count against the limit of
  /// service rings, but the call may have to build the ring.
  cluster_view view(std::string_view service = {}) const;
  /// Whether the last view() is outdated, or there was none.
  bool has_new_view() const noexcept { return has_new_view_; }

  /// Like cluster::on_event(), but on a thread that the application can't block. The events are
  /// numbered from the first such call on this member.
  void on_event(std::function<void(const event&)> function);

  /// Sets the component's condition, or withdraws it. Doesn't wait. The member is ready only while
  /// all components are available. cluster::leave(), and cluster::await_agreement() during a drain,
  /// wait until the available ones have finished rebalancing.
  void report(std::optional<component_report> condition) const;
  /// Sets the component's health, which is initially `good`. cluster::start() waits until all are
  /// `good`. `bad` has the effect of monitor::set_health(false). Doesn't wait.
  void report_health(component_health health) const;

  /// Replaces the component's entries in member::services. Waits and throws as cluster::update().
  void advertise(const service_map& entries);
  /// Doesn't wait, and calls `done` on the component's thread.
  void advertise(const service_map& entries, std::function<void(const result<>&)> done);

  // Queries.

  /// Handles the queries of a topic in place of the application's listeners, which may hang. Each
  /// call of `handler` has a dedicated thread, and may block for a bounded time.
  void on_query(std::string topic, std::function<void(const incoming_query&)> handler) const;
  /// Like messenger::query(), but calls `done`, if it is set, on the component's thread. The
  /// question may have up to 1 MiB, and goes over TCP if it exceeds max_query_size().
  void query(question req, std::chrono::milliseconds timeout,
             std::function<void(const result<query_result>&)> done = {}) const;
  /// The most bytes of a question's topic and payload together. Fails with errc::stopped if this
  /// member has left or stopped.
  result<std::size_t> max_query_size() const;

  /// Begins to connect to a peer's gossip port. Write the preamble first; see net/lent_stream.hpp.
  std::shared_ptr<net::lent_stream> dial(const endpoint& to) const;

  // The component's thread, unless it has its own event loop.

  /// Runs base::mailbox::run() on a new thread. If `advance` can cause a call of stop(), it must
  /// keep the component alive.
  void start(std::string_view thread_name, base::mailbox::step advance,
             const base::signal_mask& mask = base::signal_mask::of_library());
  /// It may outlive this object.
  const std::shared_ptr<base::mailbox>& mailbox() const noexcept { return mailbox_; }
  void wake() const { mailbox_->wake(); }

 private:
  /// The update that replaces our earlier entries by these.
  member_update replace_services(service_map entries);

  const base::fork_detector process_;
  const cluster& cluster_;
  component& component_;
  mutable std::atomic<bool> has_new_view_{true};
  const std::shared_ptr<base::mailbox> mailbox_ = std::make_shared<base::mailbox>();
  std::vector<listener> listeners_;
  service_map withdrawal_;  ///< An empty entry for each service that we may have advertised.
  bool is_stopped_ = false;
  std::jthread thread_;
};

/// The member's log. It never waits for the log's sink, and may outlive the member.
LIFERING_API const base::logger& log_of(const cluster& member) noexcept;

/// The thread "lifering-calls", on which a component runs the application's callbacks; see
/// lib/core/base/threads/calls.hpp.
LIFERING_API const std::shared_ptr<base::callback_thread>& callbacks_of(
    const cluster& member) noexcept;

/// Calls `function` for each attached component. host::stop() waits for such a call.
LIFERING_API void for_each_component(const cluster& member,
                                     const std::function<void(component&)>& function);

}  // namespace lifering
