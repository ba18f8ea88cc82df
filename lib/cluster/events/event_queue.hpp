// The events that wait for the application: ordered, bounded, and with the last state always right.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/event.hpp>
#include <list>
#include <map>
#include <optional>
#include <string_view>
#include <tuple>
#include <variant>

#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

struct member_change {
  event_kind kind{};
  std::chrono::system_clock::time_point time;
  swim::record_ptr before;  ///< Null if the member was not present.
  swim::record_ptr after;
  std::uint32_t merged = 0;  ///< How many earlier changes were merged into this one.
};

/// Whether events of this kind tell us about ourselves without changing the member list.
constexpr bool is_notice(event_kind kind) noexcept {
  return kind == event_kind::superseded || kind == event_kind::isolated ||
         kind == event_kind::evicted;
}

/// A queue that accepts every event and still stays bounded.
///
/// When it is full, a member's new event is merged with its last waiting one into the difference
/// between what the application saw and what is true now. If the member came and went unseen, both
/// events disappear. So the limit is exceeded by at most one event for each member and each kind of
/// notice. Connectivity events replace each other likewise. Ring events have their own limit, in
/// bytes.
///
/// Events are numbered when they leave the queue, so the application sees no gap. Not thread-safe.
class event_queue {
 public:
  event_queue(std::size_t events_max, std::size_t ring_bytes_max)
      : events_max_(events_max), ring_bytes_max_(ring_bytes_max) {}

  /// An `evicted` event goes to the front of the queue, every other event to the back.
  void push(member_change change);
  void push(ring_event change);
  void push(connectivity_event change);

  std::optional<event> pop();

  std::size_t size() const noexcept { return entries_.size(); }

  /// How many events were merged into others or disappeared.
  std::uint64_t merged() const noexcept { return merged_; }

 private:
  using entry = std::variant<member_change, ring_event, connectivity_event>;
  using position = std::list<entry>::iterator;

  /// Events with equal keys can be merged: {type of entry, kind of notice, member's name}.
  using merge_key = std::tuple<std::size_t, event_kind, std::string_view>;
  static merge_key key_of(const entry& value);

  template <class Event>
  std::optional<Event> take_last_like(const Event& newer);
  void insert(position before, entry value);
  entry take(position at);

  const std::size_t events_max_;
  const std::size_t ring_bytes_max_;
  std::list<entry> entries_;
  std::map<merge_key, position> last_;  ///< A key's name points into the entry that it maps to.
  std::size_t ring_bytes_ = 0;
  std::uint64_t last_number_ = 0;
  std::uint64_t merged_ = 0;
};

}  // namespace lifering::cluster_detail
