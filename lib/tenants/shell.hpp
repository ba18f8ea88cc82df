// The I/O driver of tenants. It runs the state machines `caller` and `holder` on threads, and
// connects them to ownership, the state store and the other members.
#pragma once

#include <array>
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
#include "tenants/caller.hpp"
#include "tenants/envelope.hpp"
#include "tenants/holder.hpp"
#include "tenants/links.hpp"
#include "tenants/residents.hpp"
#include "tenants/store_queue.hpp"
#include "tenants/store_watch.hpp"
#include "tenants/workers.hpp"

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
  /// Answers a read on this thread, if the tenant is in memory and isn't processing other requests.
  std::optional<reply> read_at_once(std::string_view key, std::string_view body);
  /// Serves a request that another member has sent. `done` gets the encrypted reply.
  void receive(std::string_view message,
               std::shared_ptr<async_detail::completion<std::string>> done);
  tenants_status status();

  const tenants_options& options() const { return options_; }
  const auto& callbacks() const { return callbacks_; }
  bool is_in_forked_child() const { return fork_detector_.is_forked_child(); }

 private:
  using reply_handler = std::function<void(reply)>;

  /// The kinds of trouble, the gravest first. From `hung` on, the member counts as healthy.
  enum class trouble_kind {
    standing,
    rollback,
    store_error,
    removal,
    unreachable,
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

  /// A request for a tenant that we hold. `held` keeps the tenant here until the request ends.
  struct admitted_request {
    request asked;
    reply_handler done;
    guard held;
  };

  /// The state of a tenant that this member holds. A thread sets `is_busy` to get exclusive use of
  /// `machine`, for one batch or one read.
  struct held_tenant {
    held_tenant(holder given, std::shared_ptr<residents> all, std::uint64_t now)
        : resident(std::move(all), given.known().key, now), machine(std::move(given)) {}

    residents::entry resident;

    // Only the thread that has set `is_busy` uses these.
    holder machine;
    std::vector<admitted_request> batch;  ///< The requests being processed, which share one save.
    /// Whether its last load and its last save have failed; see store_queue::job::is_suspect.
    bool has_load_failed = false;
    bool has_save_failed = false;
    /// Until when we wait for more requests, so that they can share the next save.
    time_point gather_until{};

    base::mutex mutex;
    std::condition_variable batch_gathered;  ///< Signaled when `queue` has `expected` requests.
    std::deque<admitted_request> queue LIFERING_GUARDED_BY(mutex);
    /// The caller id and request number of each request in `queue` and `batch`. A retry of such a
    /// request is not queued again, since retries would otherwise swamp a slow tenant.
    std::set<std::pair<std::uint64_t, std::uint64_t>> request_ids LIFERING_GUARDED_BY(mutex);
    std::size_t queued_bytes LIFERING_GUARDED_BY(mutex) = 0;
    /// How many requests we wait for, until `gather_until`, before we process them together.
    std::size_t expected LIFERING_GUARDED_BY(mutex) = 0;
    bool is_busy LIFERING_GUARDED_BY(mutex) = false;  ///< A thread is using `machine`.
  };
  using held_tenant_ptr = std::shared_ptr<held_tenant>;

  /// Passes an input to the state machine `caller_`, and performs the resulting effects.
  void drive(auto input);
  /// Ends our own request with that number with an error.
  void end(std::uint64_t number, const result<>& error);
  void handle_reply(std::uint64_t number, const std::string& address, reply got);
  void send(const caller::attempt& made);
  /// The loop of the thread that retries and times out our requests, and reports trouble.
  void run_timers();

  /// Decrypts a request of another member, and counts it if it is none.
  std::optional<request> open_request(std::string_view message);
  /// Completes and encrypts the reply to another member's request.
  std::string seal_reply(reply made, std::uint64_t caller_id, std::uint64_t number) const;
  bool on_request(links::link_id from, std::string_view message) override;
  std::optional<std::uint64_t> on_reply(const std::string& address,
                                        std::string_view message) override;
  void on_failure(const std::string& address, std::uint64_t number,
                  const std::string& reason) override;
  void on_unreachable(const std::string& address, const std::string& reason) override;
  void on_port_trouble(const std::string& text) override;
  std::string first_message() const override;
  /// The reply that sends a caller to this other member.
  reply redirect_to(const member& other, bool wants_port) const;

  /// Serves the request if we hold its tenant, and otherwise redirects it. `own_number` is the
  /// request's number if it comes from this member, and otherwise 0.
  void serve(request asked, reply_handler done, std::uint64_t own_number);
  /// Queues a request at a tenant that this member holds.
  void admit(admitted_request entered);
  /// Has a worker process the tenant's queued requests, or marks it as idle if there are none.
  void start_next_batch(const held_tenant_ptr& state);
  /// Takes the tenant's queued requests as one batch, and passes them to its state machine.
  void begin_batch(const held_tenant_ptr& state);
  /// Makes the load or save that the tenant's state machine needs next, or ends the batch.
  void proceed(const held_tenant_ptr& state, holder::need next);
  /// Sends the replies to the requests that were processed together, and starts on the next ones.
  void end_batch(const held_tenant_ptr& state);
  /// The current clocks and lease state, as an input for the state machine of the tenant in `held`.
  member_snapshot snapshot_for(const guard& held) const;
  /// Our clocks, for a reply.
  ticket own_ticket(time_point now) const;
  /// Why a request can't be served here, if the state store is to blame; or else `otherwise`.
  std::string explain(const std::string& otherwise);
  /// Passes an input that may run the application's code to the tenant's state machine.
  auto run_machine(held_tenant& state, const guard& held, auto input) const;
  /// Calls the application's hook tenants_options::on_request.
  void call_on_request(const std::string& key) const;

  void report_hung_tenant();
  /// Logs and counts an event from a tenant's state machine.
  void take_notice(const holder::notice& found, const record_version& known);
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
  /// The entry of member::services that has the address of a member's port for these tenants.
  const std::string port_service_ = "lifering.port." + options_.name;
  const envelope envelope_;  ///< Encrypts and decrypts the messages between members.
  const std::shared_ptr<base::callback_thread> callbacks_;
  const base::fork_detector fork_detector_;
  const std::uint64_t id_ = base::random_seed() | 1;  ///< See ticket::member.

  std::atomic<bool> is_stopped_{false};
  /// The number of batches of requests that are being processed. stop() waits until it is 0.
  std::atomic<unsigned> running_batches_{0};
  const std::shared_ptr<residents> residents_ = std::make_shared<residents>();
  std::optional<ownership> keys_;  ///< Decides which tenants this member holds.
  std::optional<links> links_;     ///< Empty if we have no port.
  store_queue store_;
  store_watch watch_;
  workers workers_{options_.threads_max};
  std::jthread timer_thread_;
  /// Whether the cluster has a report of ours, which report() must withdraw once the trouble is
  /// over. After start(), only the timer thread uses this flag.
  bool has_reported_trouble_ = false;

  base::mutex mutex_;
  std::condition_variable timer_wakeup_;
  /// When the sleeping timer thread will wake up by itself.
  time_point timer_deadline_ LIFERING_GUARDED_BY(mutex_){};
  /// The state machine that sends and retries this member's own requests.
  caller caller_ LIFERING_GUARDED_BY(mutex_);
  /// The handlers of our pending requests, by request number.
  std::map<std::uint64_t, result_handler> result_handlers_ LIFERING_GUARDED_BY(mutex_);
  tenants_status status_ LIFERING_GUARDED_BY(mutex_);
  std::array<recent_trouble, static_cast<std::size_t>(trouble_kind::conflict)> troubles_
      LIFERING_GUARDED_BY(mutex_);
  /// The tenant of the last store error, unless a save has succeeded since.
  std::string failing_key_ LIFERING_GUARDED_BY(mutex_);
  base::limited_log<trouble_kind> log_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::tenants_detail
