// The recent events of a member, and the time of each peer's latest change of state.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <lifering/control.hpp>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "control/subscription.hpp"

namespace lifering::control {

/// Listens to a cluster for as long as it lives. Safe from any thread.
///
/// Readers hold only a position in one shared log, so a slow reader costs no memory. It skips the
/// events that have been dropped, which it can tell by their numbers.
class history {
 public:
  using time_point = std::chrono::system_clock::time_point;
  static constexpr std::size_t events_max = 1024;

  explicit history(cluster& member);

  /// The number of the newest event, or 0.
  std::uint64_t newest() const;

  /// The events after `position` as server-sent events; advances `position`.
  std::string read(std::uint64_t& position, std::chrono::milliseconds wait) const;

  /// When that member last changed its state or its instance, if we saw it.
  std::optional<time_point> since(const std::string& name) const;

  time_point started() const noexcept { return started_; }

 private:
  struct entry {
    std::uint64_t number;
    std::string text;
  };

  void record(const event& change);

  const time_point started_ = std::chrono::system_clock::now();
  const std::size_t names_max_;
  mutable std::mutex mutex_;
  mutable std::condition_variable recorded_;
  std::deque<entry> events_;
  std::map<std::string, time_point> since_;
  const subscription subscription_;  ///< Last, because its listener uses the other members.
};

}  // namespace lifering::control
