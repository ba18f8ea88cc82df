// Moves the objects of a handoff_map to the owners of their keys, and keeps a backup of each, as a
// state machine without I/O. lib/protocols.md explains the rules.
//
// - `holdings` has this member's copies, and merges those that meet.
// - `mover` sends tokens to their owners, and `mirror` sends changes to their keepers, over
// `links`.
// - `intake` is the other end of those links, and `audit` gets rid of its outdated backups.
// - `survey` finds out that a segment has no other copy.
// - `legacy_sender` and `legacy_receiver` move segments to and from version 0.2.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/message.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "handoff/legacy/receiver.hpp"
#include "handoff/legacy/sender.hpp"
#include "handoff/peers/audit.hpp"
#include "handoff/peers/intake.hpp"
#include "handoff/peers/survey.hpp"

namespace lifering::handoff_detail {

struct progress {
  /// Whether nothing has yet to move or to be backed up. For a draining member, also that nothing
  /// will.
  bool is_settled = false;
  bool is_in_last_zone = false;     ///< No commit can succeed, since we may be cut off.
  std::uint64_t lost_in_drain = 0;  ///< The objects that were lost since the member last served.
  std::size_t unprotected_segments = 0;  ///< The segments here that have no backup,
  std::size_t unprotected_objects = 0;   ///< and their keys.
  std::size_t kept_objects = 0;          ///< Those in the backups that we keep for others.
};

/// Not thread-safe.
class machine final : private links::observer {
 public:
  explicit machine(context initial) : context_(std::move(initial)) {}

  /// Call it before each of the other inputs, and advance() after them.
  void set_time(instant now, std::uint64_t wall_time);
  void observe(view next);
  /// The peers have declared this member failed, and may have served its keys.
  void on_declared_failed();
  /// The member leaves by `deadline`, with whatever objects it still has.
  void on_leave(instant deadline) { leave_deadline_ = deadline; }
  /// Fails all commits. With `announces`, the objects depart. No other input may follow.
  void stop(bool announces);

  /// Returns the response to a peer's query, or nothing if the query is malformed.
  std::optional<std::string> respond(topic kind, const std::string& from, const std::string& query);
  void on_result(std::uint64_t id, const query_result& result);

  /// Returns the id of a connection that a peer has dialed.
  std::uint64_t on_accepted();
  void on_frame(std::uint64_t link, std::string_view bytes);
  /// A part of a frame has arrived.
  void on_progress(std::uint64_t link) { intake_.on_progress(link); }
  void on_closed(std::uint64_t link);

  /// Also handles what the store has published.
  void advance();
  instant next_deadline() const;

  // The outputs.
  std::vector<call> take_calls() { return std::exchange(context_.calls, {}); }
  std::vector<link_action> take_actions() { return std::exchange(context_.actions, {}); }
  std::vector<notice> take_notices() { return std::exchange(context_.notices, {}); }
  /// They run the application's callbacks.
  std::vector<std::function<void()>> take_completions() {
    return std::exchange(context_.completions, {});
  }

  /// No lock may be granted from this time on, unless set_time() is called before it.
  instant open_until() const { return context_.now + context_.bounds.pause; }
  /// Whether we are alone because our last peer has failed, or can't be reached.
  bool is_deserted() const {
    return context_.cluster.peers.empty() && !context_.cluster.failed_zones.empty();
  }
  /// Linear in the segments.
  progress status() const;
  const counters& counts() const { return context_.counts; }
  std::uint64_t tag() const { return context_.tag; }

 private:
  void on_reply(link& from, const pb::Reply& reply, const std::vector<receipt>& proven) override;
  void on_down(const link& from, const std::vector<receipt>& unproven) override;
  void on_link_change() override { mirror_.replan(); }

  void on_silence(instant since);
  void on_return();
  bool has_given_up_leave() const;
  std::uint64_t all_lost() const { return context_.counts.lost + context_.lost_by_peers; }

  context context_;
  roster roster_{context_};
  holdings held_{context_, roster_};
  links links_{context_, *this};
  mirror mirror_{context_, held_, links_};
  mover mover_{context_, held_, links_, mirror_};
  intake intake_{context_, roster_, held_, mirror_};
  audit audit_{context_, roster_, held_, links_, mover_};
  survey survey_{context_, roster_, held_, mover_};
  legacy_sender legacy_sender_{context_, held_, links_, mover_};
  legacy_receiver legacy_receiver_{context_, held_};
  std::optional<std::uint64_t> planned_ring_;
  std::optional<instant> leave_deadline_;
  instant connected_at_{};  ///< When we were last not isolated.
  std::uint64_t lost_before_drain_ = 0;
};

}  // namespace lifering::handoff_detail
