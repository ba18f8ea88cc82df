// The implementation of a cluster object: it connects the network driver and its protocol machine
// to the application's threads.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "base/callback_thread.hpp"
#include "base/log.hpp"
#include "base/mutex.hpp"
#include "cluster/events/dispatcher.hpp"
#include "cluster/events/present_members.hpp"
#include "cluster/events/publisher.hpp"
#include "cluster/files/peers_file.hpp"
#include "cluster/forked.hpp"
#include "cluster/function_table.hpp"
#include "cluster/log_queue.hpp"
#include "cluster/loop_thread.hpp"
#include "cluster/monitor/measurements.hpp"
#include "cluster/monitor/status_log.hpp"
#include "cluster/outcome.hpp"
#include "cluster/role/health.hpp"
#include "cluster/role/warm_up.hpp"
#include "cluster/routing/pins.hpp"
#include "net/driver.hpp"

namespace lifering::cluster_detail {

inline base::time_point steady_now() {
  return base::time_point(std::chrono::steady_clock::now().time_since_epoch());
}

/// The two threads that a member always has.
struct member_threads {
  /// `protocol_mask` is that of the application if the protocol's thread runs its transport.
  member_threads(bool shared, const base::signal_mask& protocol_mask)
      : is_shared(shared),
        protocol("lifering", protocol_mask),
        events("lifering-events", base::signal_mask::of_this_thread()) {}

  const bool is_shared;  ///< See shared_threads.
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

  /// Starts threads of its own unless it is given some. Throws if the options are invalid.
  static std::shared_ptr<engine> make(lifering::options given,
                                      std::shared_ptr<member_threads> shared);

  static engine& of(const cluster& member) noexcept { return *member.engine_; }

  // Functions for any thread.

  const lifering::options& options() const noexcept { return options_; }
  cluster_detail::publisher& publisher() const noexcept { return *publisher_; }
  cluster_detail::dispatcher& dispatcher() const noexcept { return *dispatcher_; }
  const base::logger& log() const noexcept { return log_; }
  const std::shared_ptr<base::callback_thread>& callbacks() const noexcept { return callbacks_; }

  std::optional<problem> start(cluster& owner, std::string_view towards);
  void stop();

  /// For the cluster's destructor: stops, and calls no listener any more.
  void abandon();

  /// Empty while the engine is running, else not_started or stopped. Safe in a forked child.
  std::error_code unavailable() const;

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
    present_members::list
        members;  ///< Newer than the publisher's list while that waits for its ring.
    endpoint local_address;
    std::size_t direct_payload_max = 0;
    std::size_t broadcast_payload_max = 0;
    std::size_t query_payload_max = 0;
  };
  published_state state() const;

  std::uint64_t times_declared_failed() const noexcept { return times_declared_failed_; }
  bool may_found() const noexcept { return may_found_; }
  bool warming_up() const noexcept { return next_weight_step_.load() != base::never; }
  std::chrono::milliseconds protocol_lag() const noexcept;
  std::vector<member> tombstones() const;
  std::vector<member> unreplaced() const;
  std::vector<member> missing() const;
  std::map<std::string, std::chrono::milliseconds> hold_downs() const;
  ring_agreement agreement() const;
  measurements measure() const;
  void report_service(const std::string& name, std::optional<service_report> report);
  std::map<std::string, service_report> service_reports() const;
  using collector = std::function<void(std::vector<metric>&)>;
  listener add_collector(collector collect) { return collectors_.add(std::move(collect)); }
  listener on_command(std::function<void(service_command)> obey);
  std::size_t command_services(service_command given) { return command_listeners_.call_all(given); }
  std::vector<metric> service_metrics() const;
  struct key_listing {
    std::size_t limit;
    std::vector<held_keys> found{};
  };
  function_table<key_listing&>& key_listers() { return key_listers_; }
  std::vector<rejection> rejections() const;

  // Functions for tasks on the strand. Those that take an id finish the operation with that id.

  void join(swim::command_id id, std::vector<std::string> seeds, base::duration timeout);
  void leave(swim::command_id id, base::duration timeout);
  void agree(swim::command_id id, base::duration timeout);
  void forget(swim::command_id id, const std::string& name);
  void send(swim::command_id id, std::string to, bool reliable, std::string payload);
  /// For commands that need nothing from the engine but to be passed on to the protocol.
  void pass_on(swim::any_input given) { driver_->command(std::move(given)); }

  /// Our record as the protocol has it, which may be ahead of state().
  const swim::record& gossiped_record() const { return *driver_->protocol().self(); }

  /// Changes our own record, unless the result breaks a limit.
  void update(swim::command_id id, const member_update& change);
  /// Likewise for our claims. Calls `done` when our rings show the change, or with the error.
  void change_claims(const claim_change& change, std::function<void(outcome)> done);
  void request_phase(member_phase phase) { requested_role_.phase = phase; }
  void report_health(bool good);

  /// Copies what the protocol knows about its peers, for agreement().
  void refresh_peers();

  /// Completes an operation as soon as all changes so far are published.
  void finish(swim::command_id id, outcome result = {});

  /// Completes an operation now, unless it was canceled.
  void complete(swim::command_id id, outcome result);

 private:
  enum class lifecycle { created, starting, running, stopping, stopped };
  using continuation = std::function<void(const swim::completed&)>;

  /// The changeable part of our record that decides which keys we own.
  struct role {
    member_phase phase;
    lifering::weight weight;
    friend bool operator==(const role&, const role&) = default;
  };

  /// Identifies one state of all rings. The fingerprint that the protocol sends to the peers is the
  /// main ring's plus `services_digest`, so that agreed() covers the named rings too.
  struct ring_state {
    std::uint64_t version = 0;  ///< Of the main ring.
    std::uint64_t services_digest = 0;
    friend bool operator==(const ring_state&, const ring_state&) = default;
  };

  engine(lifering::options given, std::shared_ptr<member_threads> shared);

  // Starting and stopping.
  net::driver_options driver_options(std::string_view towards) const;
  std::optional<problem> open(cluster& owner, std::string_view towards);
  void run(std::shared_ptr<net::driver> driver) LIFERING_REQUIRES(mutex_);
  void end_start();
  void begin_stop();
  void stop_and_wait();
  void close();
  void close_control();
  void schedule(net::io::timer& timer, base::time_point when, task work);

  // Commands, our role and the application's health.
  swim::command_id new_id() { return swim::command_id{next_id_++}; }
  template <class Command>
  void issue(Command command, continuation then);
  void post_when_published(task work);
  void check_members_waits();
  void join_in_background();
  void await_services(base::time_point deadline, outcome so_far, std::function<void(outcome)> then);
  void check_services();
  void announce_leave(swim::command_id id, outcome agreement);
  role effective_role() const;
  bool may_own_keys() const {
    return has_joined_ || (options_.serve_alone && options_.bootstrap_expect == 0);
  }
  swim::record_ptr with_own_role(swim::record_ptr record) const;
  void announce(role value);
  void advance_warm_up(bool is_serving);
  void advance_health();

  // The protocol's effects.
  void on_effects(std::span<const swim::effect> effects);
  void on_member_changed(const swim::member_changed& effect);
  void commit();
  void collect_connectivity();
  void collect_own_record();
  void collect_founding();
  void refresh_measurements();
  void refresh_tombstones();
  void tick();

  void on_query(const swim::query_received& query);

  const fork_detector process_;
  const lifering::options options_;

  /// Declared first, because the threads outlive everything that refers to their executors.
  std::shared_ptr<member_threads> threads_;

  /// Made before the threads start: registering a process for the ring's memory barriers is quick
  /// only while the process has one thread.
  const std::shared_ptr<cluster_detail::publisher> publisher_;
  std::shared_ptr<cluster_detail::dispatcher> dispatcher_;
  std::shared_ptr<base::callback_thread> callbacks_;
  std::atomic<std::uint64_t> next_id_{1};
  std::atomic<std::uint64_t> times_declared_failed_{0};
  std::atomic<bool> may_found_{false};
  std::atomic<base::time_point> tick_due_{base::never};          ///< When tick() should run next.
  std::atomic<base::time_point> next_weight_step_{base::never};  ///< Of `options::warm_up`.
  log_queue log_queue_;

  function_table<std::vector<metric>&> collectors_;
  function_table<key_listing&> key_listers_;
  function_table<service_command> command_listeners_;

  mutable base::mutex mutex_;
  std::condition_variable lifecycle_changed_;
  lifecycle lifecycle_ LIFERING_GUARDED_BY(mutex_) = lifecycle::created;
  std::thread::id starting_thread_ LIFERING_GUARDED_BY(mutex_);
  std::shared_ptr<void> control_server_ LIFERING_GUARDED_BY(mutex_);
  /// Only the strand writes it, with the mutex. So the strand alone may read it without the mutex.
  published_state state_;
  measurements measurements_ LIFERING_GUARDED_BY(mutex_);
  std::map<std::string, service_report> service_reports_ LIFERING_GUARDED_BY(mutex_);
  std::vector<swim::view_row> tombstones_ LIFERING_GUARDED_BY(mutex_);
  std::vector<swim::view_row> unreplaced_
      LIFERING_GUARDED_BY(mutex_);  ///< Those in whose place no new member has joined.
  std::map<std::string, base::time_point> hold_down_ends_ LIFERING_GUARDED_BY(mutex_);
  std::vector<swim::peer_observation> peers_ LIFERING_GUARDED_BY(mutex_);
  std::vector<rejection> rejections_ LIFERING_GUARDED_BY(mutex_);
  ring_state peers_compared_with_ LIFERING_GUARDED_BY(mutex_);
  base::time_point agreed_since_ LIFERING_GUARDED_BY(mutex_) = base::never;

  // Set up by start(), and used on the strand only from then on.
  const base::logger log_;
  status_log status_log_;
  std::shared_ptr<net::driver> driver_;
  struct timers {
    explicit timers(const net::driver::strand& on)
        : tick(on), ring(on), health(on), warm_up(on), services(on), members(on) {}
    net::io::timer tick, ring, health, warm_up, services, members;
  };
  std::optional<timers> timers_;
  std::unique_ptr<peers_file> peers_file_;
  pin_keeper pins_{*this};
  present_members members_;
  batch batch_;
  std::map<swim::command_id, std::shared_ptr<operation>> operations_;
  std::map<swim::command_id, continuation> continuations_;  ///< Of the protocol's pending commands.
  struct members_wait {
    swim::command_id id;
    members_condition condition;
    base::time_point deadline;
  };
  std::vector<members_wait> members_waits_;
  health_rule health_;
  warm_up_rule warm_up_;
  std::optional<swim::command_id> background_join_;  ///< For `options::seeds`. It may have ended.
  bool has_joined_ = false;  ///< This instance has joined or founded a cluster.
  struct services_wait {
    base::time_point deadline;
    outcome so_far;
    std::function<void(outcome)> then;
  };
  std::vector<services_wait> services_waits_;
  struct pending_leave {
    std::vector<swim::command_id> calls;
    base::time_point deadline;  ///< The earliest deadline of these calls.
    bool announced;
  };
  std::optional<pending_leave> leaving_;
  bool has_asked_seeds_ = false;  ///< The join that start() makes, if any, has begun.
  bool collected_may_found_ = false;
  bool superseded_ = false;
  bool announcing_role_ = false;
  lifering::connectivity collected_connectivity_ =
      connectivity::alone;      ///< The last one that was put into a batch.
  ring_state announced_rings_;  ///< The rings whose fingerprint the protocol has.
  role requested_role_;         ///< What the application has asked for.
  role role_;  ///< Our role among the present members. The protocol is told only after the ring is
               ///< published.
};

}  // namespace lifering::cluster_detail
