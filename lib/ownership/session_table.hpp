// The sessions that we have last seen in the store, and the ring that they form.
//
// The ring is computed from the store and not from gossip, so that members which can't reach each
// other still agree on it. At rest it equals the group's service ring in the cluster.
#pragma once

#include <cstdint>
#include <lifering/ownership/lease_store.hpp>
#include <lifering/ring.hpp>
#include <map>
#include <string>
#include <vector>

#include "base/time.hpp"
#include "ownership/records.hpp"

namespace lifering::ownership_detail {

using base::duration;
using base::time_point;

/// What we know about one session.
struct session {
  std::string key;
  std::string version;
  /// If the record is unreadable, this has no shard bits, and the longest lease that there can be.
  session_record record;
  time_point unchanged_since{};  ///< When the first answer with this version arrived.
  bool is_overdue = false;       ///< It still had that version when a renewal should have landed.
  bool has_returned = false;     ///< We have seen it end, so the store must have gone back.
  bool was_tried = false;        ///< We have tried to erase it, and haven't read it since.
};

class session_table {
 public:
  /// What a list has shown beyond the sessions themselves.
  struct changes {
    std::vector<session> revoked;  ///< They were overdue, and are gone now.
    bool has_gone_back = false;    ///< A session has newly returned.
  };

  /// Where one shard belongs, and who claims it.
  struct place {
    const session* target = nullptr;  ///< Null if no session offers to take shards.
    const session* giver = nullptr;   ///< A claimant that is neither the target nor we.
    bool is_claimed_by_target = false;
  };

  explicit session_table(unsigned shard_bits);

  /// Replaces the sessions by those of a list, which was sent at `sent` and answered at `now`.
  changes replace(const std::vector<lease_record>& records, const std::string& own_key,
                  time_point sent, time_point now);

  /// Notes one record. Returns whether it is overdue, or its offer has changed.
  bool observe(const lease_record& found, time_point sent, time_point now);

  /// Notes that we have tried to erase the session's current version.
  void set_tried(const std::string& key) { sessions_.at(key).was_tried = true; }

  const std::map<std::string, session>& all() const { return sessions_; }
  const session* find(const std::string& key) const;
  /// The session that the one with this key watches, and the one that watches it. Null if the table
  /// is empty.
  const session* successor_of(const std::string& key) const;
  const session* predecessor_of(const std::string& key) const;
  unsigned shard_bits() const { return shard_bits_; }
  bool has_session_with(unsigned shard_bits) const;
  /// Whether the session has our number of shards. Only such sessions are in the ring.
  bool is_like_ours(const session& other) const { return other.record.shard_bits == shard_bits_; }

  const place& place_of(shard_id id) const { return places_[id]; }
  /// The start of the shard's preference list: its target, and those that would take its place.
  /// Takes linear time in the number of sessions.
  std::vector<const session*> preference_list(shard_id id) const;
  std::uint64_t digest() const { return digest_; }
  /// Whether our session is in the ring.
  bool includes_us() const { return includes_us_; }
  const shard_set& assigned_to_us() const { return assigned_to_us_; }
  /// Includes all shards if a session with other shards claims any, or can't be read.
  const shard_set& claimed_by_others() const { return claimed_by_others_; }
  /// The shards that their target has claimed, or that have no target.
  const shard_set& awaited() const { return awaited_; }
  /// Whether each shard is claimed by its target alone.
  bool is_settled() const { return is_settled_; }

 private:
  void assign_targets(const std::string& own_key);
  void collect_claims(const std::string& own_key);

  const unsigned shard_bits_;
  std::map<std::string, session> sessions_;
  std::map<std::string, time_point> ended_;  ///< The sessions that we have seen end, and when.
  hash_ring ring_;
  std::uint64_t digest_ = 0;

  // These are as of the last list.
  std::vector<const session*> in_ring_;  ///< The epoch of a node of `ring_` is its index here.
  std::vector<place> places_;
  bool includes_us_ = false;
  shard_set assigned_to_us_;
  shard_set claimed_by_others_;
  shard_set awaited_;
  bool is_settled_ = false;
};

}  // namespace lifering::ownership_detail
