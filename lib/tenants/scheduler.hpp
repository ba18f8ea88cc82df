// The state machine of the tenants that one member holds. It admits, deduplicates, queues and
// batches their requests, and decides when a worker thread runs a tenant and when the state store
// is called. It uses no thread and no clock. lib/protocols.md has the rules.
//
// A tenant with requests cycles through these stages, with one batch at a time:
//
//     admit() --> ready --> next_task() --> running --> finish_task() --> replies
//                   ^                                        |               ^
//                   +------ loaded() <--- next_call() <------+               |
//                                              +---------> saved() ----------+
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/time.hpp"
#include "tenants/admission.hpp"
#include "tenants/holder.hpp"
#include "tenants/store_queue.hpp"

namespace lifering::tenants_detail {

/// Keeps a tenant on this member until a request has ended. The driver wraps a lifering::guard.
class permit {
 public:
  virtual ~permit() = default;
  /// Whether this member still holds the tenant.
  virtual bool is_valid() const = 0;
  /// Whether the tenant has to move or be unloaded, which waits for its permits.
  virtual bool is_recalled() const = 0;
};

/// Identifies the connection on which a request has arrived.
using origin_id = std::uint64_t;
/// The origin of the requests that were made on this member.
inline constexpr origin_id this_member = 0;

/// A tenant in memory, for one tenure of this member. The name comes from Orleans.
struct activation {
  /// Runs the task that scheduler::next_task() has assigned. This calls the application, so the
  /// driver must hold no lock.
  void run(member_snapshot now);

  struct admitted_request {
    request req;
    std::unique_ptr<permit> held;
    base::time_point arrived;
    base::time_point latest_start;
  };

  // While the tenant is running, only the thread that runs it uses `machine` and changes these.
  holder machine;
  std::vector<admitted_request> batch{};         ///< The requests that share one save.
  std::optional<result<state_record>> loaded{};  ///< The input of the next task, if it resumes.
  holder::need next = holder::need::nothing;     ///< The output of the last task.
  bool is_closed = false;  ///< The tenure has ended, and the last task destroys the object.

  // Only the scheduler uses these.
  std::deque<admitted_request> queue{};
  std::size_t queued_bytes = 0;
  /// For each request in `queue` and `batch`, by request::caller and request::number: the origins
  /// of its attempts.
  std::map<std::pair<std::uint64_t, std::uint64_t>, std::vector<origin_id>> origins{};
  drain_rate drain{};  ///< In batches, because the requests of a batch share one save.
  /// How many requests one batch is expected to serve before it reaches a limit of the holder.
  std::size_t batch_capacity = 1;
  bool is_loaded = false;          ///< holder::is_loaded() after the last batch.
  base::time_point batch_began{};  ///< When it became ready for its current batch.
  base::time_point since{};        ///< When it became ready, or began to run.
  /// Whether its last load and its last save have failed; see store_queue::lane_id::is_suspect.
  bool has_load_failed = false;
  bool has_save_failed = false;
  std::size_t memory = 0;  ///< What it counts against `max_memory`. 0 once it is to be unloaded.
  std::size_t reserved_memory = 0;        ///< Its reservation in the store_queue.
  std::list<activation>* list = nullptr;  ///< The scheduler's list that contains it.
  std::list<activation>::iterator position{};
};

/// Schedules the requests of all tenants on this member. The driver must serialize the calls.
class scheduler {
 public:
  /// The most requests of one tenant that share one save.
  static constexpr std::size_t max_batch = 256;
  /// For how long a task waits behind running ones before it gets an additional worker.
  static constexpr std::chrono::milliseconds worker_delay{1};
  /// How often waiting requests are checked for being late or recalled.
  static constexpr std::chrono::milliseconds sweep_interval{100};
  static constexpr std::chrono::seconds hung_after{10};

  /// The driver performs these, and then clears them.
  struct effects {
    /// The number of workers to start. Each calls next_task() until that returns null.
    unsigned new_workers = 0;
    std::vector<std::pair<holder::notice, record_version>> notices{};
    /// One key for each call of tenants_options::on_request, if that is set.
    std::vector<std::string> served_keys{};
    std::vector<std::pair<origin_id, reply>> replies{};    ///< They lack only reply::sender_clocks.
    std::vector<std::unique_ptr<permit>> ended_permits{};  ///< To destroy after the replies.
    std::vector<std::string> keys_to_unload{};             ///< The tenures to end.
  };

  /// A call of state_store::save() if there are `writes`, and otherwise of state_store::load().
  struct store_call {
    store_queue::call group;
    std::vector<state_query> queries{};
    std::vector<state_write> writes{};
  };

  /// `member` is this member's clock_reading::member. The options and the factory must outlive this
  /// object.
  scheduler(std::uint64_t member, const tenants_options& options, const tenant_factory& make,
            base::rng rng)
      : member_(member), options_(options), factory_(make), rng_(rng), store_queue_(options) {}

  /// Reports that a tenure has begun. The reference is valid until close().
  activation& open(std::string key);
  /// Reports that the tenure has ended. All its permits must have been destroyed.
  void close(activation& tenant, base::time_point now);

  /// Replies to a request for a tenant that is not open, and returns true, if admit() would reject
  /// it. This spares an overloaded member the cost of beginning a tenure.
  bool reject_early(const request& req, origin_id from, base::time_point now);
  /// Takes one attempt of a request, which will get exactly one reply.
  void admit(activation& tenant, request req, origin_id from, std::unique_ptr<permit> held,
             base::time_point now);
  /// If the tenant is idle, reserves it for holder::read_inline() on the caller's thread, until
  /// end_read().
  bool begin_read(activation& tenant, base::time_point now);
  void end_read(activation& tenant, base::time_point now);

  /// The tenant that a worker must run next, before it calls finish_task(). Null ends the worker.
  activation* next_task(base::time_point now);
  void finish_task(activation& tenant, base::time_point now);
  /// When the driver must next call set_worker_limit().
  base::time_point next_worker_check_at() const;
  /// Reports how many of the running tasks are blocked rather than computing, and how many CPUs the
  /// process may use.
  void set_worker_limit(unsigned blocked_tasks, unsigned cpus, base::time_point now);

  /// The store call to make now, if any. Report its result to loaded() or saved().
  std::optional<store_call> next_call(base::time_point now);
  base::time_point next_call_at() const { return store_queue_.next_call_at(); }
  void loaded(const store_call& call, result<std::vector<state_record>> found,
              base::time_point now);
  void saved(const store_call& call, const result<std::vector<bool>>& were_made,
             const member_snapshot& member, base::time_point now);

  /// Starts workers, ends the requests that have waited for too long, and enforces `max_memory`.
  void advance(base::time_point now);
  base::time_point next_deadline() const;
  /// Returns all waiting requests to their callers. Afterwards, no timer is needed.
  void stop(base::time_point now);

  /// The admitted requests that have no reply yet.
  std::size_t queued_requests() const { return queued_requests_; }
  /// The key of a tenant whose function has been running for `hung_after`, if any.
  std::optional<std::string> hung_tenant(base::time_point now) const;
  /// Whether all work has ended, except for hung functions and what waits for them.
  bool is_drained(base::time_point now) const;
  effects& out() { return out_; }

 private:
  /// The queues that a request has to pass, and what it would wait for in them.
  struct forecast {
    backlog ahead;
    base::duration shared_age;  ///< The age of that backlog, without the tenant's own queue.
    const char* bottleneck;     ///< The reason for a rejection.
  };

  forecast forecast_for(const activation* tenant, const request& req, base::time_point now) const;
  const char* store_bottleneck() const;
  /// The reply to a request that can't be admitted. `tenant` is null if it is not open.
  std::optional<reply> check(const activation* tenant, const request& req, base::time_point now);
  /// Ends the waiting requests that are late, and all that delay a handoff.
  void sweep(base::time_point now);
  void sweep_queue(activation& tenant, base::time_point now);
  bool must_return(const activation::admitted_request& waiting) const;

  bool is_busy(const activation& tenant) const {
    return tenant.list == &waiting_ || tenant.list == &running_;
  }
  static void move_to(std::list<activation>& list, activation& tenant);
  void make_ready(activation& tenant, base::time_point now);
  /// Makes the tenant ready if it has queued requests, and otherwise idle.
  void resume(activation& tenant, base::time_point now);
  void begin_running(activation& tenant, base::time_point now);
  void add_worker_if_due(base::time_point now);
  base::time_point next_worker_at() const;

  void report_notices(activation& tenant);
  /// Queues the load or save that the tenant needs next, or ends its batch.
  void proceed(activation& tenant, holder::need next, base::time_point now);
  std::size_t memory_for_load(const activation& tenant) const;
  void end_batch(activation& tenant, base::time_point now);
  /// Sends the reply to each attempt of the request.
  void end_request(activation& tenant, activation::admitted_request& ended, reply made);
  void set_memory(activation& tenant, std::size_t bytes);
  void set_reserved_memory(activation& tenant, std::size_t bytes);

  const std::uint64_t member_;
  const tenants_options& options_;
  const tenant_factory& factory_;
  base::rng rng_;

  // Each tenant is in one of these four lists.
  std::list<activation> idle_;       ///< The least recently used comes first.
  std::list<activation> unloading_;  ///< Idle, and waiting for close().
  std::list<activation> waiting_;    ///< For a worker, or for the store.
  std::list<activation> running_;    ///< The one that has run for longest comes first.

  std::deque<activation*> ready_;  ///< The tenants that wait for a worker.
  drain_rate ready_drain_;         ///< In batches.
  store_queue store_queue_;
  /// The last rejection that a shared queue has caused.
  struct {
    base::duration age{};  ///< See forecast::shared_age.
    base::time_point at = base::time_point::min();
  } last_overload_;
  std::size_t queued_requests_ = 0;
  std::size_t memory_ = 0;  ///< The sum of activation::memory.
  base::time_point next_sweep_{};
  bool is_stopped_ = false;

  unsigned workers_ = 0;
  unsigned running_tasks_ = 0;  ///< The other workers are about to call next_task().
  unsigned max_computing_tasks_ = 1;
  unsigned worker_limit_ = 1;
  base::time_point next_worker_check_{};
  effects out_;
};

}  // namespace lifering::tenants_detail
