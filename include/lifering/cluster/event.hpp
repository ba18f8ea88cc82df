// Events tell the application what has changed in the cluster; see cluster::on_event().
//
//     cluster.on_event([](const lifering::member_event& event) {
//       if (event.kind == lifering::event_kind::failed) close_connections_to(event.subject.name);
//     });
//
// For one cluster object, these rules hold:
//   - Events are delivered one at a time, never under a lock, and are numbered from 1 without gaps.
//   - The first event about a member is `joined`. After `suspected` comes `recovered`, `failed`,
//     `left`, or `updated` if the member has restarted. After `failed` or `left` comes `joined`.
//   - When a member event is delivered, ring() already includes that change. The ring event comes
//     after the member events that caused it. Changes that follow a ring within 300 ms share the
//     next one, and their events wait for it.
//   - Each ring event's `before` is the previous ring event's `after`.
//   - If the listeners fall 4096 events behind, waiting events are merged. The field `merged` of
//     member events and ring events says so. Intermediate states are then lost, but the last state
//     is always right.
//   - `declared_failed` is delivered before all waiting events and messages, because the
//     application may be serving stale data.
//   - start() causes a ring event, if we own keys, then a connectivity event, and then a readiness
//     event. There is no `joined` about ourselves. Changes of our own metadata, weight or phase
//     come as `updated`.
//   - The events of named rings go only to routing::on_change(). They follow the main ring's event
//     of the same change, are merged like it, and have the number 0.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/member.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <lifering/ring.hpp>
#include <string>
#include <string_view>
#include <variant>

namespace lifering {

/// What happened to a member. The last three kinds are always about this process.
enum class event_kind : std::uint8_t {
  joined,      ///< It is present now. Before, it was unknown, had failed or had left.
  updated,     ///< It has restarted, or a field of its `member` other than `state` has changed.
  suspected,   ///< It has missed probes. It is still present, and keeps its keys.
  recovered,   ///< It was suspected, and has shown that it is alive.
  failed,      ///< It was declared dead, and its keys have moved to other members.
  left,        ///< It has called leave(), and its keys have moved to other members.
  superseded,  ///< Another process has our name. We own no keys any more, and have stopped.
  isolated,    ///< No peer answers us. The fault is probably ours, so we declare no peer failed.

  /// We have learned that our peers had declared us failed and taken over our keys. In JSON, and
  /// so in to_string(), its name is "evicted".
  declared_failed,
};

/// A change of one member.
struct member_event {
  event_kind kind{};                           ///< What happened.
  std::uint64_t number = 0;                    ///< Counts the events of all kinds, from 1.
  std::chrono::system_clock::time_point time;  ///< When this process learned of the change.
  std::uint32_t merged = 0;  ///< How many earlier events about this member were merged into it.
  member subject;            ///< The member after the change.

  /// True if the member has a new epoch and was never reported as gone, as after a quick restart of
  /// its process. It keeps its keys, but assume that it has lost whatever it held in memory.
  bool restarted = false;
};

/// This member has published a new ring.
struct ring_event {
  std::uint64_t number = 0;                    ///< Counts the events of all kinds, from 1.
  std::chrono::system_clock::time_point time;  ///< When the ring was published.
  std::uint64_t version = 0;      ///< Counts this member's rings. Don't compare it between members.
  std::uint64_t fingerprint = 0;  ///< Equal on two members exactly if all keys have equal owners.
  std::size_t members = 0;        ///< The number of members in the new ring.
  double moved = 0;               ///< The share of all keys that changed their owner, 0 to 1.

  /// The previous ring and the new one. diff(before, after) lists the ranges of hashes that moved,
  /// and the members that restarted.
  ring_snapshot before{};
  ring_snapshot after{};

  /// How many rings between these two were skipped because the listeners were too slow. If it is
  /// not 0, any key may have moved away and back, and `moved` is the sum of all steps, at most 1.
  /// Rings are also skipped if those of the waiting events would take more than 64 MiB.
  std::uint32_t merged = 0;

  std::string service{};  ///< The service of a named ring, or empty for the main ring.
};

/// Our connectivity has changed. The first such event, at start(), says `alone`.
struct connectivity_event {
  std::uint64_t number = 0;                    ///< Counts the events of all kinds, from 1.
  std::chrono::system_clock::time_point time;  ///< When it changed.
  lifering::connectivity connectivity{};       ///< The new value.
};

/// Whether a load balancer should send requests to this member; see cluster::readiness().
struct readiness {
  bool ready = false;    ///< True if it should.
  std::string reason{};  ///< Otherwise why not, such as "this member is draining".

  /// The same as `ready`.
  explicit operator bool() const noexcept { return ready; }
  friend bool operator==(const readiness&, const readiness&) = default;
};

/// cluster::readiness() has changed, or its reason has. Feed a health service from this event. The
/// first one comes at start(), and the last one when the member stops. A protocol's thread that is
/// stuck can't send one, so only cluster::readiness() reports that.
struct readiness_event {
  std::uint64_t number = 0;                    ///< Counts the events of all kinds, from 1.
  std::chrono::system_clock::time_point time;  ///< When it changed.
  lifering::readiness readiness{};             ///< The new value.
};

/// Why a member has ended.
enum class end_cause : std::uint8_t {
  left,        ///< A leave has finished, be it your own call or an operator's `lifering leave`.
  superseded,  ///< Another process has our name, and this member has stopped.
  refused,     ///< A seed has refused us during cluster::serve_when_joined(), and we have left.
  stopped,     ///< cluster::stop() was called before a leave had finished.
};

/// This member is out of the cluster for good. Every member has exactly one such event, and a
/// listener that is added later gets it too. See also cluster::wait_for_end().
struct end_event {
  std::uint64_t number = 0;                    ///< Counts the events of all kinds, from 1.
  std::chrono::system_clock::time_point time;  ///< When the member ended.
  end_cause cause{};                           ///< Why it has ended.
  /// By the cause: what leave() returns, errc::name_in_use, what join() returns, or errc::stopped.
  result<> outcome{};
};

/// An event of any kind.
using event =
    std::variant<member_event, ring_event, connectivity_event, readiness_event, end_event>;

LIFERING_API std::string_view to_string(event_kind kind) noexcept;
LIFERING_API std::string to_string(const member_event& change);
LIFERING_API std::string to_string(const ring_event& change);
LIFERING_API std::string to_string(const connectivity_event& change);
LIFERING_API std::string_view to_string(end_cause cause) noexcept;
LIFERING_API std::string to_string(const readiness& state);
LIFERING_API std::string to_string(const readiness_event& change);
LIFERING_API std::string to_string(const end_event& change);
LIFERING_API std::string to_string(const event& change);

}  // namespace lifering
