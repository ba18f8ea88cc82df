// Moves the objects of a handoff_map to the owners of their keys, as a state machine without I/O.
//
// A ring segment with its objects is a token: one member *holds* it, and grants its keys only while
// it also owns it. A holder sends each foreign segment to the owner in its own ring. No member
// needs to know a former owner, so quick moves in a row are no special case.
//
// A fault can leave a segment with no copy or with two. `survey` finds out the former. In the
// latter case both copies reach the owner, and `sides` decides. A member whose copies may lose
// *doubts* them, and grants no key of a segment until the other copy has arrived or can't exist.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/message.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "handoff/holdings.hpp"
#include "handoff/receiver.hpp"
#include "handoff/sender.hpp"
#include "handoff/survey.hpp"

namespace lifering::handoff_detail {

struct progress {
  /// Whether nothing has yet to move. For a draining member, also that nothing will.
  bool is_settled;
  std::uint64_t lost_in_drain;  ///< The objects that were lost since the member last served.
};

/// Not thread-safe.
class machine {
 public:
  explicit machine(context initial) : context_(std::move(initial)) {}

  /// Call it before each of the other inputs, and advance() after them.
  void set_time(instant now);
  void observe(view next);
  /// The peers have declared this member failed, and may have served its keys.
  void on_declared_failed();
  /// The member leaves by `deadline`, with whatever objects it still has.
  void on_leave(instant deadline) { leave_deadline_ = deadline; }
  /// Returns the response to a peer's query, or nothing if the query is malformed.
  std::optional<std::string> respond(topic kind, const std::string& from, const std::string& query);
  void on_result(std::uint64_t id, const query_result& result);

  /// Returns the queries to send.
  std::vector<call> advance();
  instant next_deadline() const;

  /// No lock may be granted from this time on, unless set_time() is called before it.
  instant open_until() const { return context_.now + context_.bounds.pause; }
  progress status() const;
  const counters& counts() const { return context_.counts; }
  std::vector<notice> take_notices() { return std::exchange(context_.notices, {}); }

 private:
  void begin_doubt(instant earliest_end = {});
  bool has_given_up_leave() const;
  std::uint64_t all_lost() const { return context_.counts.lost + context_.lost_by_peers; }

  context context_;
  side_tracker sides_{context_};
  holdings held_{context_, sides_};
  sender sender_{context_, held_};
  receiver receiver_{context_, held_};
  survey survey_{context_, sides_, held_, sender_};
  std::optional<std::uint64_t> planned_ring_;
  std::optional<instant> leave_deadline_;
  std::uint64_t lost_before_drain_ = 0;
};

}  // namespace lifering::handoff_detail
