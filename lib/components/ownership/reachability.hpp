// Decides from gossip whether this member may acquire shards, and which peers it can reach.
//
// All that gossip contributes to ownership passes through here. None of it decides who may hold a
// shard within one store, so a wrong view can only delay a move or cause a needless one.
#pragma once

#include <algorithm>
#include <cstdint>
#include <lifering/cluster/member.hpp>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ownership/session_table.hpp"

namespace lifering::ownership_detail {

/// Another present member that takes part in the group.
struct peer {
  std::shared_ptr<const member> contact;  ///< The peer as gossip describes it. Never null.
  announcement announced;
  bool is_alive = true;  ///< The peer is not suspected, and this member is not isolated.

  /// Whether a request that we forward to it can be served.
  bool takes_requests() const { return is_alive && !announced.has_no_lease; }
  /// Whether it takes requests, and is neither draining nor leaving.
  bool serves() const { return takes_requests() && contact->phase == member_phase::serving; }
};

/// What gossip reports about this member and its peers at one moment.
struct gossip_view {
  lifering::weight weight{0};  ///< This member's weight, or 0 unless its phase is `serving`.
  /// The keys that are pinned to this member, and the ring segments that the balancer has given it.
  ring_claims claims{};
  std::vector<peer> peers{};
};

/// Detects from gossip that this member is partitioned, or that peers use a different lease store.
class reachability {
 public:
  /// `partition_timeout` is for how long we must reach only a minority before we hand off our
  /// shards.
  reachability(std::string member, std::uint64_t process, wall_time since,
               duration partition_timeout);

  /// Returns whether a peer has come, gone or changed in a way that may move shards.
  bool set_view(gossip_view view);

  /// Recomputes all outputs. Call it after each change of the view, the sessions or the group
  /// record.
  void reassess(const session_table& sessions, const std::optional<group_record>& group,
                time_point listed_at, time_point now);

  /// Reports that we have received nothing from any peer since that time. Gossip notices isolation
  /// some seconds late, so this moves back the time since which we count as being in a minority.
  void set_isolated_since(time_point since) {
    if (minority_since_) minority_since_ = std::min(*minority_since_, since);
  }

  /// Reports that one of absent_holders() has confirmed that it holds shards. If that continues for
  /// longer than `lease`, the peer must be using another store. Call reassess() afterwards.
  void note_holder_confirmation(duration lease, time_point now);

  /// Announces us as a full member of the group. Call it when our grace period has ended, and there
  /// is no conflict().
  void establish() { announced_.is_established = true; }

  /// The share of the ring that we request in our record. `age` is how long that record has
  /// existed.
  offer offered(duration age, time_point now, wall_time wall) const;

  /// Whether gossip has reached only a minority of the group for a long time, while some other
  /// member reaches more members than we do.
  bool is_partitioned(time_point now) const;

  /// Why we must not take part in this group, for the operator. Empty if we may.
  const std::string& conflict() const { return conflict_; }
  /// Whether a peer announces that it holds shards, but we don't see it renew a lease in our store.
  bool sees_holder_without_lease() const { return sees_holder_without_lease_; }
  /// The names of a few peers that announce by gossip that they hold shards, but have no record in
  /// our store. They are dead or use a copy of the store, so we have to query them. The list is
  /// empty if the oldest holder has a record, since our store is then the right one.
  const std::vector<std::string>& absent_holders() const { return absent_holders_; }
  /// How many members we reach, including ourselves, if that is a minority; otherwise 0.
  std::uint64_t reached_count() const { return minority_since_ ? reached_count_ : 0; }
  /// What we announce by gossip, except for the fields `has_no_lease` and `holds_shards`.
  const announcement& announced() const { return announced_; }

  /// The peer that has written this session, or null if gossip doesn't know it.
  const peer* peer_of(const session& other) const;
  /// Whether the session's process is absent from gossip only because another process has its name.
  /// Such a process holds nothing, and waits until the name is free.
  bool awaits_name(const session& other) const;
  /// Some peer that has a lease in the group's store, or null. Each `choice` picks another peer.
  std::shared_ptr<const member> any_peer(std::size_t choice) const;

 private:
  /// An error text if we disagree with the group about the store or `shard_bits`; otherwise empty.
  std::string find_conflict(const session_table& sessions,
                            const std::optional<group_record>& group) const;
  /// An error text if an older peer uses a separate copy of our lease store; otherwise empty.
  std::string find_store_copy(const session_table& sessions, time_point listed_at);
  /// Counts the members with a lease record that gossip reaches, to see if we are in a minority.
  void count_reached_sessions(const session_table& sessions, time_point now);

  const std::string member_;  ///< This member's name.
  const duration partition_timeout_;
  announcement announced_;  ///< What we announce to the other members by gossip.
  gossip_view view_;        ///< Its peers are sorted by announcement::process.
  /// The peers that any_peer() chooses from.
  std::vector<std::shared_ptr<const member>> serving_peers_;

  /// The id that our store had before it was wiped or replaced.
  std::uint64_t former_store_id_ = 0;
  std::string conflict_;  ///< Why we must not take part in this group, or empty if we may.
  bool sees_holder_without_lease_ = false;
  /// The peers that announce that they hold shards, but have no record in our store.
  std::vector<std::string> absent_holders_;
  /// The time after which we conclude that a peer uses a separate copy of our lease store, if it
  /// still confirms that it holds shards but has no record in our store. This is one lease after
  /// its first confirmation. Any lease from our store has ended by then, so the peer must be
  /// renewing its lease in another store. That store has the same id as ours, so it is a copy.
  time_point proves_copy_after_ = base::never;
  bool has_found_store_copy_ = false;  ///< We have concluded that a peer uses such a copy.
  time_point listed_at_{};             ///< When we last listed the store's records.
  /// This member's own recent crashes, from the group record.
  std::optional<crash_history> crashes_;
  std::uint64_t reached_count_ = 1;  ///< How many members we reach by gossip, including us.
  /// Since when we have reached only a minority of the group by gossip.
  std::optional<time_point> minority_since_;
  /// For how long we must reach only a minority before we count as partitioned. It is at least the
  /// longest lease of any peer, because a dead peer stays in the store for that long.
  duration effective_partition_timeout_ = partition_timeout_;
  /// Some peer reaches more members by gossip than we do.
  bool has_better_connected_peer_ = false;
};

}  // namespace lifering::ownership_detail
