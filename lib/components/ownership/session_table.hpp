// The sessions (the members' lease records) that we last saw in the store, and the ring they form.
//
// The ring is computed from the store and not from gossip, so that members which can't reach each
// other still agree on it. While nothing changes, it equals the group's service ring.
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

/// What we know about one session, which is one member's lease record in the store.
struct session {
  std::string key;      ///< The record's name in the store.
  std::string version;  ///< The record's version, which changes with every write.
  /// For an unreadable record, `shard_bits` is 0 and `lease` is `max_lease`. An abbreviated record
  /// keeps its `requested_hash` only if we have not found the set with that hash.
  session_record record;
  time_point unchanged_since{};  ///< When the first response with this version arrived.
  bool is_overdue = false;  ///< The version was still the same when a renewal should have arrived.
  /// We saw this session end before, so the store must have lost writes.
  bool has_reappeared = false;
  bool erase_was_tried = false;  ///< We have tried to erase the session, and haven't read it since.
};

class session_table {
 public:
  /// What replace() has found by comparing a listing with the previous one.
  struct changes {
    std::vector<session> revoked;  ///< The sessions that were overdue, and are gone now.
    bool shows_rollback = false;   ///< A session that had ended exists again.
    shard_set relocated;  ///< The shards whose location_of() or preference_list() may differ.
  };

  /// Which member should hold one shard, and which members request it in their lease records.
  struct shard_location {
    /// The session that should hold the shard according to the ring. Null if none offers a weight.
    const session* target = nullptr;
    /// The member that the shard is moving away from: it still requests the shard, but is not
    /// `target`. Null if there is none, or if it is this member.
    const session* source = nullptr;
    bool is_requested_by_target = false;  ///< Whether `target` requests the shard in its record.
  };

  explicit session_table(unsigned shard_bits);

  /// Replaces the sessions by those in a listing, which was sent at `sent` and whose response
  /// arrived at `now`.
  changes replace(const std::vector<lease_record>& records, const std::string& own_key,
                  time_point sent, time_point now);

  /// Updates one session from its record. Returns whether it has missed a renewal, or has changed
  /// the share of the ring that it requests.
  bool observe(const lease_record& found, time_point sent, time_point now);

  /// Notes that we have tried to delete this session's record from the store, in the version that
  /// we last read.
  void note_erase_attempt(const std::string& key) { sessions_.at(key).erase_was_tried = true; }

  const std::map<std::string, session>& all() const { return sessions_; }
  const session* find(const std::string& key) const;
  /// The sessions form a circle, in which each watches the next for a missed renewal. These return
  /// the next and the previous session, or null if the table is empty.
  const session* watched_by(const std::string& key) const;
  const session* watcher_of(const std::string& key) const;
  unsigned shard_bits() const { return shard_bits_; }
  /// Whether some member's record states this number of shard bits.
  bool has_session_with(unsigned shard_bits) const;
  /// Whether the session has our number of shards. Only such sessions are in the ring.
  bool has_our_shard_bits(const session& other) const {
    return other.record.shard_bits == shard_bits_;
  }

  const shard_location& location_of(shard_id id) const { return locations_[id]; }
  /// The session that should hold the shard, followed by the first few that would succeed it. Takes
  /// linear time in the number of sessions.
  std::vector<const session*> preference_list(shard_id id) const;
  /// A hash of all sessions and their shares of the ring, to compare with group_record::digest.
  std::uint64_t digest() const { return digest_; }
  /// Whether our session is in the ring.
  bool includes_us() const { return includes_us_; }
  const shard_set& assigned_to_us() const { return assigned_to_us_; }
  /// The shards that other members hold or wait for. If a member's record is unreadable, uses
  /// another number of shards or has an unknown hash, we can't tell which it means, so the set then
  /// has all shards.
  const shard_set& requested_by_others() const { return requested_by_others_; }
  /// The shards that their present holder may release: the next holder has requested them in its
  /// record, or there is no next holder.
  const shard_set& ready_to_move() const { return ready_to_move_; }
  /// Whether no shard is moving: each is requested by the member that should hold it, and no other.
  bool is_stable() const { return is_stable_; }

 private:
  /// Computes the ring, and from it the session that should hold each shard.
  void assign_targets();
  /// Compares each unknown hash with the shards that the ring assigns to the record's member.
  void expand_from_ring();
  /// Works out, from the shards that each member's record requests, which shards are moving.
  void collect_shard_requests();

  const unsigned shard_bits_;
  std::map<std::string, session> sessions_;
  std::map<std::string, time_point> ended_;  ///< The sessions that we have seen end, and when.
  hash_ring ring_;
  std::uint64_t digest_ = 0;  ///< A hash of all sessions and their shares of the ring.

  // A handoff causes a listing every few milliseconds, each of which shows a few released shards.
  // So replace() recomputes only what these fields show to be outdated.
  std::string own_key_;
  bool is_ring_outdated_ = true;
  shard_set outdated_;  ///< The shards for which some session's request has changed.

  // replace() computes the following from the last listing.
  /// The sessions in `ring_`. Each node's ring_node::epoch is used as an index into this vector.
  std::vector<const session*> in_ring_;
  std::vector<shard_location> locations_;  ///< Indexed by shard.
  bool includes_us_ = false;               ///< Our own session is in the ring.
  shard_set assigned_to_us_;
  shard_set requested_by_others_;
  shard_set ready_to_move_;  ///< The shards that their present holder may release.
  shard_set moving_;         ///< The shards that are not requested by their target alone.
  bool is_stable_ = false;   ///< No shard is moving between members.
};

}  // namespace lifering::ownership_detail
