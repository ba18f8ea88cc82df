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
#include "tenants/holder.hpp"
#include "tenants/store_queue.hpp"

namespace lifering::tenants_detail {

/// Keeps a tenant on this member until a request has ended. The driver wraps a lifering::guard.
class permit {
 public:
  virtual ~permit() = default;
  /// Whether this member still holds the tenant.
  virtual bool is_valid() const = 0;
};

/// Identifies the connection on which a request has arrived.
using origin_id = std::uint64_t;
/// The origin of the requests that were made on this member.
inline constexpr origin_id this_member = 0;

/// A tenant in memory, for one tenure of this member.
struct resident {
  /// Runs the task that scheduler::next_task() has assigned. This calls the application, so the
  /// driver must hold no lock.
  void run(member_snapshot now);

  struct admitted_request {
    request asked;
    std::unique_ptr<permit> held;
  };

  // While the tenant is running, only the thread that runs it uses these.
  holder machine;
  std::vector<admitted_request> batch{};         ///< The requests that share one save.
  std::optional<result<state_record>> loaded{};  ///< The input of the next task, if it resumes.
  holder::need next = holder::need::nothing;     ///< The output of the last task.
  bool is_closed = false;  ///< The tenure has ended, and the last task destroys the object.

  // Only the scheduler uses these.
  std::deque<admitted_request> queue{};
  std::size_t queued_bytes = 0;
  /// The origins of each request in `queue` and `batch`, by request::caller and request::number.
  std::map<std::pair<std::uint64_t, std::uint64_t>, std::vector<origin_id>> origins{};
  bool is_busy = false;      ///< It is ready, running, or waiting for the store.
  base::time_point since{};  ///< When it became ready, or began to run.
  /// Whether its last load and its last save have failed; see store_queue::lane_id::is_suspect.
  bool has_load_failed = false;
  bool has_save_failed = false;
  std::size_t memory = 0;  ///< What it counts against `max_memory`. 0 once it is to be unloaded.
  std::list<resident>::iterator position{};
};

/// Schedules the requests of all tenants on this member. The driver must serialize the calls.
class scheduler {
 public:
  /// The most requests of one tenant that share one save.
  static constexpr std::size_t batch_max = 256;
  /// For how long a task waits behind running ones before it gets a worker of its own.
  static constexpr std::chrono::milliseconds worker_delay{1};
  /// The workers count as exhausted when all are in use, and a task has waited for this long.
  static constexpr std::chrono::seconds exhausted_after{1};
  static constexpr std::chrono::seconds hung_after{30};

  /// The driver performs these, and then clears them.
  struct effects {
    /// The number of workers to start. Each calls next_task() until that returns null.
    unsigned new_workers = 0;
    std::vector<std::pair<holder::notice, record_version>> notices{};
    /// One key for each call of tenants_options::on_request, if that is set.
    std::vector<std::string> served_keys{};
    std::vector<std::pair<origin_id, reply>> replies{};    ///< They lack only reply::new_ticket.
    std::vector<std::unique_ptr<permit>> ended_permits{};  ///< To destroy after the replies.
    std::vector<std::string> keys_to_unload{};             ///< The tenures to end.
  };

  /// A call of state_store::save() if there are `writes`, and otherwise of state_store::load().
  struct store_call {
    store_queue::call group;
    std::vector<state_query> queries{};
    std::vector<state_write> writes{};
  };

  /// `member` is this member's ticket::member. The options and the factory must outlive this
  /// object.
  scheduler(std::uint64_t member, const tenants_options& options, const tenant_factory& make,
            base::rng rng)
      : member_(member), options_(options), factory_(make), rng_(rng), store_queue_(options) {}

  /// Reports that a tenure has begun. The reference is valid until close().
  resident& open(std::string key);
  /// Reports that the tenure has ended. All its permits must have been destroyed.
  void close(resident& tenant, base::time_point now);

  /// Takes a request, which will get exactly one reply for each distinct origin.
  void admit(resident& tenant, request asked, origin_id from, std::unique_ptr<permit> held,
             base::time_point now);
  /// If the tenant is idle, reserves it for holder::read_at_once() on the caller's thread, until
  /// end_read().
  bool begin_read(resident& tenant, base::time_point now);
  void end_read(resident& tenant, base::time_point now);

  /// The tenant that a worker must run next, before it calls finish_task(). Null ends the worker.
  resident* next_task(base::time_point now);
  void finish_task(resident& tenant, base::time_point now);
  /// Starts a worker if the tasks need another. Call it at next_worker_at().
  void add_worker_if_due(base::time_point now);
  base::time_point next_worker_at() const;

  /// The store call to make now, if any. Report its result to loaded() or saved().
  std::optional<store_call> next_call(base::time_point now);
  base::time_point next_call_at() const { return store_queue_.next_call_at(); }
  void loaded(const store_call& call, result<std::vector<state_record>> found,
              base::time_point now);
  void saved(const store_call& call, const result<std::vector<bool>>& were_made,
             const member_snapshot& member, base::time_point now);

  /// Enforces `max_memory`, and drops the requests that have expired while waiting for a worker.
  /// Call it a few times a second.
  void clean_up(base::time_point now);

  bool is_idle() const { return busy_tenants_ == 0; }
  bool are_workers_exhausted(base::time_point now) const;
  /// The key of a tenant whose function has been running for `hung_after`, if any.
  std::optional<std::string> hung_tenant(base::time_point now) const;
  effects& out() { return out_; }

 private:
  void make_ready(resident& tenant, base::time_point now);
  /// Makes the tenant ready if it has queued requests, and otherwise idle.
  void resume(resident& tenant, base::time_point now);
  void set_busy(resident& tenant, bool is_busy);
  void begin_running(resident& tenant, base::time_point now);
  void drop_expired(resident& tenant, base::time_point now);
  /// Queues the load or save that the tenant needs next, or ends its batch.
  void proceed(resident& tenant, holder::need next, base::time_point now);
  void end_batch(resident& tenant, base::time_point now);
  /// Sends the reply to all origins of the request.
  void end_request(resident& tenant, resident::admitted_request& ended, reply made);
  void set_memory(resident& tenant, std::size_t bytes);

  const std::uint64_t member_;
  const tenants_options& options_;
  const tenant_factory& factory_;
  base::rng rng_;

  // Each tenant is in one of these two lists.
  std::list<resident> resting_;  ///< The least recently used comes first.
  std::list<resident> running_;  ///< The one that has run for longest comes first.
  std::deque<resident*> ready_;  ///< The tenants that wait for a worker.
  store_queue store_queue_;
  std::size_t busy_tenants_ = 0;
  std::size_t memory_ = 0;  ///< The sum of resident::memory.

  unsigned workers_ = 0;
  unsigned running_tasks_ = 0;  ///< The other workers are about to call next_task().
  effects out_;
};

}  // namespace lifering::tenants_detail
