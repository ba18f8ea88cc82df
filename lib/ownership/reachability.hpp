// Whether this member is fit to take shards, and whom it can reach.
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
  std::shared_ptr<const member> contact;  ///< Never null.
  announcement announced;
  bool is_alive = true;  ///< It is not suspected, and we are not isolated.

  /// Whether a request that we forward to it can be served.
  bool takes_requests() const { return is_alive && !announced.has_lapsed; }
  /// Whether it will also go on doing so, as far as gossip knows.
  bool serves() const { return takes_requests() && contact->phase == member_phase::serving; }
};

/// What the cluster says at one moment.
struct gossip_view {
  lifering::weight weight{0};  ///< Ours, or 0 unless our phase is `serving`.
  ring_claims claims{};        ///< Ours, on the group's ring.
  std::vector<peer> peers{};
};

class reachability {
 public:
  /// `cut_off_after` is for how long we must reach only a minority before we give our shards away.
  reachability(std::string member, std::uint64_t process, wall_time since, duration cut_off_after);

  /// Returns whether a peer has come, gone or changed in a way that may move shards.
  bool set_view(gossip_view view);

  /// Draws the conclusions. Call it after each change of the view, the sessions or the head.
  void review(const session_table& sessions, const std::optional<head_record>& head,
              time_point listed_at, time_point now);

  /// Gossip takes some seconds to conclude that no peer answers. This says since when that is so.
  void set_isolated_since(time_point since) {
    if (minority_since_) minority_since_ = std::min(*minority_since_, since);
  }

  /// One of absent_holders() has answered that it holds shards. If it uses our store, it can say
  /// so for at most `lease` after its record has gone. Call review() afterwards.
  void note_holder_answer(duration lease, time_point now);

  /// Call it when our session has outlasted its hold-off, and there is no conflict().
  void establish() { announced_.is_established = true; }

  /// What we ask of the ring, if we may take shards at all. `age` is that of our session.
  offer offered(duration age, time_point now, wall_time wall) const;

  /// Whether we have long reached only a minority, while others are better connected.
  bool is_cut_off(time_point now) const;

  /// Why we must not take part in this group, for the operator. Empty if we may.
  const std::string& conflict() const { return conflict_; }
  /// Whether a peer says that it holds shards, but we don't see it renew a lease in our store.
  bool misses_a_lease() const { return misses_a_lease_; }
  /// If our last list lacks the oldest peer that gossip calls a holder: a few of the holders that
  /// it lacks. They may use a copy of the store, or be dead, so we have to ask them.
  const std::vector<std::string>& absent_holders() const { return absent_holders_; }
  /// The value for session_record::reach.
  std::uint64_t reach() const { return minority_since_ ? reach_ : 0; }
  /// Its fields `has_lapsed` and `holds_shards` are not set.
  const announcement& announced() const { return announced_; }

  /// The peer that is the process of this session, or null.
  const peer* peer_of(const session& other) const;
  /// Some peer that has a lease in the group's store, or null. `choice` spreads the answers.
  std::shared_ptr<const member> any_peer(std::size_t choice) const;

 private:
  std::string find_conflict(const session_table& sessions,
                            const std::optional<head_record>& head) const;
  std::string find_copy(const session_table& sessions, time_point listed_at);
  void count_reach(const session_table& sessions, time_point now);

  const std::string member_;
  const duration cut_off_after_;
  announcement announced_;
  gossip_view view_;  ///< Its peers are sorted by their processes.
  std::vector<std::shared_ptr<const member>>
      established_;  ///< Those peers that any_peer() chooses from.

  std::uint64_t former_store_id_ = 0;
  std::string conflict_;
  bool misses_a_lease_ = false;
  std::vector<std::string> absent_holders_;
  time_point is_copy_after_ = base::never;  ///< An answer proves a copy if it follows a later list.
  bool is_copy_ = false;
  time_point listed_at_{};
  std::optional<crash_history> crashes_;
  std::uint64_t reach_ = 1;
  std::optional<time_point> minority_since_;
  /// cut_off_after_, or the others' longest lease. Within that time we learn whether they are dead.
  duration cut_off_delay_ = cut_off_after_;
  bool knows_better_connected_ = false;
};

}  // namespace lifering::ownership_detail
