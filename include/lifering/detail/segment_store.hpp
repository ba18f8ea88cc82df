// Internal. The objects of a handoff_map, as the protocol in lib/core/handoff sees them. All times
// are those of CLOCK_MONOTONIC.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/detail/config.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {
class cluster;
struct handoff_map_options;
struct handoff_map_stats;
}  // namespace lifering

namespace lifering::handoff_detail {

using std::chrono::milliseconds;

/// Whether the keys of one ring segment may be locked. Only the handoff opens and closes it.
class gate {
 public:
  /// Returns whether the gate is open. If so, the segment counts as used from now on.
  bool enter() noexcept {
    std::uint8_t seen = state_;
    if (seen == open_bit && state_.compare_exchange_strong(seen, open_bit | used_bit)) return true;
    return (seen & open_bit) != 0;
  }

  bool is_open() const noexcept { return (state_ & open_bit) != 0; }
  void open() noexcept { state_ |= open_bit; }
  /// Returns whether this copy of the segment has ever been used, on any member.
  bool close() noexcept { return (state_.fetch_and(used_bit) & used_bit) != 0; }
  /// Requires a closed gate.
  void set_used(bool was_used) noexcept { state_ = was_used ? used_bit : std::uint8_t{0}; }

  std::atomic<milliseconds> lost_at{};  ///< When an object of the segment may last have been lost.

 private:
  static constexpr std::uint8_t open_bit = 1;
  static constexpr std::uint8_t used_bit = 2;

  std::atomic<std::uint8_t> state_{0};
};

/// Only the handoff's thread calls the virtual functions. take(), put() and discard() require a
/// closed gate.
class segment_store {
 public:
  /// `save` runs the application's function, and so may throw.
  using saver = std::function<void(std::string_view key, milliseconds used_at,
                                   const std::function<std::string()>& save)>;

  explicit segment_store(std::size_t segments) : gates(segments) {}

  /// Passes each object of the segment to `receive`, and removes it. If the application has locked
  /// one of its keys, returns false instead.
  virtual bool take(std::uint32_t segment, const saver& receive) = 0;
  /// Restores an object. Throws what the application's function throws.
  virtual void put(std::uint32_t segment, std::string_view key, std::string_view bytes,
                   milliseconds used_at) = 0;
  /// Returns the number of objects. A locked one is removed when its lock ends.
  virtual std::size_t discard(std::uint32_t segment) = 0;
  /// The segments for which requests are waiting. It may have duplicates.
  virtual std::vector<std::uint32_t> awaited() = 0;
  /// The number of keys that have an object or a request. Thread-safe.
  virtual std::size_t size() const noexcept = 0;

  std::vector<gate> gates;

 protected:
  ~segment_store() = default;
};

/// Adds what the handoff's driver needs.
class driven_store : public segment_store {
 public:
  using segment_store::segment_store;

  /// Continues the requests that needn't wait any longer. Their callbacks may destroy the map.
  virtual void resume() = 0;
  /// Removes some of the objects that have been idle for too long.
  virtual void sweep() = 0;

  /// All gates count as closed from this time on. It keeps a process that has been paused from
  /// granting a lock before the handoff has noticed the pause.
  std::atomic<milliseconds> open_until{};
  std::atomic<bool> has_ended{false};  ///< The member has left or stopped.
  std::function<void()> wake;          ///< Requests a call of resume(). It may run under a mutex.

 protected:
  ~driven_store() = default;
};

/// Runs the handoff of one map, on a thread of its own.
class LIFERING_API driver {
 public:
  virtual ~driver() = default;
  virtual handoff_map_stats stats() const = 0;
  /// Ends the thread, and waits for it unless it is the calling one.
  virtual void close() = 0;
};

/// Throws errc::invalid_option, invalid_placement or too_many_rings.
LIFERING_API std::size_t count_segments(const cluster& member, const handoff_map_options& options);

/// Throws errc::name_in_use.
LIFERING_API std::shared_ptr<driver> start_driver(const cluster& member,
                                                  const handoff_map_options& options,
                                                  std::shared_ptr<driven_store> objects);

}  // namespace lifering::handoff_detail
