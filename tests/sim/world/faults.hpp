// Current and recent faults: cuts, losses, pauses, blocks, stops. They decide which packets pass,
// and whether a declared failure counts as false.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "base/time.hpp"
#include "sim/language/member_set.hpp"

namespace lifering::sim {

/// Probabilities are parts of a million, so that no floating point decides anything.
using ppm = std::uint32_t;
inline constexpr ppm certain = 1'000'000;

/// For this long after a fault, failures declared by or about the affected member are excused.
inline constexpr base::duration excuse_time = std::chrono::seconds{30};

/// What a cut blocks, as a firewall would: all packets, or the packets of one protocol.
enum class protocol : std::uint8_t { all, datagrams, streams };

/// What becomes of a packet on its way.
enum class passage : std::uint8_t {
  open,
  dropped,
  rejected,  ///< A firewall rejects it, so to its sender the port appears closed.
  no_route,  ///< It can't be sent, and its sender gets an error.
};

/// Whether a packet on such a path never arrives, and no other host reacts to it.
constexpr bool is_lost(passage way) noexcept {
  return way == passage::dropped || way == passage::no_route;
}

class faults {
 public:
  explicit faults(member_id member_count);

  /// Called whenever a cut, a loss or a stall begins or ends.
  std::function<void()> on_change = [] {};

  // Cuts. Each is one way; they may overlap. The handle ends the cut early.

  using cut_handle = std::size_t;
  cut_handle cut(base::time_point now, member_set from, member_set to,
                 protocol what = protocol::all, passage instead = passage::dropped);
  void end_cut(base::time_point now, cut_handle which);

  /// What happens to a packet of that protocol, in this direction. Of streams only the first packet
  /// can be rejected; open streams are unaffected.
  passage path(member_id from, member_id to, protocol what) const noexcept;
  bool any_cut() const noexcept { return !active_cuts_.empty(); }

  // Packet loss at one member, in addition to the network's. The last value that was set applies.

  void set_loss_out(base::time_point now, member_id member, ppm loss);
  void set_loss_in(base::time_point now, member_id member, ppm loss);
  ppm loss_out(member_id member) const noexcept { return per_member_[member].loss_out; }
  ppm loss_in(member_id member) const noexcept { return per_member_[member].loss_in; }

  /// Ends every cut, and the packet loss of all single members.
  void heal(base::time_point now);

  // Records the state of processes; called by `hosts`.

  void is_stalled(base::time_point now, member_id member, bool is);  ///< Paused or blocked.
  void stopped(base::time_point now, member_id member, bool is);     ///< The member has no process.

  /// Whether a failure is excused: within the last 30 s the target was stopped, paused, blocked or
  /// lossy, the observer was paused, blocked or lossy, or the path between them was cut in either
  /// direction. Firewall rejections and cuts of one protocol are no excuse.
  bool excuses(base::time_point now, member_id observer, member_id target) const noexcept;

  /// No path is cut now, and no member is lossy, paused or blocked. (A stopped member is no fault
  /// of the network.)
  bool is_fault_free() const noexcept;
  /// When is_fault_free() last became true: `never` while it is false, and long ago if it always
  /// was true.
  base::time_point fault_free_since() const noexcept {
    return is_fault_free() ? last_end_ : base::never;
  }

  bool has_never_had_fault() const noexcept { return fault_free_since() == base::time_point{}; }

  /// Counts an instantaneous event, such as a change of address, as a fault of this member.
  void disturb(base::time_point now, member_id member);

  // The conditions of the guarantees. They consider the faults of the last 30 s.

  bool was_fault_free(base::time_point now) const noexcept {
    return fault_free_since() < now - excuse_time;
  }
  /// Whether the member was lossy, paused or blocked within that time.
  bool was_degraded(base::time_point now, member_id member, base::duration time) const noexcept;
  bool was_stalled(base::time_point now, member_id member, base::duration time) const noexcept {
    return per_member_[member].is_stalled.within(now, time);
  }
  /// Whether a path between the two members was cut, in any way, at any time since then.
  bool was_cut(base::time_point since, member_id one, member_id other) const noexcept;
  /// Whether no fault has touched the member since then, apart from the cuts that isolate `faulty`.
  bool was_unaffected(base::time_point since, member_id member, member_id faulty) const noexcept;
  /// When the first of the member's own recent faults began; `never` if it has had none.
  base::time_point faulty_since(base::time_point now, member_id member) const noexcept;
  /// Whether every fault was this member's, or on its paths.
  bool is_only_faulty_member(base::time_point now, member_id member) const noexcept;
  /// Whether a firewall has rejected any packets of this member.
  bool was_rejected(base::time_point now, member_id member) const noexcept;
  /// Whether any packets of this member were rejected or had no route.
  bool has_had_send_errors(base::time_point now, member_id member) const noexcept;
  /// Whether the only fault was a partition into two sides, with these members on one of them.
  bool is_on_one_side(base::time_point now, member_id one, member_id other) const;

 private:
  struct one_way {
    member_set from;
    member_set to;
    protocol what;
    passage instead;
    base::time_point began;
    std::optional<base::time_point> ended;
    bool has_lasted_until(base::time_point time) const noexcept { return !ended || *ended >= time; }
    bool is_recent(base::time_point now) const noexcept {
      return has_lasted_until(now - excuse_time);
    }
  };
  /// A fault that can nest: how many are active, and when the last one ended.
  struct fault_period {
    unsigned active = 0;
    base::time_point began{};  ///< Of the first in a series with gaps of at most `excuse_time`.
    std::optional<base::time_point> ended;
    void set(base::time_point now, bool on);
    bool within(base::time_point now, base::duration window) const noexcept;
  };
  struct state {
    ppm loss_out = 0;
    ppm loss_in = 0;
    fault_period lossy;
    fault_period is_stalled;
    fault_period stopped;
  };

  void set_loss(base::time_point now, state& of, ppm& slot, ppm loss);
  void set(base::time_point now, fault_period& period, bool on);

  std::vector<one_way> cuts_;  // Ended cuts included; a scenario has few.
  std::vector<cut_handle> active_cuts_;
  std::vector<state> per_member_;  // By member_id; slot 0 is unused.
  std::size_t member_faults_ = 0;  // How many losses, pauses and blocks are active.
  base::time_point last_end_{};
};

}  // namespace lifering::sim
