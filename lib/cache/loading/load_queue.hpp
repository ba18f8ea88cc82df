// The loads of one cache on this member, from when they are queued until they end or are abandoned,
// and the calls of the loader that work on them. It uses no clock and no thread.
//
// Invariant: nothing stays here beyond `load_timeout`, except for a count of the calls that hang.
// So a loader that hangs makes neither the queue nor the number of threads grow without a bound.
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

struct load {
  load_id id = 0;
  std::string key{};
  instant began{};
  bool has_lock = false;    ///< Without the load lock, only this member gets the value.
  bool is_refresh = false;  ///< No caller waits for a refresh.
};

struct loader_call {
  std::uint64_t id = 0;
  std::vector<load> loads{};
};

class load_queue {
 public:
  /// Up to this many calls that have exceeded `load_timeout` don't count towards `loaders`.
  static constexpr std::size_t hung_calls_max = 1024;

  explicit load_queue(const cache_options& settings) : settings_(settings) {}

  /// Adds a load. Its `load_timeout` counts from `queued.began`.
  void add(const load& queued);
  /// Queues one call of the loader for these loads.
  void call_for(std::vector<load_id> ids) { waiting_calls_.push_back(std::move(ids)); }
  /// Returns the next call of the loader that may begin now, if any. Call it even if no call is
  /// `allowed`, since it also removes ended loads from the queue.
  std::optional<loader_call> begin_call(instant now, bool allowed = true);
  void end_call(std::uint64_t id);

  /// Removes a load and returns it. Returns nothing if it has been removed before.
  std::optional<load> take(load_id id);
  /// Removes and returns a load that has exceeded `load_timeout`, if there is one.
  std::optional<load> take_overdue(instant now);
  std::size_t size() const { return loads_.size(); }
  instant next_deadline() const;

 private:
  const cache_options& settings_;
  std::map<load_id, load> loads_;
  std::set<std::pair<instant, load_id>> by_age_;
  std::deque<std::vector<load_id>> waiting_calls_;
  /// When each running call began. Calls that hang are only counted.
  std::map<std::uint64_t, instant> running_calls_;
  std::size_t hung_calls_ = 0;
  std::uint64_t last_call_ = 0;
};

}  // namespace lifering::cache_detail
