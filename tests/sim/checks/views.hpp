// Each member's view as its application sees it, reconstructed from events.
//
// Views are compared by sums of hashes that each event changes in constant time, so that agreement
// is known at every step even of 10,000 members.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "sim/world/cluster.hpp"
#include "sim/world/observer.hpp"

namespace lifering::sim {

using swim::is_present;

/// Why an event must not follow the previous state; empty if it may.
std::string_view misplaced_event(event_kind kind, std::optional<member_state> before,
                                 member_state after) noexcept;

class views final : public observer {
 public:
  explicit views(cluster& of);

  struct view_entry {
    const pooled_record* record;
    member_state state;
    bool present() const noexcept { return is_present(state); }
  };
  /// The last event that member `at` had about `target`, or nothing if it had none.
  std::optional<view_entry> of(member_id at, member_id target) const;

  // Sums over the present members of a view: equal exactly when the views are equal.
  std::uint64_t content(member_id at) const noexcept { return members_[at].content; }
  std::uint64_t share(member_id at) const noexcept { return members_[at].share; }
  std::size_t present(member_id at) const noexcept { return members_[at].present; }

  /// All members that run hold one view, the true one, and one ring.
  bool agreed() const;
  /// Distinct rings among the members that run.
  std::size_t distinct_rings() const noexcept { return rings_.size(); }
  std::size_t distinct_views() const noexcept { return contents_.size(); }
  std::size_t live() const noexcept { return live_; }

  /// How often a failed member became present again in the same epoch, as happens when a partition
  /// ends.
  std::uint64_t revivals() const noexcept { return revivals_; }

  /// The same sums taken from the member's own table; for the checkers.
  struct sums {
    std::uint64_t content = 0;
    std::uint64_t share = 0;
    std::size_t present = 0;
  };
  sums sums_of(member_id at) const;

  void on_started(member_id which) override;
  void on_stopped(member_id which) override;
  void on_event(member_id at, const swim::member_changed& what) override;
  void on_step(member_id at, const swim::packet* received) override;
  void on_published(member_id at) override;

 private:
  struct state {
    bool live = false;
    std::uint64_t content = 0;
    std::uint64_t share = 0;
    std::size_t present = 0;
    std::uint64_t published = 0;
    const swim::record* self = nullptr;
    bool is_rejected = false;
    std::vector<std::uint32_t> entries;  // By target: record index + 1 and two bits of state.
  };
  using count_by_hash = std::map<std::uint64_t, std::uint32_t>;

  void set_entry(member_id at, member_id target, const pooled_record& record, member_state now);
  void follow_self(member_id at);
  /// A view counts while its process is running, unless the process waits for its name.
  void set_live(state& of, bool is_live);
  static void move(count_by_hash& in, std::uint64_t from, std::uint64_t to);

  cluster& cluster_;
  std::vector<state> members_;
  count_by_hash contents_;  // How many running members hold each view, and each published ring.
  count_by_hash rings_;
  std::uint64_t truth_ = 0;  // The sum over the running members' own records.
  std::vector<std::uint64_t> true_content_;
  std::size_t live_ = 0;
  std::uint64_t revivals_ = 0;
};

}  // namespace lifering::sim
