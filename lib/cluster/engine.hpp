// The implementation of a cluster object: it connects the I/O driver and the protocol's state
// machine to the application's threads.
#pragma once

#include <asio/posix/basic_stream_descriptor.hpp>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <lifering/cluster.hpp>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "base/log.hpp"
#include "base/system/fork.hpp"
#include "base/threads/callback_thread.hpp"
#include "base/threads/mutex.hpp"
#include "cluster/components.hpp"
#include "cluster/events/dispatcher.hpp"
#include "cluster/events/present_members.hpp"
#include "cluster/events/publisher.hpp"
#include "cluster/files/peers_file.hpp"
#include "cluster/leave_trigger.hpp"
#include "cluster/log_queue.hpp"
#include "cluster/loop_thread.hpp"
#include "cluster/monitor/observations.hpp"
#include "cluster/monitor/status_log.hpp"
#include "cluster/outcome.hpp"
#include "cluster/role/own_role.hpp"
#include "cluster/role/readiness.hpp"
#include "cluster/routing/pins.hpp"
#include "net/driver.hpp"

namespace lifering::cluster_detail {

inline base::time_point steady_now() {
  return base::time_point(std::chrono::steady_clock::now().time_since_epoch());
}

/// The two threads that a member always has.
struct member_threads {
  /// `protocol_mask` is the signal mask of the protocol's thread. It is the application's mask if
  /// that thread calls a transport of the application.
  member_threads(bool shared, const base::signal_mask& protocol_mask)
      : is_shared(shared),
        protocol("lifering", protocol_mask),
        events("lifering-events", base::signal_mask::of_this_thread()) {}

  const bool is_shared;  ///< Several members use these threads; see shared_threads.
  loop_thread protocol;
  loop_thread events;
};

/// The protocol runs on one Asio strand. Other threads post tasks to that strand, and read copies
/// of the protocol's state under a mutex. Every task collects its changes in one batch and ends
/// with commit(), which hands that batch to the publisher.
///
/// An engine is held by shared_ptr, because tasks on the strand keep it alive until it has closed,
/// which can be after the cluster object is gone.
class engine : public std::enable_shared_from_this<engine> {
 public:
  using operation = async_detail::completion<outcome>;
  using task = std::function<void(engine&)>;
  using members_condition = std::function<bool(const record_list&)>;
  /// Begins an operation on the strand. The operation ends when finish() is called with this id.
  using first_step = std::function<void(engine&, swim::command_id)>;

  /// Creates an engine, which starts its own threads if `shared` is null. Throws if the options are
  /// invalid.
  static std::shared_ptr<engine> make(lifering::options config,
                                      std::shared_ptr<member_threads> shared);

  static engine& of(const cluster& member) noexcept { return *member.engine_; }

  // Functions for any thread.

  const lifering::options& options() const noexcept { return options_; }
  cluster_detail::publisher& publisher() const noexcept { return *publisher_; }
  cluster_detail::dispatcher& dispatcher() const noexcept { return *dispatcher_; }
  const own_role& role_rules() const noexcept { return role_; }
  cluster_detail::components& components() noexcept { return components_; }
  const observations& observed() const noexcept { return observed_; }
  const base::logger& log() const noexcept { return log_; }
  const std::shared_ptr<base::callback_thread>& callbacks() const noexcept { return callbacks_; }

  void start(cluster& owner, std::string_view towards);
  void stop();

  /// Stops the engine for the cluster's destructor. No listener is called afterwards.
  void shut_down();

  bool is_forked_child() const noexcept { return process_.is_forked_child(); }

  /// Async-signal-safe. A forked child shares the eventfd, and must not make its parent leave.
  void begin_leave(std::chrono::milliseconds timeout) noexcept {
    if (!is_forked_child()) leave_trigger_.request_leave(timeout);
  }

  /// Completes `done` when the member has left or stopped, or at once if it already has.
  void await_end(std::shared_ptr<async_detail::completion<result<>>> done);

  /// Returns no error while the engine is running, and otherwise not_started or stopped. Safe in a
  /// forked child.
  std::error_code not_running_error() const;

  /// Whether this thread runs the strand, so that waiting for the strand would be a deadlock.
  bool is_protocol_thread() const noexcept { return threads_->protocol.is_this_thread(); }

  /// Runs a task on the strand, unless the engine has stopped by then.
  void post(task work);

  /// Begins an operation on the strand. `done` is completed once: by finish(), by a cancellation or
  /// by stop().
  void begin(std::shared_ptr<operation> done, first_step step);

  /// Completes `done` with true as soon as the published members satisfy the condition, and with
  /// false at the deadline or when the engine stops.
  void await_members(members_condition condition, base::time_point deadline,
                     std::shared_ptr<async_detail::completion<bool>> done);

  /// The state of the protocol as other threads see it.
  struct published_state {
    swim::record_ptr self;
    /// Newer than the publisher's list while the publisher is waiting to build a ring.
    present_members::list members;
    endpoint local_address;
    std::size_t direct_payload_max = 0;
    std::size_t broadcast_payload_max = 0;
    std::size_t query_payload_max = 0;
  };
  published_state state() const;

  readiness_inputs current_readiness_inputs() const;
  measurements measure() const;

  // Functions for tasks on the strand. Those that take an id finish the operation with that id.

  void join(swim::command_id id, std::vector<std::string> seeds, base::duration timeout);
  void serve_when_joined(swim::command_id id);
  void leave(swim::command_id id, base::duration timeout);
  void agree(swim::command_id id, base::duration timeout, swim::confirmation wanted);
  void forget(swim::command_id id, const std::string& name);
  void set_phase(swim::command_id id, member_phase phase);
  /// An empty `to` means a broadcast.
  void send(swim::command_id id, std::string to, bool reliable, std::string payload);
  /// Passes a command to the protocol, without waiting for its result.
  void forward_command(swim::any_input command) { driver_->command(std::move(command)); }

  /// This member's record in the protocol, which may be newer than the one in state().
  const swim::record& gossiped_record() const { return *driver_->protocol().self(); }

  /// Changes this member's record, unless the result would exceed a limit.
  void update(swim::command_id id, const member_update& change);
  /// Changes this member's claims, unless the result would exceed a limit. Calls `done` when its
  /// rings show the change, or with the error.
  void change_claims(const claim_change& change, std::function<void(outcome)> done);
  void report_health(bool good) { role_.report_health(good, steady_now()); }

  /// Completes an operation as soon as all changes so far are published.
  void finish(swim::command_id id, outcome result = {});

  /// Completes an operation now, unless it was canceled.
  void complete(swim::command_id id, outcome result);

 private:
  enum class lifecycle { created, starting, running, stopping, stopped };
  using continuation = std::function<void(const swim::completed&)>;

  engine(lifering::options config, std::shared_ptr<member_threads> shared);

  // Starting and stopping.
  net::driver_options driver_options(std::string_view towards) const;
  void open(cluster& owner, std::string_view towards);
  void run(std::shared_ptr<net::driver> driver) LIFERING_REQUIRES(mutex_);
  void start_protocol();
  void announce_rings(const ring_table& ring, std::uint64_t services_digest);
  void end_start();
  void begin_stop();
  void stop_and_wait();
  void close();
  void publish_end(end_event ended) LIFERING_REQUIRES(mutex_);
  void run_task(const task& work);
  void schedule(net::io::timer& timer, base::time_point when, task work);

  // Commands.
  swim::command_id new_id() { return swim::command_id{next_id_++}; }
  template <class Command>
  void run_command(Command command, continuation then);
  void post_when_published(task work);
  void join_in_background();
  void serve_unless_refused();
  void finish_serving_calls(const outcome& result);
  void watch_leave_trigger();
  void announce_leave(outcome hand_over);
  void end_leave(const outcome& hand_over, const swim::completed& announcement);
  void gossip_role(role value);

  // The protocol's effects.
  void on_effects(std::span<const swim::effect> effects);
  void on_member_changed(const swim::member_changed& effect);
  void on_query(const swim::query_received& query);
  void tick();
  void refresh_measurements() { observed_.refresh_measurements(*driver_, role_.is_unhealthy()); }

  // These functions run after each task.
  void commit();
  void collect_connectivity();
  void collect_own_record();
  void submit_batch();
  void check_member_waits();
  void report_readiness();
  void wake_at_next_deadline();

  const base::fork_detector process_;
  const lifering::options options_;

  /// Declared first, because the threads outlive everything that refers to their executors.
  std::shared_ptr<member_threads> threads_;

  /// Created before the threads start, because it registers the process for membarrier(2), which is
  /// quick only while the process has one thread.
  const std::shared_ptr<cluster_detail::publisher> publisher_;
  std::shared_ptr<cluster_detail::dispatcher> dispatcher_;
  std::shared_ptr<base::callback_thread> callbacks_;
  std::atomic<std::uint64_t> next_id_{1};
  log_queue log_queue_;
  cluster_detail::components components_;
  observations observed_{options_};
  leave_trigger leave_trigger_;

  mutable base::mutex mutex_;
  std::condition_variable lifecycle_changed_;
  lifecycle lifecycle_ LIFERING_GUARDED_BY(mutex_) = lifecycle::created;
  std::thread::id starting_thread_ LIFERING_GUARDED_BY(mutex_);
  std::shared_ptr<void> control_server_ LIFERING_GUARDED_BY(mutex_);
  std::optional<result<>> end_outcome_ LIFERING_GUARDED_BY(mutex_);
  std::map<swim::command_id, std::shared_ptr<async_detail::completion<result<>>>> end_waits_
      LIFERING_GUARDED_BY(mutex_);
  /// Only the strand writes this field, and holds the mutex to do so. The strand may therefore read
  /// it without the mutex.
  published_state state_;

  // start() sets up the following fields. Afterwards only the strand uses them.
  const base::logger log_;
  status_log status_log_{log_};
  std::shared_ptr<net::driver> driver_;
  struct timers {
    explicit timers(const net::driver::strand& strand) : tick(strand), ring(strand), wake(strand) {}
    net::io::timer tick, ring, wake;
    base::time_point wake_due = base::never;
  };
  std::optional<timers> timers_;
  /// Borrows the descriptor of `leave_trigger_` until close().
  std::optional<asio::posix::basic_stream_descriptor<net::io::executor>> leave_watch_;
  std::unique_ptr<peers_file> peers_file_;
  own_pins pins_{*this};
  present_members members_;
  batch batch_;
  std::map<swim::command_id, std::shared_ptr<operation>> operations_;
  /// The function to call for each pending command of the protocol, when that command ends.
  std::map<swim::command_id, continuation> continuations_;
  struct member_wait {
    swim::command_id id;
    members_condition condition;
    base::time_point deadline;
  };
  std::vector<member_wait> member_waits_;
  /// Decides this member's phase and weight. A change is passed to the protocol only after the ring
  /// with that change has been published.
  own_role role_{options_};
  /// The id of the join of `options::seeds` that no caller waits for. That join may have ended.
  std::optional<swim::command_id> background_join_;
  int joins_under_way_ = 0;
  std::optional<outcome> last_join_;
  /// The calls of serve_when_joined() that are waiting for a join to end.
  std::vector<swim::command_id> serving_calls_;
  /// The outcome of the refused join that made serve_when_joined() begin a leave.
  std::optional<outcome> refusal_;
  struct leave_progress {
    std::vector<swim::command_id> calls;      ///< The calls of leave() that wait for the result.
    base::time_point deadline = base::never;  ///< The earliest deadline of these calls.
    base::time_point hand_over_deadline = base::never;  ///< When the wait for components ends.
    bool is_announced = false;
    std::optional<end_event> end;
  };
  std::optional<leave_progress> leaving_;  ///< Never reset, because a leave is final.
  bool superseded_ = false;
  bool announcing_role_ = false;
  /// The connectivity that was last put into a batch, to detect changes.
  lifering::connectivity collected_connectivity_ = connectivity::alone;
  std::optional<readiness> reported_readiness_;
};

}  // namespace lifering::cluster_detail
