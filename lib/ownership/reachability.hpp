// Whether this member is fit to take shards, and whom it can reach.
//
// All that gossip contributes to ownership passes through here. None of it decides who may hold a
// shard within one store, so a wrong view can only delay a move or cause a needless one.
#pragma once

#include <algorithm>
#include <cstdint>
#include <lifering/cluster/member.hpp>
#include <map>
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
  /// For how long a member must reach only a minority before it gives its shards away.
  static constexpr duration cut_off_after = std::chrono::seconds{15};
  /// For how long gossip may still tell of a lease that has ended.
  static constexpr duration gossip_lag_max = std::chrono::seconds{8};

  reachability(std::string member, std::uint64_t process, wall_time since);

  /// Returns whether a peer has come, gone or changed in a way that may move shards.
  bool set_view(gossip_view view);

  /// Draws the conclusions. Call it after each change of the view, the sessions or the head.
  void review(const session_table& sessions, const std::optional<head_record>& head,
              time_point listed_at, time_point now);

  /// Gossip takes some seconds to conclude that no peer answers. This says since when that is so.
  void set_isolated_since(time_point since) {
    if (minority_since_) minority_since_ = std::min(*minority_since_, since);
  }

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
  /// Whether a list has lacked the record of a peer that said so already then.
  bool has_listed_without_a_holder() const;
  /// The value for session_record::reach.
  std::uint64_t reach() const { return minority_since_ ? reach_ : 0; }
  /// Its fields `has_lapsed` and `holds_shards` are not set.
  const announcement& announced() const { return announced_; }

  /// The peer that is the process of this session, or null.
  const peer* peer_of(const session& other) const;
  /// Some peer that has a lease in the group's store, or null. `choice` spreads the answers.
  const peer* any_peer(std::size_t choice) const;

 private:
  std::string find_conflict(const session_table& sessions,
                            const std::optional<head_record>& head) const;
  std::string find_copy(const session_table& sessions, time_point listed_at);
  void count_reach(const session_table& sessions, time_point now);

  const std::string member_;
  announcement announced_;
  gossip_view view_;                      ///< Its peers are sorted by their processes.
  std::vector<const peer*> established_;  ///< Those peers that any_peer() chooses from.

  std::uint64_t former_store_id_ = 0;
  std::string conflict_;
  bool misses_a_lease_ = false;
  /// The processes that say that they hold shards, but have no record, and for how long.
  std::map<std::uint64_t, duration> absent_for_;
  time_point listed_at_{};
  std::optional<crash_history> crashes_;
  std::uint64_t reach_ = 1;
  std::optional<time_point> minority_since_;
  /// cut_off_after, or the others' longest lease. Within that time we learn whether they are dead.
  duration cut_off_delay_ = cut_off_after;
  bool knows_better_connected_ = false;
};

}  // namespace lifering::ownership_detail
