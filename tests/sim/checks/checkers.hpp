// The invariants, checked at every step of every run.
//
// Each rule is a pure function, so that its own test can pass it an invalid history. The class
// below collects histories from a running cluster and passes them to the rules. Other invariants
// are checked elsewhere: the order of events in views.hpp, one record per incarnation in
// record_pool.hpp, and the sizes of packets in cluster.cpp.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "sim/checks/views.hpp"
#include "sim/world/cluster.hpp"
#include "sim/world/observer.hpp"
#include "swim/values/precedence.hpp"

namespace lifering::sim {

// The rules. Each returns what is wrong, or nothing.

/// A member's entry for a peer never regresses. The order is epoch, then incarnation, then alive <
/// suspect < failed; its own leave is final. The entry of a present member is never removed.
std::string_view check_entry_order(const std::optional<swim::precedence>& before,
                                   const std::optional<swim::precedence>& now) noexcept;

/// A running member lists itself as alive, or as left while it is leaving.
std::string_view check_own_entry(const std::optional<swim::precedence>& own, bool leaving,
                                 bool is_rejected = false) noexcept;

/// The sizes of a member's tables, which must stay within their limits.
struct table_sizes {
  std::size_t present = 0;
  std::size_t tombstones = 0;
  std::size_t queued = 0;
  std::size_t suspicions = 0;
  unsigned health = 0;
};
std::string_view check_limits(const table_sizes& sizes, const swim::config& limits) noexcept;

/// The view and the ring derived from events equal those derived from the member table.
std::string_view check_view_sums(const views::sums& from_events, const views::sums& held) noexcept;

class checkers final : public observer {
 public:
  /// Each entry's history is checked in clusters up to this size. In larger ones that would take
  /// more memory than the members themselves, so only their events are checked.
  static constexpr member_id max_tracked_members = 3000;

  checkers(cluster& of, const views& from_events);

  std::uint64_t checks() const noexcept { return checks_; }

  void on_started(member_id which) override;
  void on_step(member_id at, const swim::packet* received) override;

 private:
  struct cell {
    std::uint64_t epoch = 0;
    std::uint32_t incarnation = 0;
    member_state state = member_state::alive;
    bool is_forced = false;
    bool known = false;
  };
  struct state {
    std::vector<cell> cells;  // By target.
    member_id next_entry = 1;
    unsigned steps = 0;
  };

  void check_entry(member_id at, member_id target);
  void check_received_entries(member_id at, const swim::packet& received);
  void check_sizes(member_id at);
  void check_view(member_id at);

  cluster& cluster_;
  const views& from_events_;
  std::vector<state> members_;
  std::vector<std::string> names_;
  std::uint64_t checks_ = 0;
};

}  // namespace lifering::sim
