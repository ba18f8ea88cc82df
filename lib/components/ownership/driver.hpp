// The I/O driver of ownership. It runs the state machines `leases` and `key_machine` on threads,
// and connects them to the store, the cluster and the application's handlers. It decides nothing.
#pragma once

#include <atomic>
#include <condition_variable>
#include <lifering/detail/operation.hpp>
#include <lifering/ownership.hpp>
#include <memory>
#include <string>
#include <thread>
#include <unordered_map>
#include <vector>

#include "base/limited_log.hpp"
#include "base/system/clock_and_seed.hpp"
#include "base/threads/mailbox.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"
#include "base/wait_table.hpp"
#include "internal/host.hpp"
#include "ownership/key_machine.hpp"
#include "ownership/leases.hpp"

namespace lifering::ownership_detail {

using base::boot_time;

/// Gives this library access to the private fields of its public classes.
struct access {
  static tenure make_tenure(tenure_data_ptr data) {
    tenure made;
    made.held_ = std::move(data);
    return made;
  }
  /// Moves the state machine's response into the `entry` that the application gets.
  static void fill(entry& into, enter_result&& given) {
    into.guard.tenure_.held_ = std::move(given.tenure);
    into.guard.tenure_.is_of_guard_ = true;
    into.guard.tenure_.is_of_late_guard_ = given.is_late;
    into.holder = std::move(given.holder);
  }
  static const auto& function_of(const key_handler& handler) { return handler.function_; }
};

/// Runs the state machines of one `ownership` object. A handler or a store call may still hang
/// after stop(). Its thread then keeps this object alive, and no longer touches the cluster.
class ownership_driver final : component, public std::enable_shared_from_this<ownership_driver> {
 public:
  /// The completion of a call of enter().
  using receiver = std::shared_ptr<async_detail::completion<result<entry>>>;
  /// The completion of a call of wait_balanced().
  using balance_receiver = std::shared_ptr<async_detail::completion<result<>>>;

  ownership_driver(cluster& members, std::shared_ptr<lease_store> store,
                   ownership_handlers handlers, const ownership_options& settings);

  void start();
  /// Leaves the group, and ends the threads.
  void stop();

  /// Whether this process was forked from the one that has our threads.
  bool is_in_forked_child() const { return host_.is_forked_child(); }

  const cluster& members() const { return cluster_; }

  /// Fills `into` and returns true if the request needs no waiting.
  bool try_enter(std::string_view key, entry& into) LIFERING_NO_THREAD_SAFETY_ANALYSIS {
    // This needs no `mutex_`, because the state machine locks the key's shard.
    access::fill(into, keys_.try_enter(key, boot_time));
    return into.guard || into.holder;
  }
  /// Requests access to the key. `done` gets a guard if we hold the key, or else the member that
  /// does.
  void enter(std::string_view key, milliseconds timeout, receiver done);
  /// Holds the key even while it is idle if `is_kept`, and otherwise releases it.
  void set_kept_active(std::string_view key, bool is_kept);
  /// Completes `done` once we hold exactly the shards that the ring assigns to us. Doesn't block.
  void wait_balanced(milliseconds timeout, balance_receiver done);
  ownership_status status();

 private:
  struct handler_call;

  /// Calls `change` with the current time under the lock, advances the key state machine, and
  /// performs the resulting effects.
  void drive(auto change);
  void call_handler(handler_kind kind, tenure_data_ptr data);
  /// Releases keys for which there is no handler to call, in one step instead of one for each.
  void release_together(std::vector<tenure_data_ptr> all);
  /// Gives a waiting call its id, and installs its handler for cancellation.
  request_id begin_call(auto& done) LIFERING_REQUIRES(mutex_);
  /// Cancels a pending call of enter() or wait_balanced().
  void cancel(request_id id);
  /// Completes the calls of wait_balanced() that are done, and returns the next deadline of the
  /// rest.
  time_point complete_balance_waits(time_point now) LIFERING_REQUIRES(mutex_);
  void log(std::vector<notice>& notices, time_point now) LIFERING_REQUIRES(mutex_);

  /// The step of the thread that makes the calls of the lease store that `leases_` requests.
  time_point call_store();
  store_reply perform(const store_request& request);

  /// The step of the host's thread, which advances the state machines at their deadlines, and
  /// exchanges their state with the cluster.
  time_point advance();
  void exchange_soon();
  void exchange_with_cluster();
  /// Sends the notifications and queries that `leases_` requests.
  void send_queries() LIFERING_REQUIRES(mutex_);
  /// Passes the cluster's current member list to `leases_`.
  void read_view(time_point now) LIFERING_REQUIRES(mutex_);
  /// Replaces our entries in member::services, which gossip spreads.
  void advertise(const service_map& entries);
  /// Reports to the cluster whether this component is ready and healthy.
  void report(time_point now) LIFERING_REQUIRES(mutex_);
  ownership_status describe(time_point now) const LIFERING_REQUIRES(mutex_);

  void on_view_change() override { exchange_soon(); }
  void on_tick() override { exchange_soon(); }  ///< The report has counts that any request changes.
  void on_leave(milliseconds timeout) override;
  void add_metrics(std::vector<metric>& all) override;
  std::optional<held_keys> list_keys(std::size_t limit) override;

  cluster& cluster_;
  const std::shared_ptr<lease_store> store_;
  const ownership_handlers handlers_;
  const ownership_options settings_;
  const std::string member_;  ///< This member's name.
  const std::string group_;   ///< The name of the group in the lease store.
  /// The key of our entry in member::services, and the topic of the queries between the group's
  /// members.
  const std::string topic_;

  base::mutex mutex_;
  leases leases_ LIFERING_GUARDED_BY(mutex_);
  key_machine keys_ LIFERING_GUARDED_BY(mutex_);
  base::limited_log<notice::kind> log_ LIFERING_GUARDED_BY(mutex_);
  /// The pending calls of enter().
  std::unordered_map<request_id, receiver> waiting_enters_ LIFERING_GUARDED_BY(mutex_);
  /// The pending calls of wait_balanced().
  base::wait_table<std::pair<request_id, balance_receiver>> balance_waits_
      LIFERING_GUARDED_BY(mutex_);
  request_id last_request_id_ LIFERING_GUARDED_BY(mutex_) = 0;
  /// When the host's thread must next advance the state machine `keys_`.
  time_point keys_deadline_ LIFERING_GUARDED_BY(mutex_){};
  /// The cluster's member list as read_view() last saw it.
  member_list last_members_ LIFERING_GUARDED_BY(mutex_);
  member_phase phase_ LIFERING_GUARDED_BY(mutex_) = member_phase::joining;
  bool is_isolated_ LIFERING_GUARDED_BY(mutex_) = false;
  /// Whether we report this component as ready. It is set permanently once we may first acquire
  /// shards.
  bool is_ready_ LIFERING_GUARDED_BY(mutex_) = false;
  announcement announced_ LIFERING_GUARDED_BY(mutex_);  ///< As of the last drive().
  bool is_calling_store_ LIFERING_GUARDED_BY(mutex_) = false;
  bool is_stopped_ LIFERING_GUARDED_BY(mutex_) = false;
  std::condition_variable state_changed_;  ///< Wakes stop() whenever the state machines have run.

  std::atomic<bool> must_exchange_{true};
  // Only the host's thread uses these two.
  service_map advertised_;  ///< Our entries in member::services. Empty after a failure.
  bool has_failed_to_advertise_ = false;

  base::thread_pool workers_{"lifering-keys"};
  base::mailbox store_mailbox_;
  std::jthread store_thread_;
  host host_;
};

}  // namespace lifering::ownership_detail
