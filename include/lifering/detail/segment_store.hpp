// Internal. The objects of a handoff_map, as the protocol in lib/core/handoff sees them. All times
// are those of CLOCK_MONOTONIC.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

namespace lifering {

class cluster;
struct handoff_map_options;
struct handoff_map_stats;

/// Why an object of a handoff_map is no longer active on this member.
enum class handoff_departure : std::uint8_t {
  erased,     ///< A lock has erased or replaced it.
  expired,    ///< It was idle for `idle_time`.
  moved,      ///< Another member owns its key now.
  merged,     ///< Another member's copy has replaced or erased it.
  suspended,  ///< This member was paused, is cut off or has stopped. The object may become active
              ///< again.
};

}  // namespace lifering

namespace lifering::handoff_detail {

using std::chrono::milliseconds;

inline constexpr std::size_t max_object_size = 64 << 20;

/// Identifies a change. A *term* is a random name for an unbroken line of holders of one segment.
/// The stamps of a copy increase, and are close to the wall clock's microseconds. 0 is no change.
struct dot {
  std::uint64_t term = 0;
  std::uint64_t stamp = 0;

  friend bool operator==(const dot&, const dot&) = default;
};

/// The changes that have created an object, and last modified it.
struct version {
  dot born{};
  dot changed{};

  friend bool operator==(const version&, const version&) = default;
};

/// An object in its saved form.
struct record {
  version dots{};
  milliseconds used_at{};
  std::string bytes{};
};

/// What has happened to a key, or how a capture has found it.
struct change {
  std::uint32_t segment = 0;
  std::string key{};
  std::optional<record> object{};  ///< Empty if it is absent, or could not be saved.
  std::string error{};             ///< Why it could not be saved.
  bool erases = false;             ///< The earlier object, if any, must never return.
  bool modifies = false;
  std::uint32_t capture = 0;  ///< The capture that has waited for this key, or 0.
  dot at{};                   ///< Set by segment_store::publish() if it erases or modifies.
};

/// Waits until a backup has a segment's changes up to a stamp.
struct commit {
  std::uint32_t segment = 0;
  milliseconds deadline{};
  std::function<void(result<>)> done{};
  std::uint64_t stamp = 0;  ///< Set by segment_store::publish().
};

/// What the locks of one ring segment share with the handoff, which sets all but the last fields.
struct gate {
  std::atomic<bool> is_open{false};
  std::atomic<bool> is_active{false};       ///< Unlike `is_open`, it stays set during a merge.
  std::atomic<bool> is_unsure{false};       ///< Another copy may have changes that this one lacks.
  std::atomic<bool> is_followed{false};     ///< The handoff wants each change.
  std::atomic<bool> has_keeper{false};      ///< A backup will soon confirm a change.
  std::atomic<handoff_departure> reason{};  ///< Why it is not active.
  std::atomic<milliseconds> lost_at{};      ///< When a change may last have been lost.
  /// The backup has all changes below this stamp. 0 if there is no backup.
  std::atomic<std::uint64_t> confirmed{0};
  std::uint64_t term = 0;  ///< It changes only while no key is locked.

  std::atomic<std::uint64_t> stamp{0};  ///< That of the last change.
  std::atomic<std::uint32_t> entries{0};
};

/// Only the handoff's thread calls the virtual functions. put(), remove() and discard() require a
/// closed gate, and a capture that has found no lock since.
class segment_store {
 public:
  explicit segment_store(std::size_t segments) : gates(segments) {}

  /// Saves each object, and passes it to `receive`. Returns the number of keys that are locked.
  /// Each of those is published with this number when its lock ends.
  virtual std::size_t capture(std::uint32_t segment, std::uint32_t number,
                              const std::function<void(change&&)>& receive) = 0;
  /// Restores an object, unless that version is here. Throws what the application's function
  /// throws.
  virtual void put(std::uint32_t segment, std::string_view key, const record& saved) = 0;
  virtual void remove(std::string_view key) = 0;
  virtual void discard(std::uint32_t segment) = 0;
  /// Runs the application's `merge` on two saved objects. Returns nothing without one. May throw.
  virtual std::optional<std::string> combine(std::string_view key, std::string_view prevailing,
                                             std::string_view other) = 0;
  /// Called after gate::is_active has changed.
  virtual void announce(std::uint32_t segment) = 0;
  /// The segments for which requests are waiting. It may have duplicates.
  virtual std::vector<std::uint32_t> awaited() = 0;
  /// The number of keys that have an object or a request. Thread-safe.
  virtual std::size_t size() const noexcept = 0;

  /// Updates an object's version for a change, and queues what the handoff needs. The key must be
  /// locked. Returns whether the handoff has to wake up. Thread-safe.
  bool publish(change&& made, version& dots, std::uint64_t wall_time, commit* waiting = nullptr) {
    gate& entrance = gates[made.segment];
    const std::lock_guard guard(journal_mutex_);
    const bool was_idle = !is_awake_;
    stamp(made, dots, wall_time);
    const bool is_wanted = entrance.is_followed || made.capture != 0;
    if (is_closed_) return false;
    if (made.capture != 0 || made.erases || (is_wanted && made.modifies))
      changes_.push_back(std::move(made));
    if (waiting != nullptr) {
      waiting->stamp = entrance.stamp;
      commits_.push_back(std::exchange(*waiting, {}));
    }
    is_awake_ = is_awake_ || is_wanted || waiting != nullptr;
    return was_idle && is_awake_;
  }

  /// Like publish(), for a change that capture() passes on itself.
  void stamp_captured(change& made, version& dots, std::uint64_t wall_time) {
    const std::lock_guard guard(journal_mutex_);
    stamp(made, dots, wall_time);
  }

  /// Swaps what has been published with these empty vectors. After `closes`, nothing is queued.
  void take_published(std::vector<change>& changes, std::vector<commit>& commits,
                      bool closes = false) {
    const std::lock_guard guard(journal_mutex_);
    changes.swap(changes_);
    commits.swap(commits_);
    is_awake_ = false;
    is_closed_ = is_closed_ || closes;
  }

  /// Makes the journal have every change after the stamp that it returns.
  std::uint64_t follow(std::uint32_t segment) {
    const std::lock_guard guard(journal_mutex_);
    gates[segment].is_followed = true;
    return gates[segment].stamp;
  }

  std::vector<gate> gates;

 protected:
  ~segment_store() = default;

 private:
  void stamp(change& made, version& dots, std::uint64_t wall_time) {
    gate& entrance = gates[made.segment];
    if (made.erases || made.modifies) {
      made.at = {entrance.term, std::max(entrance.stamp + 1, wall_time)};
      entrance.stamp = made.at.stamp;
      if (made.erases || !made.object) dots = {};
      if (made.object) dots = {dots.born.stamp != 0 ? dots.born : made.at, made.at};
    }
    if (made.object) made.object->dots = dots;
  }

  std::mutex journal_mutex_;
  std::vector<change> changes_;
  std::vector<commit> commits_;
  bool is_awake_ = false;
  bool is_closed_ = false;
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
  std::atomic<bool> has_ended{false};    ///< The member has left or stopped.
  std::atomic<bool> is_isolated{false};  ///< It reaches none of its peers.
  std::atomic<bool> is_deserted{false};  ///< All of its peers have failed, or so it seems.
  std::atomic<std::thread::id> driver_thread{};
  std::function<void()> wake;  ///< Requests a call of resume(). It may run under a mutex.
  /// Logs an exception of the application's function of that name.
  std::function<void(const char* function, std::string_view key, std::string_view what)> report;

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

/// Calls `work`, and returns the text of its exception, or an empty string. The header that calls
/// this may be compiled without exceptions.
LIFERING_API std::string attempt(const std::function<void()>& work);

/// Throws errc::invalid_option, invalid_placement or too_many_rings.
LIFERING_API std::size_t count_segments(const cluster& member, const handoff_map_options& options);

/// Throws errc::name_in_use.
LIFERING_API std::shared_ptr<driver> start_driver(const cluster& member,
                                                  const handoff_map_options& options,
                                                  std::shared_ptr<driven_store> objects);

}  // namespace lifering::handoff_detail
