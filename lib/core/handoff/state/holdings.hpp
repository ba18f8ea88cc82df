// The copies of segments that this member has.
//
// A *live* copy's objects are in the store, and its gate is open while we own the segment and trust
// the copy. A *stored* copy is in saved form. It is either a backup, or a *token*, which has the
// right to become live. Without faults, each segment has one live copy or token in the cluster.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "handoff/state/context.hpp"
#include "handoff/state/copy.hpp"
#include "handoff/state/roster.hpp"

namespace lifering::handoff_detail {

/// Whether another member may have served the keys of a live copy.
enum class trust : std::uint8_t {
  sure,
  met,      ///< Yes, and its copy has arrived. There may be further ones.
  unsure,   ///< Yes, but its gate is open until we know of that copy.
  paused,   ///< Only if we have been declared failed.
  doubted,  ///< Yes, so the gate is closed until that copy has arrived, or can't exist.
};

struct live_copy {
  /// The saved objects so far, while some are locked.
  struct capture {
    std::uint32_t number;
    bool is_final;  ///< The gate has been closed since before it began.
    std::size_t locked = 0;
    copy content{};
    std::size_t bytes = 0;
    std::map<std::string, std::string> errors{};  ///< By key.
  };

  /// Whether a new keeper may confirm its changes. Both sides of a one-way fault can take
  /// themselves for the larger one, but only a keeper that has never missed us proves that nobody
  /// replaced us.
  bool is_trusted() const { return belief <= trust::met; }

  history past;
  trust belief = trust::sure;
  bool has_rival = false;           ///< It is `unsure`, and a peer is about to send its copy.
  std::optional<instant> met_at{};  ///< When another token last arrived.
  std::unique_ptr<capture> capturing{};
};

struct slot {
  std::unique_ptr<live_copy> live;
  std::unique_ptr<copy> stored;
  bool is_owned = false;
  bool is_token = false;
  bool is_wanted = false;       ///< The owner has asked for the backup,
  bool is_being_shown = false;  ///< or we are sending it.

  std::uint64_t revision = 0;  ///< Changes with `stored`.
  process_id shown_to = 0;     ///< The owner that has this revision.
  process_id feeder = 0;       ///< The holder from which we have the backup, until it detaches.
  std::uint64_t session = 0;   ///< The link on which that keeps it current, or 0.
  std::uint64_t generation = 0;

  std::uint64_t transit = 0;  ///< Not 0 while we await the verdict on a token that we have sent.
  process_id given_to = 0;    ///< Who has last got the token from us,
  instant given_at{};         ///< and when.
  /// Identifies the current wait of needs_survey(), and says when it began or last had a reason.
  std::uint64_t wait = 0;
  instant waiting_since{};
  bool wants_backups = false;

  bool has_backup() const { return stored && !is_token && transit == 0; }
  bool holds() const { return live || is_token; }
  /// Whether another member may have what we need to serve the segment.
  bool needs_survey() const { return is_owned && (live ? live->belief != trust::sure : !is_token); }
};

class holdings {
 public:
  class observer {
   public:
    /// Called for each change of a live copy, in order.
    virtual void on_change(const change& made) = 0;
    virtual void on_commit(commit&& waiting) = 0;
    /// The live copy is new, has gone, or has been merged.
    virtual void on_replaced(std::uint32_t segment, bool has_lost_changes) = 0;
    virtual void on_trusted(std::uint32_t segment) = 0;

   protected:
    ~observer() = default;
  };

  /// A backup that its holder believes us to keep.
  struct detachment {
    std::uint64_t session;
    std::uint32_t segment;
    std::uint64_t generation;
  };

  holdings(context& shared, const roster& peers) : context_(shared), roster_(peers) {}
  void set_observer(observer& backups) { observer_ = &backups; }

  std::uint32_t size() const { return static_cast<std::uint32_t>(slots_.size()); }
  slot& operator[](std::uint32_t segment) { return slots_[segment]; }
  const slot& operator[](std::uint32_t segment) const { return slots_[segment]; }

  /// Follows a new ring. Linear in the segments.
  void plan(const view& before);
  /// Handles what the locks have published.
  void read_journal(bool closes = false);
  /// Makes tokens live, and merges what has arrived for live copies.
  void advance();
  /// The same for only the segments for which requests are waiting.
  void merge_awaited();

  // Doubt.
  /// Lowers the trust in all copies. `side` is the number of members that have served them.
  void distrust(trust belief, std::uint32_t side);
  /// Gives the copies with the belief `from` the belief `to`.
  void revise(trust from, trust to);
  void report_loss_everywhere();
  /// Notes whether a peer has reported a copy of a segment that is live here.
  void set_rival(std::uint32_t segment, bool exists);
  /// No peer has anything that we lack of this segment, for which we need a survey.
  void conclude(std::uint32_t segment);

  // Copies that leave.
  /// The live copy's history. The observer learns of every later change.
  const history& follow(std::uint32_t segment);
  /// The same with its objects. Returns nothing while one is locked, so call it again.
  std::optional<copy> snapshot(std::uint32_t segment);
  /// Turns a live copy that we don't own into a token. Returns false while one of its keys is
  /// locked.
  bool seal(std::uint32_t segment);
  std::uint64_t begin_transit(std::uint32_t segment, process_id to);
  /// Unless the token was refused, we keep it as a backup. Returns whether that is the case.
  bool end_transit(std::uint32_t segment, std::uint64_t transit, bool was_refused);
  void promote(std::uint32_t segment);
  /// Returns the number of objects.
  std::size_t drop_stored(std::uint32_t segment);

  // Copies that arrive.
  /// Returns the number of objects that could not be restored.
  std::size_t receive(std::uint32_t segment, copy&& arrived, bool is_token);
  /// Notes a change of the stored copy.
  void touch(std::uint32_t segment);
  void detach(std::uint32_t segment);

  std::size_t awaited() const { return awaited_; }  ///< The slots that need a survey.
  bool has_work() const { return !unmerged_.empty(); }
  bool has_segments(std::string_view owner) const { return owners_.contains(owner); }
  bool ring_is_empty() const { return owners_.empty(); }

  segment_list to_send{};  ///< The segments that we have come to hold for another owner.
  std::vector<detachment> detachments{};
  bool has_new_wait = false;
  bool has_loose_backup = false;  ///< One may have lost its feeder, or got another owner.

 private:
  void update(std::uint32_t segment);
  void set_belief(std::uint32_t segment, trust belief);
  std::optional<copy> capture(std::uint32_t segment, bool is_final);
  void add_to_capture(live_copy::capture& to, change&& made) const;
  std::size_t integrate(std::uint32_t segment);
  std::size_t restore(std::uint32_t segment, const std::string& key, const record& saved);
  void begin_serving(std::uint32_t segment, history past);
  merge_result merge_into(copy& ours, copy&& theirs);

  context& context_;
  const roster& roster_;
  observer* observer_ = nullptr;
  std::vector<slot> slots_ = std::vector<slot>(context_.objects.gates.size());
  std::set<std::string, std::less<>> owners_;
  std::set<std::uint32_t> unmerged_;  ///< We own these, and their stored copies must become live.
  std::size_t awaited_ = 0;
  std::uint32_t last_capture_ = 0;
  std::vector<change> changes_;
  std::vector<commit> commits_;
};

}  // namespace lifering::handoff_detail
