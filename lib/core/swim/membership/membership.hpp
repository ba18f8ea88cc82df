// Applies updates and entries of peers' views to the member table (SWIM 4.2), and expires
// tombstones. Everything that arrives here has passed admission. Accusations are passed to the
// failure detector, and updates about our own name to local_member.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "swim/membership/failure_detector.hpp"
#include "swim/membership/local_member.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

enum class record_change : std::uint8_t {
  new_name,  ///< The name was not in the table.
  comeback,  ///< The member has a new epoch, or had failed or left.
  update,
};

/// Applies gossiped updates and peers' views to the member table.
class membership {
 public:
  /// Called for each record that is stored.
  using record_handler = std::function<void(member_index, record_change)>;

  membership(shared_state& shared, local_member& local, failure_detector& detector,
             record_handler on_record)
      : shared_(shared), local_(local), detector_(detector), on_record_(std::move(on_record)) {}

  /// Whether our entry for a peer's name keeps this record out; see excludes().
  bool is_excluded(const record& incoming) const noexcept;
  /// Whether the record would add a member: an unknown name, a higher generation, or a failed
  /// member's refutation.
  bool adds_member(const record& incoming) const noexcept;
  /// Whether the record gives a present member another address.
  bool has_moved(const record& incoming) const noexcept;
  /// Whether member `id` keeps its name against a new process: it is alive, or has been a suspect
  /// for less than `tolerated_outage`.
  bool keeps_name(member_index id) const noexcept;

  /// Applies a gossiped update. `from` is the sender's index, or no_member.
  void apply(const update& item, member_index from);

  /// Stores another member's record if it is newer than the stored one.
  void apply_alive(const record_ptr& incoming);

  /// Merges one entry of a peer's view. True if our entry is newer, so that the peer should get it.
  bool merge(const view_entry& incoming, member_index from);

  /// Force-leave: marks a failed member as left, here and at every peer that lists it as failed.
  /// Also accepts a suspect if we are isolated or suspect all peers. False for any other name.
  bool force_leave(std::string_view name);

  /// The failed or left members for which no replacement has joined. A member with a new name
  /// replaces one member that became unresponsive before it joined. Both must be observers (weight
  /// 0), or neither. Members that we never heard from are not listed. O(members).
  std::vector<view_entry> unreplaced() const;

  /// Called for each packet from another process. It disproves a report that the sender is gone.
  void on_heard(std::string_view name, std::uint64_t epoch);

  /// Restarts the timeouts in `unverified_`. Called after our process was paused, since responses
  /// may be waiting unread.
  void postpone() noexcept;

  /// Applies the failure reports whose check has timed out, and erases long-dead members.
  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  void insert(const record_ptr& incoming);
  /// Stores a newer record of a known member, marks the member alive, and gossips the change.
  void replace(member_index id, const record_ptr& incoming);
  /// Tells the application that this member's record has changed from `before`.
  void report_change(member_index id, const record& before);
  /// Returns true if the table has room for another member. Otherwise counts a dropped update.
  bool check_member_limit() noexcept;
  /// Handles a peer's report that member `id` has left the cluster, or was forced to leave.
  void on_left(member_index id, std::uint64_t incarnation, bool is_forced);
  void apply_left(member_index id, std::uint64_t incarnation, bool is_forced);
  /// Merges a peer's entry about a failed or left process that we have never known. `id` is the
  /// index of an earlier process with the same name, or no_member if the name is unknown too.
  void merge_new_tombstone(const view_entry& incoming, member_index id);
  /// Overwrites the entry of member `id` with a newer process of the same name that has failed or
  /// left.
  void replace_by_tombstone(member_index id, const view_entry& newer);
  void expire_tombstones();

  /// A peer's report that a newer process with the name of one of our members has failed or left.
  /// Our member may still be running, for example if the newer process was started by mistake. So
  /// we tell our member of the report, and apply it only if the member stays unresponsive for two
  /// probe intervals. A running member responds by raising its epoch above the reported one, which
  /// takes several round trips if the new epoch requires an encryption handshake. Evidence: the
  /// scenario leave-during-merge.
  struct pending_tombstone {
    member_index id;
    view_entry newer;  ///< The peer's entry for the later process, which has failed or left.
    base::time_point notified_at;
    postponements postponed{};  ///< Limits how often pauses of our process extend the wait.
  };

  shared_state& shared_;
  local_member& local_;
  failure_detector& detector_;
  record_handler on_record_;  ///< Called whenever a member's record is stored in the table.
  /// Reported failures and leaves that we are still checking, the oldest first.
  std::vector<pending_tombstone> unverified_;
  /// The join times of the latest members with a new name, in ascending order: index 0 for
  /// observers, and index 1 for members with a weight. unreplaced() uses them.
  std::array<std::vector<base::time_point>, 2> join_times_;

  /// The most entries in each list of `join_times_`.
  static constexpr std::size_t max_join_times = 256;
};

}  // namespace lifering::swim
