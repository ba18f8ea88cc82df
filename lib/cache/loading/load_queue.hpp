// The loads of one cache on this member, from when they are ordered until they end or are given up,
// and the calls of the loader that work on them. It knows no clock and no thread.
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
  bool has_token = false;   ///< Otherwise only this member gets the value.
  bool is_refresh = false;  ///< Nobody waits for it. Otherwise its key's flight may.
};

struct loader_call {
  std::uint64_t id = 0;
  std::vector<load> loads{};
};

class load_queue {
 public:
  /// So many calls that have exceeded `load_timeout` don't count towards `loaders`.
  static constexpr std::size_t hung_calls_max = 1024;

  explicit load_queue(const cache_options& settings) : settings_(settings) {}

  /// Its time runs from `ordered.began`.
  void add(const load& ordered);
  /// Queues one call of the loader for these loads.
  void call_for(std::vector<load_id> ids) { waiting_calls_.push_back(std::move(ids)); }
  /// The next call that may begin now, if any. Call it also when none is `allowed`, since it
  /// tidies the queue.
  std::optional<loader_call> begin_call(instant now, bool allowed = true);
  void end_call(std::uint64_t id);

  /// Takes a load out. Nothing if it has been taken before.
  std::optional<load> take(load_id id);
  /// Takes out a load that has exceeded `load_timeout`, if there is one.
  std::optional<load> take_overdue(instant now);
  std::size_t size() const { return loads_.size(); }
  instant next_deadline() const;

 private:
  const cache_options& settings_;
  std::map<load_id, load> loads_;
  std::set<std::pair<instant, load_id>> by_age_;
  std::deque<std::vector<load_id>> waiting_calls_;
  std::map<std::uint64_t, instant> running_calls_;  ///< When each began, unless it hangs.
  std::size_t hung_calls_ = 0;
  std::uint64_t last_call_ = 0;
};

}  // namespace lifering::cache_detail
