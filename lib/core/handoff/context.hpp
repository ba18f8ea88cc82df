// What the parts of the handoff's state machine share: its inputs, its outputs and its limits.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/member.hpp>
#include <lifering/detail/segment_store.hpp>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering::handoff_detail {

using instant = milliseconds;
using segment_list = std::vector<std::uint32_t>;

/// A peer that gossip lists, but that our queries don't reach for this long, counts as cut off.
inline constexpr milliseconds max_silence{15'000};
/// The pause before a segment that is locked or was refused is tried again.
inline constexpr milliseconds retry_delay{10};
/// The most segments that a message lists, so that it fits into the smallest datagram.
inline constexpr int max_listed = 64;

struct limits {
  std::size_t transfer = 256 << 10;  ///< A transfer of this size gets no further segment.
  std::size_t chunk = 1'040'000;
  std::size_t object = 64 << 20;
  std::size_t segment = 1 << 30;
  /// For all incomplete transfers in one direction. A larger one travels alone.
  std::size_t in_transit = 64 << 20;
  /// A shorter pause of this process can't make its peers declare it failed.
  milliseconds pause{1500};
};

/// The cluster as gossip shows it.
struct view {
  struct member {
    std::uint64_t epoch = 0;
    std::uint64_t incarnation = 0;
    member_phase phase = member_phase::serving;
  };

  std::map<std::string, member, std::less<>> peers{};
  member self{.phase = member_phase::joining};
  bool is_isolated = false;
  std::uint64_t ring_checksum = 0;
  /// Returns an empty name if the segment has no owner.
  std::function<std::string_view(std::uint32_t)> owner_of = [](std::uint32_t) { return ""; };
};

enum class topic : std::uint8_t { offer, chunk, survey };

/// A query to send. Pass its outcome to machine::on_result(), even if it has failed.
struct call {
  std::uint64_t id;
  topic kind;
  std::vector<std::string> to;
  std::string payload;
  milliseconds timeout;
};

/// An event for the log.
struct notice {
  enum class cause : std::uint8_t {
    no_holder,    ///< `count` segments begin empty.
    bad_object,   ///< The object of the key `subject` could not be saved or restored.
    undelivered,  ///< `count` objects could not be handed to the member `subject`.
    duplicates,   ///< `count` objects were in copies that have lost against others.
    count_
  };

  cause kind;
  std::size_t count;
  std::string subject{};
  std::string reason{};
};

struct counters {
  std::uint64_t sent = 0;
  std::uint64_t received = 0;
  std::uint64_t lost = 0;
  std::uint64_t segments_created = 0;
};

struct context {
  const std::string self;
  segment_store& objects;
  /// The source of ids. It must start above those of this process's earlier maps, and at a value
  /// that no other process is likely to use.
  std::uint64_t last_id;
  const limits bounds{};
  /// Whether there is time left to save another segment before the next input.
  const std::function<bool()> has_time = [] { return true; };

  instant now{};
  instant resumed_at{};  ///< The end of this process's last pause.
  view cluster{};
  counters counts{};
  std::uint64_t lost_by_peers = 0;  ///< The objects that receivers could not restore.
  std::vector<call> calls{};
  std::vector<notice> notices{};

  std::uint64_t send(topic kind, std::vector<std::string> to, std::string payload,
                     milliseconds timeout) {
    calls.push_back({++last_id, kind, std::move(to), std::move(payload), timeout});
    return last_id;
  }

  void note_loss(notice lost) {
    counts.lost += lost.count;
    if (lost.count > 0) notices.push_back(std::move(lost));
  }

  /// How long a wait has lasted, not counting what came before a pause of our own.
  milliseconds time_since(instant began) const { return now - std::max(began, resumed_at); }
};

/// Limits a peer's time, so that arithmetic on it can't overflow.
inline instant peer_time(std::int64_t count) {
  constexpr std::int64_t limit = std::int64_t{1} << 52;
  return instant(std::clamp(count, -limit, limit));
}

}  // namespace lifering::handoff_detail
