// What the parts of the handoff's state machine share: its inputs, its outputs and its limits.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/member.hpp>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "handoff/state/history.hpp"

namespace lifering::handoff_detail {

using segment_list = std::vector<std::uint32_t>;

/// A hash of a member's name and epoch. 0 is no process.
using process_id = std::uint64_t;
process_id process_of(std::string_view name, std::uint64_t epoch);

/// A peer that gossip lists, but that doesn't respond for this long, counts as cut off.
inline constexpr milliseconds max_silence{15'000};
/// The first pause before something that was refused is tried again.
inline constexpr milliseconds retry_delay{10};
/// The most segments that a report or a reply lists.
inline constexpr int max_listed = 64;

struct limits {
  std::size_t batch = 128 << 10;  ///< A frame of this size gets no further item.
  /// Moves and backups wait while a link has this much unacknowledged. It adapts to the link.
  std::size_t min_window = 32 << 10;
  std::size_t max_window = 16 << 20;
  std::size_t backlog = 64 << 20;  ///< Beyond this, a link's backups begin again later.
  std::size_t object = max_object_size;
  std::size_t segment = 1 << 30;
  /// A shorter pause of this process can't make its peers declare it failed.
  milliseconds pause{1500};
  milliseconds round{1000};  ///< How long a poll waits for its reports.
};

/// The cluster as gossip shows it.
struct view {
  struct member {
    std::uint64_t epoch = 0;
    std::uint64_t incarnation = 0;
    member_phase phase = member_phase::serving;
    bool is_suspect = false;
    std::string zone{};
  };

  std::map<std::string, member, std::less<>> peers{};
  member self{.phase = member_phase::joining};
  bool is_isolated = false;
  std::uint64_t ring_checksum = 0;
  /// Returns an empty name if the segment has no owner.
  std::function<std::string_view(std::uint32_t)> owner_of = [](std::uint32_t) { return ""; };
  /// The first `count` members of the segment's preference list.
  std::function<std::vector<std::string_view>(std::uint32_t, std::size_t count)> successors_of =
      [](std::uint32_t, std::size_t) { return std::vector<std::string_view>(); };
  bool has_other_zone = false;           ///< Some member of the ring is not in our zone.
  std::set<std::string> failed_zones{};  ///< Those of the failed members, even if empty.

  /// If two other zones seem to have failed, ours is probably cut off, and theirs serve our keys. A
  /// member that was cut off alone would be isolated instead, and still have its peers.
  bool is_in_last_zone() const {
    return !self.zone.empty() && !has_other_zone && !peers.empty() &&
           failed_zones.size() - failed_zones.count(self.zone) >= 2;
  }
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

/// What to do with a connection. Report its end to machine::on_closed(), unless this closes it.
struct link_action {
  enum class verb : std::uint8_t { dial, send, close };

  verb what;
  std::uint64_t link;
  std::string bytes{};    ///< The frame to send, or the name of the peer to dial.
  std::uint64_t tag = 0;  ///< That of the peer's map.
};

/// An event for the log.
struct notice {
  enum class cause : std::uint8_t {
    no_holder,    ///< `count` segments begin empty.
    no_copy,      ///< The same after a failure.
    promoted,     ///< `count` segments continue from their backups.
    bad_object,   ///< The object of the key `subject` could not be saved or restored.
    unsaved,      ///< It stays here, but has no backup.
    undelivered,  ///< `count` objects could not be handed to the member `subject`.
    duplicates,   ///< `count` objects have lost against those of another copy.
    exception,    ///< A function has thrown for the key `subject`.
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
  std::uint64_t segments_promoted = 0;
};

/// Converts the times of one peer. The result is never too early, so no loss seems older than it
/// is.
class peer_clock {
 public:
  void observe(std::int64_t sent_at, instant now);
  instant local(std::int64_t time, instant now) const;

 private:
  /// Our clock minus the peer's, plus the shortest delay of its messages.
  milliseconds offset_ = milliseconds::max();
  instant aged_at_{};
};

struct context {
  const std::string self;
  segment_store& objects;
  /// The source of ids. It must start at a value that no other map is likely to use.
  std::uint64_t last_id;
  const bool has_backups = true;
  const limits bounds{};
  /// Whether there is time left to save or restore another segment before the next input.
  const std::function<bool()> has_time = [] { return true; };
  const std::uint64_t tag = random_id();  ///< Leads a peer's connection to this map.

  instant now{};
  std::uint64_t wall_time = 0;  ///< In microseconds.
  instant resumed_at{};         ///< The end of this process's last pause.
  view cluster{};
  counters counts{};
  std::uint64_t lost_by_peers = 0;  ///< The objects that receivers could not restore.
  bool has_deferred_work = false;   ///< has_time() has been false.
  std::vector<call> calls{};
  std::vector<link_action> actions{};
  std::vector<notice> notices{};
  std::vector<std::function<void()>> completions{};  ///< Those of commits.

  /// Never 0.
  std::uint64_t random_id();

  std::uint64_t send(topic kind, std::vector<std::string> to, std::string payload,
                     milliseconds timeout) {
    calls.push_back({++last_id, kind, std::move(to), std::move(payload), timeout});
    return last_id;
  }

  /// Adds to a similar notice, if the last one is.
  void note(notice event);
  void note_loss(notice lost) {
    counts.lost += lost.count;
    note(std::move(lost));
  }

  bool may_continue() {
    has_deferred_work = has_deferred_work || !has_time();
    return !has_deferred_work;
  }

  /// How long a wait has lasted, not counting what came before a pause of our own.
  milliseconds time_since(instant began) const { return now - std::max(began, resumed_at); }

  /// The erasures before this stamp can't meet a copy that lacks them, unless a member has failed.
  std::uint64_t erasure_horizon() const;
};

}  // namespace lifering::handoff_detail
