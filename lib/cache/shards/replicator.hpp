// Who holds each shard, and how shards are replicated, copied, handed over and recovered.
//
// Only a shard's owner changes its assignment, one step at a time: it adds a backup after copying,
// swaps places with a backup, or drops backups. Writes pause from before the step until all holders
// have acknowledged it, so all holders have equal entries whenever their roles change. If the owner
// is removed, the first surviving backup succeeds it once the view has settled.
#pragma once

#include <lifering/ring.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "cache/group/group.hpp"

namespace lifering::cache_detail {

/// A message that a peer has to acknowledge.
struct pending_ack {
  session_id peer = 0;
  std::uint64_t sequence = 0;
};
using pending_acks = std::vector<pending_ack>;

enum class progress : std::uint8_t { ready, waiting, stalled };

class replicator {
 public:
  replicator(context& shared, group& members);

  void learn(const assignment& announced);
  void on_begin_copy(const begin_copy& begin);
  void on_update(const update& change);
  /// Computes where the shards belong, and takes over those whose owner was removed.
  void on_settled();
  void pause_writes_until_settled() { awaits_settling_ = !group_.settled(); }
  void advance();

  /// Whether the owner can execute a write now.
  progress writable(shard_id id);
  /// Sends what a request has changed to the backups, and returns what they must acknowledge.
  pending_acks replicate(const request& executed);
  /// The acknowledgements that the key's latest write still lacks, or null if there are none. A
  /// read must wait for them too, or it could show a value that a failure then undoes.
  const pending_acks* unreplicated(shard_id id, std::string_view key) const;
  /// Whether all writes to the shard have reached all its backups.
  bool replicated(shard_id id) const { return shards_[id].writes.empty(); }
  progress check(const pending_acks& acks);

  /// It has no owner, and will get none until a member takes keys. Only a loader can do without.
  bool is_unwanted(shard_id id) const {
    return shared_.source == entry_source::loader && group_.settled() &&
           shards_[id].targets.empty() && !group_.contains(owners_[id]);
  }
  const std::vector<assignment>& table() const { return table_; }
  reported_assignments to_report() const;
  /// The owners in table(). Each request looks one up, and these fit into the processor's cache.
  const session_list& owners() const { return owners_; }
  /// Whether a shard that we own has a move or an unreplicated write.
  bool busy() const { return !active_.empty(); }
  /// Fills in the numbers of shards, and `balanced`.
  void describe(cache_node_stats& out) const;
  /// The sorted names of the nodes that hold up a change of the view, or a move to us or from us.
  std::vector<std::string> waiting_for() const;

 private:
  struct copy {
    session_id to = 0;
    std::vector<std::string> keys{};  ///< Not sent yet.
    std::uint64_t last_batch = 0;
    std::uint64_t last_update = 0;
  };
  struct pending_write {
    std::string key;  ///< Empty for all keys.
    pending_acks acks;
  };
  struct shard {
    session_list targets;               ///< The holders that the last settled view asks for.
    bool receiving = false;             ///< A copy has begun to arrive in this term.
    std::vector<pending_write> writes;  ///< Not known to have reached all backups.
    bool was_held = false;              ///< By us, at any time in this session.
    /// The last round of the view in which an assignment that named a removed holder was replaced.
    std::optional<std::uint32_t> repaired_in;

    // Used by the owner.
    pending_acks announcement;  ///< Holders, also dropped ones, that must learn of this term.
    std::optional<copy> outgoing;
    bool paused = false;
  };

  void place();
  void install(const assignment& next);
  void publish(const assignment& next);
  void commit_writes(shard_id id);
  void refresh_backups();
  bool step(shard_id id);
  bool is_pointless(shard_id id, const copy& job) const;
  std::optional<session_list> next_holders(shard_id id);
  bool copy_to(shard_id id, session_id to);
  void send_batch(shard_id id, copy& job);
  void end_copy(shard_id id);
  void save(std::string_view key, update& into);
  bool is_rate_limited() const { return shared_.settings.move_bytes_per_second != 0; }
  bool rate_allows_copy() const { return !is_rate_limited() || copy_budget_ > 0; }
  session_list survivors(session_list holders) const;
  bool is_intact(const assignment& current) const;
  progress check(const pending_ack& sent);

  context& shared_;
  group& group_;
  hash_ring ring_;
  std::vector<assignment> table_;
  session_list owners_;
  std::vector<shard> shards_;
  std::set<shard_id> active_;  ///< Owned shards with a move or a write under way.
  unsigned replicas_ = 1;      ///< The most that any member of the last settled view asks for.
  bool awaits_settling_ = false;
  std::size_t copies_ = 0;
  std::int64_t senders_ = 1;  ///< Nodes that have shards to copy; they share the rate limit.
  /// A token bucket for `move_bytes_per_second`, in millionths of a byte. It may be overdrawn.
  std::int64_t copy_budget_ = 0;
  instant refilled_{};
};

}  // namespace lifering::cache_detail
