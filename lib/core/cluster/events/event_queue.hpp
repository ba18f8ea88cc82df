// The queue of events that have not yet been delivered to the application.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/event.hpp>
#include <list>
#include <map>
#include <optional>
#include <string_view>
#include <tuple>
#include <variant>
#include <vector>

#include "cluster/lifecycle/present_members.hpp"
#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// A queued event about one member, with the member's data before and after the change.
struct member_change {
  event_kind kind{};
  std::chrono::system_clock::time_point time;
  swim::record_ptr before;  ///< Null if the member was not present.
  swim::record_ptr after;
  std::uint32_t merged = 0;  ///< How many earlier changes were merged into this one.
};

/// An event about the state of this member. Only the latest event of each type matters.
using own_event = std::variant<connectivity_event, readiness_event, end_event>;

/// A queue that accepts every event and still stays bounded, by merging events when it is full.
///
/// A new event about a member is then merged with the last queued event about that member. The
/// result describes the whole change, so the application skips intermediate states but always
/// learns the final one. If a member joined and went away while both events were queued, both
/// disappear. An event with nothing to merge with is still queued, so the limit can be exceeded by
/// one event for each member and each kind of notice.
///
/// In a full queue, an event about our own state replaces the previous one of its type. Ring events
/// hold whole rings, so they are merged when those exceed a limit in bytes.
///
/// Events are numbered when they leave the queue, so merging leaves no gap in the numbers. The
/// events of service rings get no number, because most listeners don't see them. Not thread-safe.
class event_queue {
 public:
  /// How many events the queue holds before it begins to merge them.
  static constexpr std::size_t default_max_events = 4096;
  /// Each ring event holds a whole ring. Once the queued ones take this much memory, new ring
  /// events are merged with them. It is enough for about 120 rings of the default size.
  static constexpr std::size_t max_ring_bytes = std::size_t{64} << 20;

  event_queue(std::size_t max_events, std::size_t ring_bytes)
      : max_events_(max_events), max_ring_bytes_(ring_bytes) {}

  /// Queues an event at the back. The exception is `declared_failed` (the peers have declared this
  /// member failed), which goes to the front, because the application must learn immediately that
  /// the peers have taken over its keys.
  void push(member_change change);
  void push(ring_event change);
  void push(own_event change);

  /// Removes the first event. A quick restart comes out as two: `failed`, and then `joined`.
  std::optional<event> pop();

  /// What a new listener must know of the events that pop() has returned: `joined` for each present
  /// peer and the last readiness_event, all with the number 0, and then the end_event.
  std::vector<event> replay() const;

  void set_max_events(std::size_t count) noexcept { max_events_ = count; }  ///< For tests.

  std::size_t size() const noexcept { return entries_.size(); }

  /// How many events were merged into others or disappeared.
  std::uint64_t merged() const noexcept { return merged_; }

 private:
  using entry = std::variant<member_change, ring_event, own_event>;
  using position = std::list<entry>::iterator;

  /// Two events can be merged if these three values are equal: the index of the event's type in
  /// `entry`, the event's kind (only if is_notice() is true, else a default value), and the name of
  /// the member or ring that the event is about.
  using merge_key = std::tuple<std::size_t, event_kind, std::string_view>;
  static merge_key key_of(const entry& value);

  /// Removes and returns the last queued event that `newer` can be merged with, if there is one.
  template <class Event>
  std::optional<Event> take_last_mergeable(const Event& newer);
  void insert(position before, entry value);
  /// Removes the event at that position from the queue, and returns it.
  entry take(position at);
  void track_presence(const member_change& change);

  struct last_change {
    std::chrono::system_clock::time_point time;
    swim::record_ptr record;
  };

  std::size_t max_events_;
  const std::size_t max_ring_bytes_;
  std::list<entry> entries_;
  /// For each merge_key, the newest queued event with that key. The key's string_view points into
  /// that event.
  std::map<merge_key, position> last_entry_by_key_;
  /// The peers of replay(), by name. The key points into the record.
  std::map<std::string_view, last_change> present_;
  std::optional<readiness_event> readiness_;  ///< For replay().
  std::optional<end_event> end_;              ///< For replay().
  /// The memory that the rings in the queued ring events take.
  std::size_t ring_bytes_ = 0;
  /// The sequence number of the last event that pop() has numbered.
  std::uint64_t last_number_ = 0;
  std::uint64_t merged_ = 0;  ///< How many events were merged into others or disappeared.
};

}  // namespace lifering::cluster_detail
