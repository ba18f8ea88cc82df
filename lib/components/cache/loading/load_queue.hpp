// The loads of one cache on this member, from when they are queued until they end or are abandoned,
// and the calls of the loader that work on them. It uses no clock and no thread.
//
// Invariant: a load waits here for at most `load_timeout`, and then runs for at most as long. After
// that, only a count of the calls that hang remains. So a loader that hangs makes neither the queue
// nor the number of threads grow without a bound.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cache/loading/record.hpp"

namespace lifering::cache_detail {

/// Identifies the loads of one get_many(), which share one call of the loader. 0 means no batch.
using batch_id = std::uint64_t;

enum class load_kind : std::uint8_t {
  locked,   ///< Loads a missing key under the key's cluster-wide load lock.
  refresh,  ///< Renews a cached value under the load lock. No caller waits for it.
  fallback  ///< Has no lock, so its value is only for this member, and isn't stored at the owner.
};

/// One attempt to get a key's value from the application's loader function.
struct load {
  bool has_lock() const { return kind != load_kind::fallback; }
  /// From when `load_timeout` counts. It starts again when the load leaves the queue.
  instant timed_from() const { return called_at.value_or(began); }

  load_id id = 0;
  std::string key{};
  instant began{};
  load_kind kind = load_kind::fallback;
  std::optional<instant> called_at{};  ///< When it left the queue, and was passed to the loader.
};

/// One call of the application's loader function, which may load several keys.
struct loader_call {
  std::uint64_t id = 0;
  std::vector<load> loads{};
};

/// Queues the calls of the loader, and limits how many of them run concurrently.
class load_queue {
 public:
  /// A call of the loader that exceeds `load_timeout` counts as hung. Up to this many hung calls
  /// don't count towards the limit `cache_options::loaders`, so that they don't block new loads.
  static constexpr std::size_t max_hung_calls = 1024;

  explicit load_queue(const cache_options& settings) : settings_(settings) {}

  /// Queues a load, alone or with the others of its batch.
  void add(const load& queued, batch_id batch = 0);

  /// Delays the batch's call of the loader until the matching release_batch(). A batch is held
  /// during each request to an owner, because the response may add a load to it.
  void hold_batch(batch_id id);
  void release_batch(batch_id id);
  /// Makes the batch's present loads due even if it is held, because a caller can't wait longer.
  void flush_batch(batch_id id);

  /// Dequeues the next call of the loader, if one may begin now. With `allowed` set to false, no
  /// call begins, and this only tidies the queue.
  std::optional<loader_call> begin_call(instant now, bool allowed = true);
  /// Notes that the call of the loader with this id has returned.
  void end_call(std::uint64_t id);

  /// Removes a load and returns it. Returns nothing if it has been removed before.
  std::optional<load> take(load_id id);
  /// Removes and returns a load that has exceeded `load_timeout`, if there is one.
  std::optional<load> take_overdue(instant now);
  std::size_t size() const { return loads_.size(); }
  instant next_deadline() const;
  /// For how long the loader has been working on its oldest unfinished load, or zero.
  duration longest_run_time(instant now) const;

 private:
  /// The loads that are being collected for one call of the loader.
  struct load_batch {
    std::size_t holds = 0;
    std::vector<load_id> loads{};
  };

  /// Notes that the load is being passed to the loader, and returns it.
  const load& start(load_id id, instant now);
  void queue_due_batches();

  const cache_options& settings_;
  std::map<load_id, load> loads_;
  std::set<std::pair<instant, load_id>> by_age_;  ///< The ids in `loads_`, by timed_from().
  std::map<batch_id, load_batch> batches_;
  std::vector<batch_id> due_batches_;  ///< The next begin_call() queues a call for each of these.
  /// The calls of the loader that have yet to begin, each with the ids of its loads.
  std::deque<std::vector<load_id>> waiting_calls_;
  /// When each load was passed to the loader, from the oldest unfinished load on. Unlike
  /// `running_calls_`, this covers an asynchronous loader after its call has returned.
  std::deque<std::pair<instant, load_id>> started_;
  /// The start time of each running call of the loader, by its id. A call that exceeds
  /// `load_timeout` is removed here, and counted in `hung_calls_`.
  std::map<std::uint64_t, instant> running_calls_;
  std::size_t hung_calls_ = 0;   ///< How many calls of the loader still run after `load_timeout`.
  std::uint64_t last_call_ = 0;  ///< The id of the latest call of the loader.
};

}  // namespace lifering::cache_detail
