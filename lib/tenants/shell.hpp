// Runs the `caller` and the `holder`s on threads, between ownership, the state store and the
// application's transport. It decides nothing about a request.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <lifering/detail/extension.hpp>
#include <lifering/tenants.hpp>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <thread>
#include <utility>

#include "base/limited_log.hpp"
#include "base/system/fork.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"
#include "tenants/caller.hpp"
#include "tenants/envelope.hpp"
#include "tenants/holder.hpp"
#include "tenants/rollback_watch.hpp"
#include "tenants/store_queue.hpp"

namespace lifering::tenants_detail {

class shell final : public std::enable_shared_from_this<shell>, private part {
 public:
  using ending_handler = std::function<void(result<std::string>)>;

  shell(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
        tenants_options options);
  void start(std::shared_ptr<lease_store> leases);
  /// Afterwards no thread of ours runs, and nothing calls the application or the cluster.
  void stop();

  /// Begins a request, and returns the function that cancels it. `done` must not block.
  std::function<void()> begin(request asked, milliseconds timeout, ending_handler done);
  /// Answers on this thread, if the tenant is in our memory and has no batch under way.
  std::optional<reply> read_at_once(std::string_view key, std::string_view body);
  void receive(std::string_view message,
               std::shared_ptr<async_detail::completion<std::string>> done);
  tenants_status status();

  const tenants_options& options() const { return options_; }
  const auto& callbacks() const { return callbacks_; }
  bool is_in_forked_child() const { return process_.is_forked_child(); }

 private:
  using reply_handler = std::function<void(reply)>;

  struct waiting {
    request asked;
    reply_handler done;
    guard held;
  };

  /// A tenure's state. One thread at a time has its *turn*, which lasts for one batch or read.
  struct seat {
    explicit seat(holder given) : machine(std::move(given)) {}

    // These belong to the turn.
    holder machine;
    std::vector<waiting> batch;
    bool is_suspect = false;    ///< See store_queue::job.
    time_point gather_until{};  ///< Until when the next batch waits for `expected` requests.

    base::mutex mutex;
    std::condition_variable has_gathered;
    std::deque<waiting> queue LIFERING_GUARDED_BY(mutex);
    /// The caller and number of each request in `queue` and `batch`. If their repeats were queued
    /// too, a tenant that is a second behind would get ever more work, and never catch up.
    std::set<std::pair<std::uint64_t, std::uint64_t>> admitted LIFERING_GUARDED_BY(mutex);
    std::size_t queued_bytes LIFERING_GUARDED_BY(mutex) = 0;
    /// How many requests the next batch waits for.
    std::size_t expected LIFERING_GUARDED_BY(mutex) = 0;
    bool has_turn LIFERING_GUARDED_BY(mutex) = false;
  };
  using seat_ptr = std::shared_ptr<seat>;

  void drive(auto input);
  void end(std::uint64_t number, const result<>& error);
  void hear(std::uint64_t number, const std::string& address, reply got);
  void send(const caller::attempt& made);
  void run_timers();

  /// `own` is the number of the request if we are its caller, and otherwise 0.
  void serve(request asked, reply_handler done, std::uint64_t own);
  void admit(waiting entered);
  void pass_turn(const seat_ptr& its);
  void begin_batch(const seat_ptr& its);
  void proceed(const seat_ptr& its, holder::need next);
  void end_batch(const seat_ptr& its);
  circumstances circumstances_of(const guard& held) const;
  void count(const std::string& key) const;

  void take_notice(const holder::notice& found, const mark& known);
  void probe_store();
  void report();
  void add_metrics(std::vector<metric>& all) override;

  cluster& cluster_;
  const tenants_options options_;
  const tenant_factory make_;
  const envelope envelope_;
  const std::shared_ptr<base::callback_thread> callbacks_;
  const base::fork_detector process_;

  std::atomic<bool> is_stopped_{false};
  std::atomic<std::uint64_t> rollbacks_{0};
  std::atomic<unsigned> turns_{0};  ///< Those of batches, which stop() waits for.
  std::optional<ownership> keys_;
  store_queue store_;
  base::thread_pool workers_{"lifering-change"};
  std::jthread timer_thread_;
  bool has_report_ = false;  ///< Belongs to that thread.

  base::mutex mutex_;
  std::condition_variable timer_wakeup_;
  time_point timer_deadline_ LIFERING_GUARDED_BY(mutex_){};
  caller caller_ LIFERING_GUARDED_BY(mutex_);
  std::map<std::uint64_t, ending_handler> open_ LIFERING_GUARDED_BY(mutex_);
  rollback_watch watch_ LIFERING_GUARDED_BY(mutex_);
  tenants_status status_ LIFERING_GUARDED_BY(mutex_);
  time_point trouble_until_ LIFERING_GUARDED_BY(mutex_){};
  bool is_store_failing_ LIFERING_GUARDED_BY(mutex_) = false;  ///< That is the trouble.
  base::limited_log<holder::notice::kind> log_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::tenants_detail
