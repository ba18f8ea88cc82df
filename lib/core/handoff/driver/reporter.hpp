// What a handoff_map tells people: its log lines, its metrics, and its part of `lifering status`.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/handoff_map.hpp>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/limited_log.hpp"
#include "base/threads/mutex.hpp"
#include "handoff/machine.hpp"
#include "internal/component.hpp"

namespace lifering::handoff_detail {

/// Thread-safe.
class reporter {
 public:
  reporter(const handoff_map_options& options, const segment_store& objects, base::logger log)
      : name_(options.name),
        capacity_(options.capacity),
        has_backups_(options.backups > 0),
        objects_(objects),
        log_(std::move(log)) {}

  void log(const notice& event, instant now);
  /// Notes how our share of the keys would grow if the largest other member stopped.
  void observe(const ring_snapshot& ring, std::string_view self);
  void set_counts(const counters& counts);
  /// Also logs the notices that are counted together.
  component_report summarize(const progress& state, member_phase phase, instant now);

  handoff_map_stats stats() const;
  void add_metrics(std::vector<metric>& all) const;

 private:
  void write(const notice& event, instant now) LIFERING_REQUIRES(mutex_);
  /// The further keys for which there would be room after another member has stopped.
  double spare_capacity() const LIFERING_REQUIRES(mutex_);

  const std::string name_;
  const std::size_t capacity_;
  const bool has_backups_;
  const segment_store& objects_;

  mutable base::mutex mutex_;
  base::limited_log<notice::cause> log_ LIFERING_GUARDED_BY(mutex_);
  std::map<notice::cause, std::size_t> segments_ LIFERING_GUARDED_BY(mutex_);  ///< Not yet logged.
  instant log_at_ LIFERING_GUARDED_BY(mutex_){};
  counters counts_ LIFERING_GUARDED_BY(mutex_);
  progress state_ LIFERING_GUARDED_BY(mutex_);
  double growth_ LIFERING_GUARDED_BY(mutex_) = 1;
  bool is_on_ring_ LIFERING_GUARDED_BY(mutex_) = false;
  /// Until then, a segment may begin empty because the cluster is new.
  bool has_served_ LIFERING_GUARDED_BY(mutex_) = false;
  std::optional<std::chrono::steady_clock::time_point> lost_at_ LIFERING_GUARDED_BY(mutex_);
  std::uint64_t lost_segments_ LIFERING_GUARDED_BY(mutex_) = 0;
};

}  // namespace lifering::handoff_detail
