// The state machine that decides which shards this member may hold, from the records in the lease
// store. It uses no socket, clock or thread. The caller gets a request from next_request(),
// performs it, and passes the reply to handle_reply(). Only one request is pending at a time.
//
// Each member has its own record, its *session*, and all members share one *group record*. The
// comments in leases.cpp and the model tests/model/leases.pml refer to these rules by number:
//
//   1. Renew the session three times per lease. A lease runs from the *sending* of an acknowledged
//      write. Each write requests the shards that we hold or should hold, and states its lease,
//      which is longer while the store is slow, and never ends before the lease in use.
//   2. Acquire a shard if our last write was acknowledged, and a later listing shows that only we
//      request it. To hand off a shard, release its keys first, and then stop requesting it.
//   3. Before acquiring, increase the term in the group record, or use the term of a faster member.
//   4. Revoke a session by erasing a version that we have seen unchanged for *its* lease plus 1/15.
//   5. If our session is new, or the store has lost writes, acquire nothing for the longest lease.
//      This time is the *grace period*.
//
// Invariant: while we hold a shard and our lease has not ended, our record exists and requests that
// shard. We withdraw a request only after releasing, and by rule 4 others erase the record only
// after the lease. Of two members that request a shard, the one that lists later sees the other's
// request, so by rule 2 at most one holds it. For the same reason, a renewal after a pause proves
// that no peer has held our shards meanwhile. By rule 3, each holder of a shard has a higher term.
//
// An idle member *abbreviates* its record: it writes only a hash of the shards that it requests. A
// reader that knows no set with that hash assumes that the record requests all shards. A listing
// thus never shows fewer requests than there are, which is all that rule 2 requires of it.
//
// Only rule 2 needs a recent listing of all records. So after a change only the affected members
// list immediately, and the others do so one after another. lib/protocols.md says who notifies
// whom.
#pragma once

#include <cstdint>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/rng.hpp"
#include "ownership/group_state.hpp"
#include "ownership/own_session.hpp"
#include "ownership/reachability.hpp"
#include "ownership/session_table.hpp"

namespace lifering::ownership_detail {

/// The error message for a call after this member has left.
inline constexpr const char* has_left_text = "this member has left its ownership group";

/// One call of a lease_store.
struct store_request {
  enum class kind : std::uint8_t { list, get, write, erase };

  static store_request get(std::vector<std::string> names) { return {kind::get, std::move(names)}; }
  static store_request write(lease_record next) { return {kind::write, {}, std::move(next)}; }
  static store_request erase(lease_record old) { return {kind::erase, {}, std::move(old)}; }

  kind type = kind::list;
  std::vector<std::string> keys{};  ///< For `get`.
  lease_record record{};            ///< For `write`, and without a value for `erase`.
  milliseconds timeout{};
};

struct store_reply {
  enum class kind : std::uint8_t {
    done,
    rejected,  ///< The record's version was not the expected one.
    unknown,   ///< An error. The store may have performed the request, or may still do so later.
  };

  kind type = kind::done;
  std::vector<lease_record> records{};  ///< For `list` and `get`.
  std::string version{};                ///< For `write`.
  std::string error{};
};

/// Where to forward a request whose shard this member can't serve.
struct route {
  std::shared_ptr<const member> to{};  ///< Null if the request has to wait.

  /// Set while the shard is moving. A request may then go to `to` only if we have listed the store
  /// since it arrived. Otherwise the old and the new holder could pass it back and forth.
  bool needs_fresh_list = false;
};

/// A message for the log.
struct notice {
  enum class kind : std::uint8_t {
    store_failed,
    store_recovered,
    store_is_slow,
    store_lost_writes,
    conflict,
    lease_acquired,
    lease_expired,
    was_revoked,
    has_revoked,
    excluded_from_ring,
    handler_failed,
    handler_is_stuck,
    guards_overdue,
    move_is_deferred,
    keys_abandoned,
    count_
  };

  kind type{};
  std::string text;
};

/// Keeps this member's lease in the store, and decides which shards the member may hold.
class leases {
 public:
  struct settings {
    std::string member;
    milliseconds lease{};
    unsigned shard_bits = 0;  ///< There are 2^shard_bits shards.
    /// Limits the load on the store when a member joins or leaves. Of the members whose shards
    /// don't change, at most this many list the store in each third of a lease.
    std::size_t max_unaffected_listings = 64;
    /// For how long we must reach only a minority by gossip before we hand off our shards.
    duration partition_timeout = std::chrono::seconds{15};
  };

  /// The caller performs these actions, and then clears them.
  struct effects {
    /// The members to notify that they should list the records now. A notification may be lost.
    std::set<std::string> to_notify;
    /// The members to query. Call holder_confirmed() if one responds that it holds shards.
    std::vector<std::string> to_query;
    std::vector<notice> notices;
  };

  struct counters {
    std::uint64_t requests = 0;   ///< The calls of the lease store so far.
    std::uint64_t errors = 0;     ///< How many of those calls have failed.
    std::uint64_t rollbacks = 0;  ///< How often the store was found to have lost writes.
  };

  leases(settings given, base::rng random, wall_time wall);

  // Inputs. After each of them, has_new_input() may be true.

  void set_view(gossip_view view, time_point now);
  void set_isolated_since(time_point since) { reachability_.set_isolated_since(since); }
  /// Call this when another member notifies us that the store has changed. We then list it
  /// immediately.
  void notified() { want_list(urgency::immediate); }
  /// Call this when a member that we have queried (effects::to_query) confirms that it holds
  /// shards.
  void holder_confirmed(time_point now);
  /// Schedules a new listing of the store's records, at a rate that the store can sustain even if
  /// all members do so.
  void refresh() { want_list(urgency::paced); }
  /// Reports that all keys of a shard that we hold have been released.
  void released(shard_id id);
  /// Hands off all shards within `time_limit`, and then erases our record from the store
  /// permanently.
  void leave(time_point now, duration time_limit);

  // Requests to the store.

  /// Whether next_request() must be called again, because an input has come since its last call.
  bool has_new_input() const { return has_new_input_; }
  /// The store call to make now. If there is none, call again at next_deadline(). No lease depends
  /// on the wall clock, which only orders records, seeds fencing tokens, and ages out old crashes.
  std::optional<store_request> next_request(time_point now, wall_time wall);
  void handle_reply(const store_reply& reply, time_point now);
  time_point next_deadline() const { return next_deadline_; }
  /// For how long a request may take at present.
  milliseconds timeout() const { return own_.timeout(); }

  // Which shards we may serve.

  /// When our lease ends. Until then no other member can take our shards. It lies in the past if we
  /// have no record in the store.
  time_point lease_end() const { return own_.lease_end(); }
  /// The value that group_record::term had when we acquired the shard, or 0 if we don't hold it. It
  /// forms the high bits of the shard's fencing tokens.
  std::uint64_t term(shard_id id) const { return held_.contains(id) ? terms_[id] : 0; }
  /// The shards that we hold, and whose keys should now be released.
  const shard_set& shards_to_release(time_point now) const;
  /// During a leave, the time from which shards_to_release() contains all our shards.
  time_point releases_all_at() const { return releases_all_at_; }
  /// The time at which a leave abandons the keys that it has not released.
  time_point leave_deadline() const { return leave_deadline_; }
  /// Where to forward a request for a shard that we can't serve. `has_lease` is about this member.
  route route_of(shard_id id, bool has_lease) const;
  /// When we sent our last successful request to list the store's records.
  time_point listed_at() const { return listed_at_; }
  /// Changes whenever term(), route_of() or listed_at() may have changed.
  std::uint64_t revision() const { return revision_; }
  /// The shards whose term(), or whose route for a member with a lease, may have changed since
  /// the last call.
  shard_set take_changed_shards();

  // For the cluster and the operator.

  /// What we announce to the other members by gossip.
  announcement announced(time_point now) const;
  /// Whether we are in the ring that is computed from the store's records. If so, we also advertise
  /// ourselves in the service ring that clients use.
  bool is_in_ring() const;
  /// Whether we may acquire shards: we have a lease, and the initial wait (grace period) is over.
  bool may_take(time_point now) const { return is_first_grace_period_over_ && now < lease_end(); }
  /// Whether gossip has reached only a minority of the group for a long time.
  bool is_partitioned(time_point now) const { return reachability_.is_partitioned(now); }
  /// Whether clients should avoid this member, because it is partitioned from the majority. That
  /// applies only once it holds no shards, since no other member could serve them.
  bool should_be_avoided(time_point now) const { return is_partitioned(now) && held_.empty(); }
  /// Whether we hold exactly the shards that the ring assigns to us.
  bool is_balanced(time_point now) const;
  /// Set while members that use another store may hold our shards too, so we must stop immediately.
  std::optional<time_point> conflict_since() const { return conflict_since_; }
  bool is_leaving() const { return releases_all_at_ != base::never; }
  bool has_left() const { return is_leaving() && !own_.exists() && pending_call_ == purpose::none; }
  /// The shards that we hold.
  const shard_set& held() const { return held_; }
  const session_table& sessions() const { return sessions_; }
  /// Whether we can't list the store, can't decode a record, or can't reach a member that has a
  /// lease. This can be true even while is_balanced() is.
  bool is_degraded() const;
  /// Whether the store is so slow that we postpone the moves that the balancer requests.
  bool is_store_slow() const { return is_lengthened(own_.wanted_lease()); }
  /// Describes the current problem with the lease or the store for the operator, or is empty.
  std::string error_message(time_point now) const;
  const counters& statistics() const { return counters_; }
  effects& out() { return out_; }

 private:
  /// What the pending call of the store is for. `poll` reads two records to detect a change.
  enum class purpose { none, renew, read_own, list, poll, write_group, read_group, revoke, leave };
  /// How soon the store must be listed again. `paced` means after a pause that limits the store's
  /// load.
  enum class urgency : std::uint8_t { none, paced, immediate };

  void log(notice::kind type, const std::string& text) { out_.notices.push_back({type, text}); }
  /// Whether `when` has come. If not, it also makes next_deadline() no later than `when`.
  bool is_due_or_wake_at(time_point when);
  /// Makes this request the pending one, and gives it its timeout.
  store_request issue(purpose type, store_request request);
  /// Schedules a listing of all records in the store.
  void want_list(urgency level);
  void note_all_shards_changed();
  duration lease() const { return settings_.lease; }
  /// Whether a slow store has made this lease much longer than the configured one.
  bool is_lengthened(duration length) const { return length > lease() * 3 / 2; }

  void end_grace_period_if_due();
  /// Why we must continue waiting before we acquire shards, as a text for the operator; or null.
  const char* reason_to_extend_grace_period(time_point now) const;
  /// Why the ring excludes us although we have a weight, as a text for the operator; or null.
  const char* reason_for_exclusion() const;
  /// The share of the ring that we request in our next write: our weight, our pinned keys, and the
  /// segments that the balancer has given us.
  offer current_offer(time_point now) const;
  /// The write of our own record that is due, if any. With `is_renewal_only`, only a lease renewal
  /// is considered.
  std::optional<store_request> next_write(bool is_renewal_only);
  /// Whether the other members can be expected to recognize these shards by their hash.
  bool may_abbreviate(const shard_set& requested) const;
  /// The read or write of the group record that is due, if any.
  std::optional<store_request> next_for_group_record();
  /// The call that erases the record of a member whose lease has expired, if there is one.
  std::optional<store_request> next_revocation();
  /// The listing of the store, or the cheaper read of two records, that is due now, if any.
  std::optional<store_request> next_read();
  /// When we may erase that member's record because its lease has expired; or `never`.
  time_point revocable_at(const session& other) const;
  /// Whether no known change or fault concerns us, so that we need not list all records.
  bool is_unaffected() const;
  /// After a change that doesn't concern us, we list the store within this number of polls.
  std::size_t polls_per_listing() const {
    return 1 + sessions_.all().size() / settings_.max_unaffected_listings;
  }
  /// Whether another member may be using a copy of our store, and so may hold the same keys.
  bool suspects_store_copy() const;
  /// Whether the store's records may have changed since we last listed them.
  bool is_list_outdated() const;
  /// Whether the member of this lease record has disappeared from gossip since our last listing of
  /// the store, and so may have left.
  bool is_gone_from_gossip(const session& other) const;

  void handle_failure(purpose ended, const std::string& error, time_point now);
  /// Records that the store has had an outage, if it has not responded for most of `lease_length`.
  void note_possible_outage(duration unresponsive_for, duration lease_length, time_point now);
  void handle_renewal(const std::string& version, time_point now);
  /// Handles the reply to a read of our own record, and adopts the record's version. If the record
  /// is missing or older than our last acknowledged write, sets `is_own_record_in_doubt_` instead.
  void handle_own_record(const std::vector<lease_record>& records);
  void handle_listing(const std::vector<lease_record>& records, time_point now);
  /// Handles the reply to a poll, which reads only the group record and one other member's record.
  void handle_poll(const std::vector<lease_record>& records, time_point now);
  /// Handles the read of the group record after another member's write has beaten ours.
  void handle_group_reread(const std::vector<lease_record>& records, time_point now);
  void read_group_record(const std::vector<lease_record>& records, time_point now);
  /// Handles a listing in which our own record is missing, or has an unexpected version.
  void check_own_record(time_point now);
  /// Decides after a listing which shards we can acquire, and whether to write the group record.
  void plan_acquisition(const std::vector<session>& revoked, time_point now);
  void acquire_shards(std::uint64_t term);
  /// The record of a member that has a lease but is missing from gossip. Null if there is none, or
  /// if our last listing is outdated.
  const session* unreachable_session() const;
  /// An error message that identifies an unreadable record and suggests a fix, or empty.
  std::string unreadable_record() const;
  /// Updates `reachability_`, and begins or ends a conflict with members that use another store.
  void reassess(time_point now);
  void begin_grace_period(time_point now);
  /// Reports that the store has lost writes, and begins a grace period.
  void note_rollback(const std::string& evidence, time_point now);
  void end_session();
  /// Notifies that session's member that it should list the store. Ignores null and our own
  /// session.
  void notify(const session* other);
  /// Notifies the members that inherit our shards that they should list the store.
  void notify_successors();
  /// A peer that comes before us in the ring's order for the shard, to forward requests to; or
  /// null.
  const peer* peer_ahead_of_us(shard_id id) const;

  const settings settings_;
  base::rng random_;
  session_table sessions_;
  reachability reachability_;
  own_session own_;    ///< Our own record in the store, and our lease.
  group_state group_;  ///< Our copy of the record that all members share.
  effects out_;
  counters counters_;
  std::uint64_t revision_ = 1;  ///< Increases when the shards or their routes may have changed.
  shard_set changed_{settings_.shard_bits};  ///< See take_changed_shards().

  // The pending request to the store, and the next one.
  purpose pending_call_ = purpose::none;
  time_point sent_at_{};  ///< When the last call of the store was sent.
  wall_time wall_ = 0;    ///< The wall clock at `sent_at_`.
  time_point next_deadline_{};
  bool has_new_input_ = true;
  std::string error_;  ///< The error of the last failed request. A successful renewal clears it.
  bool is_failing_ = false;    ///< The last request has failed.
  time_point responded_at_{};  ///< When the store last responded to a request without an error.
  time_point retry_at_{};      ///< After an error, the store is not called before this time.
  /// Our record is missing or has an older value, so the next request must be a full listing.
  bool is_own_record_in_doubt_ = false;

  // Our shards.
  shard_set held_;
  /// The held shards that are no longer assigned to us, and are ready to move. The set is stored,
  /// because it is needed after each call of a handler.
  shard_set releasable_{settings_.shard_bits};
  /// The shards that we will acquire once the group's counter for fencing tokens has been
  /// increased.
  shard_set acquirable_;
  /// For each shard that we hold, the high bits of its fencing tokens; see term().
  std::vector<std::uint64_t> terms_;
  time_point requested_since_{};  ///< When the shards that our record requests last changed.
  time_point releases_all_at_ = base::never;
  time_point leave_deadline_ = base::never;
  /// Since when we know that members of our group use another store or another number of shards.
  std::optional<time_point> conflict_since_;

  // The grace period, in which we acquire nothing because unknown leases may exist (rule 5 above).
  /// The longest lease of any member, which is how long the grace period must last.
  milliseconds longest_lease_;
  /// The shortest lease of any member. It determines how long the store must be unresponsive to
  /// count as an outage.
  milliseconds shortest_lease_;
  bool is_in_grace_period_ = true;
  time_point grace_period_began_at_{};
  /// We have waited out the initial time in which a new member may not acquire shards.
  bool is_first_grace_period_over_ = false;

  // Watching the other sessions.
  urgency list_wanted_ = urgency::none;
  time_point listed_at_{};  ///< When we sent our last successful request to list all records.
  time_point list_responded_at_{};  ///< When the store responded to that request.
  time_point last_change_at_{};     ///< When a listing or gossip last showed a change.
  time_point last_read_at_{};       ///< When our last listing or poll was sent.
  /// When we may next query the peers that announce shards but have no record in our store.
  time_point may_query_holders_at_{};
  std::uint64_t poll_count_;  ///< Counts our polls, from a random start.
  /// After the next listing, notify the members that should get a shard and haven't requested it.
  bool must_notify_targets_ = false;
  /// The names of the lease records whose members gossip hasn't known since our last listing.
  /// Records younger than one lease are left out, since their members may still be joining.
  std::set<std::string> unreachable_sessions_;
  /// Since when our attempts to list the store's records have been failing.
  std::optional<time_point> lists_fail_since_;
  /// Set if our writes succeed, but listing the store has failed for a whole lease. That can happen
  /// if the network drops large replies. We then keep our shards, but request no new ones.
  bool cannot_list_ = false;
  std::string session_to_revoke_;  ///< The name of the expired lease record that we are erasing.
  /// When the lease store last came back from an outage.
  std::optional<time_point> outage_ended_at_;
  std::optional<time_point> rollback_at_;  ///< When we last found that the store has lost writes.
};

}  // namespace lifering::ownership_detail
