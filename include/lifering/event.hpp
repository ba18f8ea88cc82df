// Events, which tell the application what changed in the cluster, and messages between members.
//
// Guarantees, for one cluster object:
//   - Events are delivered one at a time, never under a lock, and numbered from 1 without a gap.
//   - The events of one member alternate properly: `joined` comes first; `suspected` is followed by
//     `recovered`, `failed`, `left` or an `updated` of a newer instance; `failed` and `left` are
//     followed by `joined`.
//   - When a member event is delivered, the ring that includes its change is already published. The
//     ring event follows the member events that caused it. While `options::ring_gather` delays a
//     ring, it delays these events too.
//   - Ring events form a chain: each one's `before` is the `after` of the one before it.
//   - A listener that falls further behind than `limits.event_queue` or `limits.ring_queue` allow
//     gets merged events, which say so in `merged`. The last state is always right.
//   - `evicted` overtakes all waiting events and messages, since stored data may be stale.
//   - start() causes a ring event, if we own keys, and then a connectivity event, but no `joined`.
//   Our
//     own changes (metadata, weight, phase) are reported as `updated`.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/config.hpp>
#include <lifering/member.hpp>
#include <lifering/ring.hpp>
#include <map>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace lifering {

/// What happened to a member.
enum class event_kind : std::uint8_t {
  joined,      ///< Unknown, failed or left before; present now.
  updated,     ///< Still present, with a new instance, address, metadata, weight or phase.
  suspected,   ///< Missed probes. No key moved.
  recovered,   ///< Refuted a suspicion.
  failed,      ///< Declared dead; out of the ring.
  left,        ///< Called leave(); out of the ring.
  superseded,  ///< About us: another instance has our name. We own nothing, and have stopped.
  isolated,    ///< About us: no peer answers, so we have stopped declaring peers failed.
  evicted,     ///< About us: peers had declared us failed and taken over our keys.
};

LIFERING_API std::string_view to_string(event_kind kind) noexcept;

/// A change of one member. `subject` is its state after the change.
struct member_event {
  event_kind kind{};
  std::uint64_t number = 0;
  std::chrono::system_clock::time_point time;  ///< When this process learned of the change.
  std::uint32_t merged = 0;                    ///< Earlier events of this member merged into it.
  member subject;

  /// A new instance has replaced the one that the member's previous event showed as present. No key
  /// moves, but whatever the old process held in memory is gone.
  bool restarted = false;
};

/// A new ring was published.
struct ring_event {
  std::uint64_t number = 0;
  std::chrono::system_clock::time_point time;
  std::uint64_t version = 0;      ///< Counts this process's publications.
  std::uint64_t fingerprint = 0;  ///< Equal on two peers exactly when they place all keys alike.
  std::size_t members = 0;        ///< Nodes in the ring.
  double moved = 0;               ///< Share of the key space that changed its owner, 0 to 1.

  /// The previous ring and the new one; diff() lists what moved and which members restarted.
  ring_snapshot before{};
  ring_snapshot after{};

  /// How many rings between the two were skipped because `limits.ring_queue` was full. Unless it is
  /// 0, any key may have moved away and back, and `moved` is the sum of all steps, at most 1.
  std::uint32_t merged = 0;
};

/// Our connectivity in the cluster has changed. The first one, at start(), says `alone`.
struct connectivity_event {
  std::uint64_t number = 0;
  std::chrono::system_clock::time_point time;
  lifering::connectivity connectivity{};
};

using event = std::variant<member_event, ring_event, connectivity_event>;

/// How a message was sent.
enum class message_kind : std::uint8_t {
  direct,     ///< send(): one datagram to one member. May be lost, or come twice.
  reliable,   ///< send_reliably(): its sender is told whether it arrived.
  broadcast,  ///< broadcast(): gossiped to all; comes once.
};

LIFERING_API std::string_view to_string(message_kind kind) noexcept;

/// Bytes that the application of another member sent.
///
/// Messages are delivered in the order of their arrival, one at a time and never at the same time
/// as an event. They aren't ordered with events: one may come just before the `joined` of its
/// sender. Messages of different kinds may overtake each other.
struct message {
  std::string from;  ///< The sender's name.
  message_kind kind{};
  std::string payload;
  std::chrono::system_clock::time_point time;  ///< When the message arrived.
};

/// What cluster::query() asks. Topic and payload hold any bytes, and must fit into a datagram
/// together: about `limits.datagram` less 130 bytes and our name, and 70 fewer with a keyring.
struct question {
  std::string topic;  ///< Selects the listeners. Those of our libraries begin "lifering.".
  std::string payload{};
  std::vector<std::string> to{};  ///< Names of members. Empty: all present ones, ourselves too.
};

/// A question as query listeners get it. The asker repeats it until it has our reply, but listeners
/// get it once, unless 256 other questions arrive in between.
struct incoming_query {
  std::string from;  ///< The asker's name.
  std::string topic;
  std::string payload;
  std::size_t answer_max = 0;  ///< Bytes; respond() throws errc::message_too_large beyond it.

  /// Sends the answer; only the first call counts. A copy may be called later, from any thread. The
  /// question is declined when the last copy is destroyed without a call. While 128 questions await
  /// their answers, further ones are not delivered.
  std::function<void(std::string answer)> respond;
};

/// The result of a query. Each member that was asked is in one of the three, sorted by name.
struct query_result {
  std::map<std::string, std::string> answers;  ///< By the member's name.
  std::vector<std::string> declined;           ///< Got the question, but no listener responded.
  /// No reply in time, or not present. May have got the question.
  std::vector<std::string> silent;
};

}  // namespace lifering
