// Keeps a backup of each live copy on another member, its *keeper*, and completes the commits.
//
// A keeper gets the whole copy once, and then each change. Every such beginning has a new
// *generation*, which ends as soon as either side has a reason to doubt that the two are in step.
// While its link has no room, changes wait here unless a commit needs them. A later change of a key
// then replaces the earlier one, so a busy key can't build up a queue.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "handoff/peers/links.hpp"
#include "handoff/state/holdings.hpp"

namespace lifering::handoff_detail {

class mirror final : public holdings::observer {
 public:
  mirror(context& shared, holdings& held, links& peers);

  /// Chooses all keepers anew at the next advance().
  void replan() { needs_plan_ = true; }
  void on_reply(const link& from, const pb::Reply& reply, const std::vector<receipt>& proven);
  void on_down(const link& from);
  void advance();
  instant next_deadline() const;
  /// Ends all commits.
  void fail_commits(const failure& error);

  /// Whether a commit is about to be confirmed, for which the segment should stay here.
  bool is_committing(std::uint32_t segment) const;
  /// Whether another backup of this live copy is useless: it has one, or can't have any.
  bool needs_no_other_backup(std::uint32_t segment) const;
  /// Whether a segment that we own lacks a backup that it could have. Linear in the segments.
  bool is_behind() const;

 private:
  /// What the last choice of a keeper has found.
  enum class prospect : std::uint8_t { pending, unreachable, none };

  struct tie {
    link* keeper = nullptr;  ///< Set while a generation lasts.
    std::uint64_t generation = 0;
    prospect outlook = prospect::pending;
    bool needs_objects = false;  ///< The keeper has said that it lacks them.
    bool is_listed = false;      ///< It is in `unplanned_`.
    std::vector<change> deferred{};
  };

  struct waiting_commits {
    instant since;
    std::vector<commit> all{};
  };

  void on_change(const change& made) override;
  void on_commit(commit&& waiting) override;
  void on_replaced(std::uint32_t segment, bool has_lost_changes) override;
  void on_trusted(std::uint32_t segment) override { list(segment); }

  link* choose_keeper(std::uint32_t segment);
  /// Returns the link on which the segment has yet to begin a generation, or null.
  link* plan(std::uint32_t segment);
  bool begin_generation(std::uint32_t segment, link& to);
  void end_generation(std::uint32_t segment, bool tells_keeper);
  void send(const change& made);
  void defer(const change& made);
  void send_deferred(std::uint32_t segment);
  std::vector<change> take_deferred(std::uint32_t segment);
  void list(std::uint32_t segment);
  void confirm(std::uint32_t segment, std::uint64_t stamp);
  void finish_commits(std::uint32_t segment, const result<>& outcome, auto is_chosen);
  void expire_commits();

  context& context_;
  holdings& held_;
  links& links_;
  std::vector<tie> ties_ = std::vector<tie>(held_.size());
  bool needs_plan_ = true;
  std::size_t deferred_bytes_ = 0;
  segment_list unplanned_;
  segment_list refused_;  ///< These are planned again at `retry_at_`.
  instant retry_at_ = instant::max();
  std::map<std::string, std::deque<std::uint32_t>> queues_;  ///< By keeper.
  std::map<std::uint32_t, waiting_commits> commits_;
  instant first_deadline_ = instant::max();
};

}  // namespace lifering::handoff_detail
