#include "ownership/leases.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::ownership_detail {
namespace {

using namespace std::chrono_literals;

/// The least time between two listings of the store's records, or between two writes that are not
/// lease renewals.
constexpr duration request_spacing = 10ms;
/// The pause before a non-urgent listing of the store is this time multiplied by the number of
/// members. All members together thus make fewer than 500 such listings a second.
constexpr duration spacing_per_session = 2ms;
/// For how long `lifering status` mentions that the store has lost writes.
constexpr duration rollback_shown_for = 10min;

/// Adds a margin for clock drift, so that `time` has surely passed on every other member's clock.
duration with_drift(duration time) {
  return time + time / 15;
}

}  // namespace

leases::leases(settings given, base::rng random, wall_time wall)
    : settings_(std::move(given)),
      random_(random),
      sessions_(settings_.shard_bits),
      reachability_(settings_.member, random_.next() | 1, wall, settings_.partition_timeout),
      own_(settings_.member, reachability_.announced().process, settings_.lease,
           settings_.shard_bits),
      held_(settings_.shard_bits),
      acquirable_(settings_.shard_bits),
      terms_(std::size_t{1} << settings_.shard_bits),
      longest_lease_(settings_.lease),
      shortest_lease_(settings_.lease),
      poll_count_(random_.next()) {}

// --- Inputs ---

void leases::set_view(gossip_view view, time_point now) {
  const bool has_changed = reachability_.set_view(std::move(view));
  std::erase_if(unreachable_sessions_, [this](const std::string& key) {
    return reachability_.peer_of(*sessions_.find(key)) != nullptr;
  });
  note_all_shards_changed();
  reassess(now);
  has_new_input_ = true;
  const session* watched = sessions_.watched_by(own_.key());
  if (!has_changed || watched == nullptr) return;
  last_change_at_ = now;
  // Each member watches the lease of one other. If gossip reports that the member we watch has
  // crashed, list the store now, because the countdown to revoking its lease starts when we read
  // its last renewal.
  const peer* gossip_peer = reachability_.peer_of(*watched);
  if (gossip_peer == nullptr || !gossip_peer->is_alive) refresh();
  // Also list if our shards are moving, since a notification may have been lost. And list if we
  // seem to reach only a minority, since our last listing may include members that have left.
  if (held_ != sessions_.assigned_to_us() || reachability_.reached_count() != 0) refresh();
}

void leases::holder_confirmed(time_point now) {
  reachability_.note_holder_confirmation(with_drift(longest_lease_), now);
  reassess(now);
  has_new_input_ = true;
}

void leases::released(shard_id id) {
  LIFERING_CHECK(held_.contains(id));
  held_.erase(id);
  releasable_.erase(id);
  changed_.insert(id);
  // If the ring still assigns the shard to us, list the store in order to acquire it again.
  if (sessions_.assigned_to_us().contains(id)) want_list(urgency::immediate);
  has_new_input_ = true;
}

void leases::leave(time_point now, duration time_limit) {
  leave_deadline_ = std::min(leave_deadline_, now + time_limit);
  releases_all_at_ =
      std::min(releases_all_at_, now + std::min<duration>(own_.wanted_lease(), time_limit) / 4);
  has_new_input_ = true;
}

void leases::want_list(urgency level) {
  if (level <= list_wanted_) return;
  list_wanted_ = level;
  has_new_input_ = true;
}

void leases::note_all_shards_changed() {
  changed_ = shard_set::all(settings_.shard_bits);
  ++revision_;
}

// --- Choosing the next request ---

std::optional<store_request> leases::next_request(time_point now, wall_time wall) {
  LIFERING_CHECK(pending_call_ == purpose::none);
  const bool has_just_written = own_.written_at() > last_read_at_;
  has_new_input_ = false;
  sent_at_ = now;
  wall_ = wall;
  next_deadline_ = base::never;
  if (has_left() || !is_due_or_wake_at(retry_at_)) return std::nullopt;
  if (own_.is_version_unknown()) {
    // We must learn our record's version before we can renew the lease. Read only that record if
    // possible, because a full listing is large and may be slow or fail.
    if (is_own_record_in_doubt_ || !own_.exists()) return issue(purpose::list, {});
    return issue(purpose::read_own, store_request::get({own_.key()}));
  }
  if (is_leaving() && held_.empty())
    return issue(purpose::leave, store_request::erase({own_.key(), own_.version(), ""}));

  end_grace_period_if_due();
  // A lease renewal always goes first. Other writes of our record alternate with reads, so that on
  // a slow store neither can starve the other.
  if (auto request = next_write(has_just_written)) return request;
  if (auto request = next_for_group_record()) return request;
  if (auto request = next_revocation()) return request;
  if (auto request = next_read()) return request;
  return next_write(false);
}

/// Whether `when` has come. If it has not, next_deadline() is set no later than `when`.
bool leases::is_due_or_wake_at(time_point when) {
  if (when > sent_at_) next_deadline_ = std::min(next_deadline_, when);
  return when <= sent_at_;
}

store_request leases::issue(purpose type, store_request request) {
  pending_call_ = type;
  ++counters_.requests;
  // This listing will show every change that we have been notified of so far.
  if (type == purpose::list) list_wanted_ = urgency::none;
  request.timeout = timeout();
  return request;
}

void leases::end_grace_period_if_due() {
  // Stay in the grace period, in which we acquire no shards, while we can't write the group record.
  // Acquiring a shard needs that write, so shards that others gave us would have no holder.
  if (!is_in_grace_period_ || !own_.exists() || !group_.record() || group_.is_failing()) return;
  if (conflict_since_ || reason_to_extend_grace_period(sent_at_) != nullptr) return;
  if (!is_due_or_wake_at(grace_period_began_at_ + with_drift(longest_lease_))) return;
  is_in_grace_period_ = false;
  if (!std::exchange(is_first_grace_period_over_, true))
    log(notice::kind::lease_acquired, "Lease acquired; this member can now hold keys.");
  reachability_.establish();
}

const char* leases::reason_to_extend_grace_period(time_point now) const {
  if (reachability_.sees_holder_without_lease())
    return "a peer holds keys but is not renewing a lease in this member's lease store. The peer "
           "may be using a different lease store. Configure all members to use the same store";
  if (is_first_grace_period_over_) return nullptr;
  if (is_partitioned(now))
    return "this member cannot reach the active members through gossip; check the seeds and the "
           "network";
  // Don't join while the store is much slower for us than for others. Keys that move to us would
  // have no holder during several of our slow store calls.
  const bool is_much_slower = std::ranges::any_of(sessions_.all(), [this](const auto& each) {
    const session_record& other = each.second.record;
    return !other.offered.weight.owns_nothing() &&
           own_.wanted_lease() > 2 * std::max(settings_.lease, other.lease);
  });
  return is_much_slower ? "lease store latency is much higher for this member than for its peers"
                        : nullptr;
}

offer leases::current_offer(time_point now) const {
  if (!is_first_grace_period_over_ || is_leaving()) return {};
  offer offered = reachability_.offered(own_.age(now), now, wall_);
  offered.is_partitioned |= cannot_list_;
  // While the store is slow, ignore the balancer's changes and keep requesting the same ring
  // segments as before. Moving a shard now would leave its keys without a holder for a long time.
  if (is_store_slow() && !offered.weight.owns_nothing()) {
    const ring_claims& written = own_.acknowledged().offered.claims;
    offered.claims.segments = written.segments;
    offered.claims.claims_only = written.claims_only;
  }
  return offered;
}

// Rule 1 in leases.hpp: the write that renews our lease, or changes our weight or requested shards.
std::optional<store_request> leases::next_write(bool is_renewal_only) {
  const bool must_renew = !own_.is_acknowledged() || is_due_or_wake_at(own_.renew_at());
  if (!must_renew && is_renewal_only) return std::nullopt;
  offer offered = current_offer(sent_at_);
  shard_set requested =
      offered.weight.owns_nothing() || cannot_list_ ? held_ : held_ | sessions_.assigned_to_us();
  const bool has_changed =
      offered != own_.acknowledged().offered || requested != own_.acknowledged().requested;
  if (!must_renew && !(has_changed && is_due_or_wake_at(own_.written_at() + request_spacing)))
    return std::nullopt;

  acquirable_ = acquirable_ & requested;
  const bool abbreviates = !has_changed && may_abbreviate(requested);
  return issue(purpose::renew, store_request::write(own_.write(
                                   std::move(offered), std::move(requested), abbreviates,
                                   reachability_.reached_count(), sent_at_, wall_, random_)));
}

// A member that doesn't recognize our hash can acquire no shard at all. A new member recognizes it
// by the ring, so we must request what the ring assigns to us, and be able to notice a new ring.
// The other members must recognize it even if the ring changes just after we have crashed, so we
// first give each of them three turns to list the whole set.
bool leases::may_abbreviate(const shard_set& requested) const {
  return !requested.empty() && requested == sessions_.assigned_to_us() && !lists_fail_since_ &&
         sent_at_ >= requested_since_ + longest_lease_ * static_cast<int>(polls_per_listing());
}

// Rule 3 in leases.hpp: before acquiring shards, increase the group's counter for fencing tokens.
std::optional<store_request> leases::next_for_group_record() {
  if (group_.needs() == group_state::need::read)
    return issue(purpose::read_group, store_request::get({group_record_name}));
  if (group_.needs() != group_state::need::write) return std::nullopt;
  return issue(purpose::write_group, store_request::write(group_.write(wall_)));
}

// Rule 4 in leases.hpp: erase the record of a member whose lease has expired.
std::optional<store_request> leases::next_revocation() {
  for (const auto& [key, other] : sessions_.all()) {
    if (key == own_.key() || !is_due_or_wake_at(revocable_at(other))) continue;
    session_to_revoke_ = key;
    return issue(purpose::revoke, store_request::erase({key, other.version, ""}));
  }
  return std::nullopt;
}

time_point leases::revocable_at(const session& other) const {
  if (other.erase_was_tried) return base::never;
  if (other.has_reappeared) return {};  // It was revoked before, and its shards have new holders.
  if (!other.is_overdue) return base::never;
  const duration other_lease = other.record.lease;
  const time_point safe_at = other.unchanged_since + with_drift(other_lease);
  if (!outage_ended_at_) return safe_at;
  // No member could renew during an outage, so members that may be alive get more time to do so.
  const peer* gossip_peer = reachability_.peer_of(other);
  const bool may_be_alive =
      (gossip_peer != nullptr && gossip_peer->is_alive) || is_partitioned(sent_at_);
  return std::max(safe_at, *outage_ended_at_ + (may_be_alive ? 3 * other_lease : other_lease / 2));
}

// While nothing changes, we poll only the group record and the record of one other member, the next
// in order. If all members listed all records, the store's load would grow quadratically.
std::optional<store_request> leases::next_read() {
  if (list_wanted_ != urgency::none) {
    // Non-urgent listings become rarer the longer nothing has changed. Otherwise the requests for a
    // shard whose move is stuck would keep causing listings that show nothing new.
    const duration pace = std::max(std::ssize(sessions_.all()) * spacing_per_session,
                                   std::min((listed_at_ - last_change_at_) / 4, lease() / 12));
    const duration pause = request_spacing + (list_wanted_ == urgency::paced ? pace : duration{});
    if (is_due_or_wake_at(list_responded_at_ + pause)) return issue(purpose::list, {});
  }
  const session* watched = sessions_.watched_by(own_.key());
  // There is no member to watch before our first listing, which follows our first write.
  if (watched == nullptr) return std::nullopt;
  // Read right after each of our lease renewals, when a slow read is least likely to delay the next
  // renewal. Without a renewal, read after a third of a lease.
  const duration pause = duration(std::min(own_.wanted_lease(), watched->record.lease)) / 3;
  if (own_.written_at() <= last_read_at_ && !is_due_or_wake_at(last_read_at_ + pause))
    return std::nullopt;
  if (!is_unaffected()) return issue(purpose::list, {});
  return issue(purpose::poll, store_request::get({group_record_name, watched->key}));
}

/// Whether no known change or fault concerns this member. If so, polling two records is enough, and
/// we need not list them all.
bool leases::is_unaffected() const {
  const auto is_overdue = [](const auto& each) { return each.second.is_overdue; };
  return group_.record() && !is_in_grace_period_ && held_ == sessions_.assigned_to_us() &&
         reachability_.reached_count() == 0 && !conflict_since_ && !suspects_store_copy() &&
         std::ranges::none_of(sessions_.all(), is_overdue);
}

// Whether another member may be using a copy of our store, so that keys could have two holders. The
// sign of that is a live peer that announces that it holds shards, but has no lease in our store.
bool leases::suspects_store_copy() const {
  if (!reachability_.absent_holders().empty()) return true;
  if (group_.matches(sessions_)) return reachability_.sees_holder_without_lease();
  return std::ranges::any_of(group_.record()->crashes, [this](const auto& each) {
    const session* revoked = sessions_.find(each.second.last_session);
    const peer* gossip_peer = revoked != nullptr ? reachability_.peer_of(*revoked) : nullptr;
    return gossip_peer != nullptr && gossip_peer->is_alive && gossip_peer->announced.holds_shards;
  });
}

bool leases::is_list_outdated() const {
  // Our last listing is also outdated if gossip reports that one of its members is gone or has no
  // lease. We may then have to revoke that member's lease, in case no other member does.
  const auto may_have_ended = [this](const auto& each) {
    const peer* gossip_peer = reachability_.peer_of(each.second);
    return each.first != own_.key() &&
           (gossip_peer == nullptr || gossip_peer->announced.has_no_lease);
  };
  return !group_.matches(sessions_) || !sessions_.is_stable() ||
         std::ranges::any_of(sessions_.all(), may_have_ended);
}

bool leases::is_gone_from_gossip(const session& other) const {
  return !reachability_.peer_of(other) && other.key != own_.key() &&
         !unreachable_sessions_.contains(other.key);
}

// --- Replies ---

void leases::handle_reply(const store_reply& reply, time_point now) {
  const purpose ended = std::exchange(pending_call_, purpose::none);
  LIFERING_CHECK(ended != purpose::none);
  const bool is_done = reply.type == store_reply::kind::done;
  own_.note_request(now - sent_at_, reply.type != store_reply::kind::unknown);
  if (ended == purpose::revoke) sessions_.note_erase_attempt(session_to_revoke_);
  if (reply.type == store_reply::kind::unknown) return handle_failure(ended, reply.error, now);
  // Treat a second rejection of our renewal in a row as a failure of the store. After the first we
  // have read our record's current version, so a correct store would have accepted this write.
  if (ended == purpose::renew && !is_done && own_.note_rejection())
    return handle_failure(
        ended, "the store rejected a conditional write that specified the correct record version",
        now);
  if (std::exchange(is_failing_, false))
    note_possible_outage(now - responded_at_, shortest_lease_, now);
  responded_at_ = now;
  if (ended == purpose::renew && is_done && !group_.is_failing() && !lists_fail_since_ &&
      !std::exchange(error_, {}).empty())
    log(notice::kind::store_recovered, "The lease store is available again.");
  switch (ended) {
    case purpose::renew:
      if (is_done) handle_renewal(reply.version, now);
      break;
    case purpose::read_own:
      return handle_own_record(reply.records);
    case purpose::list:
      return handle_listing(reply.records, now);
    case purpose::poll:
      return handle_poll(reply.records, now);
    case purpose::write_group:
      group_.written(reply.version);
      if (!is_done) break;
      acquire_shards(group_.highest_term());
      reassess(now);
      break;
    case purpose::read_group:
      return handle_group_reread(reply.records, now);
    case purpose::revoke:
      if (is_done) {
        const std::string name = base::quoted(sessions_.find(session_to_revoke_)->record.member);
        log(notice::kind::has_revoked, "Revoked the expired lease of member " + name + ".");
        must_notify_targets_ = true;
      }
      want_list(urgency::immediate);
      break;
    case purpose::leave:
      own_.set_version_unknown(!is_done);
      if (!is_done) break;
      notify_successors();
      end_session();
      break;
    case purpose::none:
      break;
  }
}

void leases::handle_failure(purpose ended, const std::string& error, time_point now) {
  if (ended == purpose::write_group) group_.fail();
  // The failed write may have taken effect and changed our record's version. So read the version
  // first, rather than waste a call on a write that would be rejected.
  if (ended == purpose::renew) own_.set_version_unknown(true);
  // Reading a single record has failed too, so the whole store is failing, and not just its
  // listings.
  if (ended == purpose::read_own) lists_fail_since_.reset();
  if (ended == purpose::list) {
    if (!lists_fail_since_) lists_fail_since_ = now;
    cannot_list_ |= own_.written_at() > *lists_fail_since_ && now >= *lists_fail_since_ + lease();
    if (cannot_list_) ++revision_;
  }
  ++counters_.errors;
  // Retry quickly after the first error, which is usually just a broken connection. After further
  // errors, pause for longer.
  retry_at_ = now + (error_.empty() ? request_spacing : lease() / 12);
  is_failing_ = true;
  error_ = "lease store request failed: " + error;
  log(notice::kind::store_failed, "Lease store request failed: " + error);
  // Drop the planned write of the group record, so that we acquire no shard until the next listing.
  group_.cancel();
  want_list(urgency::immediate);
  if (own_.note_failure(now)) ++revision_;
  // If we are leaving and can't erase our record, finish the leave once our lease has expired. The
  // other members will erase the record.
  if (is_leaving() && held_.empty() && now >= lease_end()) end_session();
}

// Members renew after a third of their lease, so a store outage endangers leases only if it lasts
// for about the other two thirds. If the store was unresponsive for a shorter time, that is
// ignored.
void leases::note_possible_outage(duration unresponsive_for, duration lease_length,
                                  time_point now) {
  if (unresponsive_for <= lease_length * 3 / 5) return;
  outage_ended_at_ = now;
  want_list(urgency::immediate);
}

void leases::handle_renewal(const std::string& version, time_point now) {
  if (!own_.exists()) {
    begin_grace_period(now);
    want_list(urgency::immediate);
  } else {
    note_possible_outage(now - own_.written_at(), own_.used_lease(), now);
  }
  const shard_set added = own_.sent().requested - own_.acknowledged().requested;
  const shard_set dropped = own_.acknowledged().requested - own_.sent().requested;
  if (!added.empty()) {
    for (const auto& [key, other] : sessions_.all()) {
      if (sessions_.has_our_shard_bits(other) && !(added & other.record.requested).empty())
        notify(&other);
    }
  }
  dropped.for_each([this](shard_id id) { notify(sessions_.location_of(id).target); });
  if (own_.sent().offered != own_.acknowledged().offered) {
    must_notify_targets_ = true;
    // Notify the member whose job is to watch our renewals, since it may not know our record yet.
    notify(sessions_.watcher_of(own_.key()));
  }
  // List the store after any of these changes. That includes giving a shard up: its next holder may
  // have left in the meantime, and the shard may be ours again.
  if (must_notify_targets_ || !added.empty() || !dropped.empty()) want_list(urgency::immediate);
  if (!added.empty() || !dropped.empty()) {
    requested_since_ = now;
    changed_ |= added | dropped;
    ++revision_;
  }

  const bool was_slow = is_lengthened(own_.used_lease());
  own_.acknowledge(version, sent_at_, now, lists_fail_since_.has_value());
  longest_lease_ = std::max(longest_lease_, own_.used_lease());
  if (!was_slow && is_lengthened(own_.used_lease())) {
    log(notice::kind::store_is_slow,
        "The lease store is slow; temporarily increased this member's lease duration to " +
            std::to_string(own_.used_lease().count()) + " ms.");
  }
}

void leases::handle_own_record(const std::vector<lease_record>& records) {
  const auto found = records.empty() ? std::nullopt : decode_session(records.front().value);
  is_own_record_in_doubt_ = !found || found->write_count < own_.acknowledged().write_count;
  if (is_own_record_in_doubt_) return;
  own_.set_version_unknown(false);
  own_.adopt(records.front().version);
}

void leases::handle_listing(const std::vector<lease_record>& records, time_point now) {
  listed_at_ = last_read_at_ = sent_at_;
  list_responded_at_ = now;
  lists_fail_since_.reset();
  if (std::exchange(cannot_list_, false)) note_all_shards_changed();
  is_own_record_in_doubt_ = false;
  own_.set_version_unknown(false);
  read_group_record(records, now);

  const bool was_excluded = reason_for_exclusion() != nullptr;
  // If the member whose lease we watch has gone, notify the members that inherit its shards. Its
  // own notifications may have missed some of them.
  if (const session* watched = sessions_.watched_by(own_.key()))
    must_notify_targets_ |= std::ranges::count(records, watched->key, &lease_record::key) == 0;
  const std::pair before(sessions_.digest(), sessions_.requested_by_others());
  const session_table::changes changes = sessions_.replace(records, own_.key(), sent_at_, now);
  changed_ |= changes.relocated;
  if (before != std::pair(sessions_.digest(), sessions_.requested_by_others()))
    last_change_at_ = now;
  if (const char* reason = reason_for_exclusion(); reason != nullptr && !was_excluded)
    log(notice::kind::excluded_from_ring, std::string("Not accepting keys: ") + reason + '.');
  if (changes.shows_rollback) note_rollback("a deleted lease record reappeared", now);
  check_own_record(now);
  if (!is_in_grace_period_ && own_.exists()) longest_lease_ = own_.used_lease();
  unreachable_sessions_.clear();
  for (const auto& [key, other] : sessions_.all()) {
    if (other.record.process == reachability_.announced().process) continue;
    if (other.record.age >= other.record.lease && !reachability_.peer_of(other))
      unreachable_sessions_.insert(key);
    if (sessions_.has_our_shard_bits(other))
      longest_lease_ = std::max(longest_lease_, other.record.lease);
    shortest_lease_ = std::min(shortest_lease_, other.record.lease);
  }
  plan_acquisition(changes.revoked, now);
  if (!reachability_.absent_holders().empty() && now >= may_query_holders_at_) {
    out_.to_query = reachability_.absent_holders();
    may_query_holders_at_ = now + timeout() / 2;
  }

  if (!std::exchange(must_notify_targets_, false)) return;
  for (shard_id id = 0; id < terms_.size(); ++id) {
    if (!sessions_.ready_to_move().contains(id)) notify(sessions_.location_of(id).target);
  }
}

void leases::check_own_record(time_point now) {
  if (!own_.exists()) return;
  const session* own = sessions_.find(own_.key());
  if (own == nullptr) {
    if (!is_leaving() && now < lease_end()) {
      note_rollback(
          "this member's lease was deleted before it expired. Pausing this member's virtual "
          "machine can cause the same symptom",
          now);
    } else if (!is_leaving()) {
      log(notice::kind::was_revoked,
          "This member's lease expired and was revoked. The process was paused or could not reach "
          "the lease store. This member discarded the state of its keys without calling the "
          "release handler.");
    }
    return end_session();
  }
  if (own->version == own_.version()) return;
  // Either one of our writes has taken effect although it got no response, or the store has lost
  // writes.
  if (own->record.write_count < own_.acknowledged().write_count) {
    note_rollback("this member's lease record was rolled back", now);
    changed_ |= held_;
    const bool is_readable = sessions_.has_our_shard_bits(*own) && !own->record.requested_hash;
    held_ = is_readable ? held_ & own->record.requested : shard_set(settings_.shard_bits);
    held_ = held_ - sessions_.requested_by_others();
  }
  own_.adopt(own->version);
  want_list(urgency::immediate);
}

/// Called after a listing. Decides which shards we can acquire, and whether the group record must
/// be written. The shards are acquired only after that write, by acquire_shards().
void leases::plan_acquisition(const std::vector<session>& revoked, time_point now) {
  acquirable_.clear();
  group_.cancel();
  group_.note_crashes(revoked, wall_);
  reassess(now);
  if (!own_.exists() || group_.is_unreadable()) return;

  // Acquire only shards that no other member requests, and none during the grace period (rules 2
  // and 5 in leases.hpp).
  if (own_.is_acknowledged() && !is_in_grace_period_)
    acquirable_ = (own_.acknowledged().requested & sessions_.assigned_to_us()) - held_ -
                  sessions_.requested_by_others();
  group_.plan(sessions_, !acquirable_.empty(), random_);
}

void leases::handle_poll(const std::vector<lease_record>& records, time_point now) {
  last_read_at_ = sent_at_;
  read_group_record(records, now);
  if (!group_.matches(sessions_)) ++revision_;
  bool has_changed = records.size() != 2;
  for (const lease_record& each : records) {
    if (each.key != group_record_name && sessions_.observe(each, sent_at_, now)) has_changed = true;
  }
  const bool is_our_turn = ++poll_count_ % polls_per_listing() == 0;
  if (!has_changed && !(is_our_turn && is_list_outdated())) return;
  // List the store, and then notify the members that should take over shards, in case an earlier
  // notification was lost.
  must_notify_targets_ = true;
  want_list(urgency::immediate);
}

// Handles the read of the group record that follows a rejected write of it. Another member wrote
// first, and so has increased the counter for fencing tokens (the term). We can acquire our shards
// with that term, and need no write of our own.
void leases::handle_group_reread(const std::vector<lease_record>& records, time_point now) {
  const std::uint64_t before = group_.highest_term();
  group_.cancel();
  read_group_record(records, now);
  if (group_.record() && group_.record()->term > before) {
    acquire_shards(group_.record()->term);
  } else {
    want_list(urgency::immediate);
  }
  reassess(now);
}

void leases::read_group_record(const std::vector<lease_record>& records, time_point now) {
  if (const char* evidence = group_.read(records)) note_rollback(evidence, now);
}

void leases::acquire_shards(std::uint64_t term) {
  acquirable_.for_each([&](shard_id id) {
    held_.insert(id);
    terms_[id] = term;
  });
  changed_ |= acquirable_;
  acquirable_.clear();
}

void leases::reassess(time_point now) {
  ++revision_;
  // We keep serving a shard until its next holder has requested it, and so has shown that it is
  // ready.
  releasable_ = (held_ - sessions_.assigned_to_us()) & sessions_.ready_to_move();
  reachability_.reassess(sessions_, group_.record(), listed_at_, now);
  const bool has_conflict = !reachability_.conflict().empty();
  if (!has_conflict && !conflict_since_) return;
  note_all_shards_changed();
  is_first_grace_period_over_ = false;
  // Start the wait before taking shards again, since members that use the other store may still
  // have leases.
  begin_grace_period(now);
  if (!has_conflict) return conflict_since_.reset();
  if (conflict_since_) return;
  conflict_since_ = now;
  log(notice::kind::conflict, "Not accepting keys: " + reachability_.conflict() + '.');
}

// Rule 5 in leases.hpp: acquire no shards until every lease that the store may have lost has ended.
void leases::begin_grace_period(time_point now) {
  is_in_grace_period_ = true;
  grace_period_began_at_ = now;
  acquirable_.clear();
}

void leases::note_rollback(const std::string& evidence, time_point now) {
  begin_grace_period(now);
  want_list(urgency::immediate);
  // We may find several signs of the same loss of writes, so report it only once.
  if (rollback_at_ && now < *rollback_at_ + 2 * lease()) return;
  rollback_at_ = now;
  ++counters_.rollbacks;
  log(notice::kind::store_lost_writes,
      "The lease store lost acknowledged writes: " + evidence +
          ". Two members may briefly have held the same key. Use synchronous replication for the "
          "store. Do not restore or wipe it while members are running.");
}

void leases::end_session() {
  own_.end();
  held_.clear();
  releasable_.clear();
  is_first_grace_period_over_ = false;
  note_all_shards_changed();
}

void leases::notify(const session* other) {
  if (other != nullptr && other->key != own_.key()) out_.to_notify.insert(other->record.member);
}

// Notifies the member that inherits each of our shards. Our last listing may still assign the shard
// to us, so we take the first other member in the ring's order for that shard.
void leases::notify_successors() {
  (own_.acknowledged().requested | sessions_.assigned_to_us()).for_each([this](shard_id id) {
    for (const session* each : sessions_.preference_list(id)) {
      if (each->key != own_.key()) return notify(each);
    }
  });
}

// --- Outputs ---

const shard_set& leases::shards_to_release(time_point now) const {
  return now >= releases_all_at_ || conflict_since_ ? held_ : releasable_;
}

shard_set leases::take_changed_shards() {
  // During these faults, a route depends on more than gossip and the shard's location.
  if (conflict_since_ || cannot_list_) changed_ = shard_set::all(settings_.shard_bits);
  return std::exchange(changed_, shard_set(settings_.shard_bits));
}

route leases::route_of(shard_id id, bool has_lease) const {
  const session_table::shard_location& location = sessions_.location_of(id);
  const session* holder = location.source != nullptr ? location.source : location.target;
  const peer* seen = holder != nullptr ? reachability_.peer_of(*holder) : nullptr;
  const auto contact = seen != nullptr && seen->takes_requests() ? seen->contact : nullptr;

  if (!has_lease || conflict_since_) {
    if (held_.contains(id) && !own_.may_be_revoked()) return {};
    // We have no lease and know no usable holder, so the request waits. The store may be down for
    // all members, and a peer that has lost its lease too would forward the request back to us.
    if (!contact && !has_lease && own_.exists() && !own_.may_be_revoked()) return {};
    // The request also waits if the store has just lost writes. Our peers may not have noticed that
    // yet, so they may be wrong about who holds the shard.
    const bool had_recent_rollback = rollback_at_ && last_read_at_ < *rollback_at_ + lease() / 2;
    if (had_recent_rollback && !own_.may_be_revoked() && !has_left()) return {};
    // Our view of the store is outdated or useless, so we forward to any member that has a lease.
    return {contact && !has_lease ? contact : reachability_.any_peer(id)};
  }
  if (held_.contains(id)) return {};
  if (cannot_list_) return {contact ? contact : reachability_.any_peer(id)};
  const bool is_departing = !contact || !seen->serves();
  if (location.source != nullptr || (location.is_requested_by_target && is_departing)) {
    if (const peer* ahead = peer_ahead_of_us(id)) return {ahead->contact};
  }
  // We know no reachable holder. We read the store's records again if the shard may have moved to a
  // third member since we last read them, because we would not be notified of that.
  if (!contact)
    return {.needs_fresh_list =
                !group_.matches(sessions_) || (holder && is_gone_from_gossip(*holder))};
  // The shard is moving, and its old holder may have given it up by now. So we read the store's
  // records again before we forward the request.
  if (location.source != nullptr) return {.to = contact, .needs_fresh_list = true};
  // We have released the shard, but our record in the store doesn't show that yet. The next holder
  // would forward the request back to us, so the request waits.
  if (own_.acknowledged().requested.contains(id)) return {};
  // The next holder has not requested the shard in its record yet, and may not know of the move.
  // The request waits, and we list the store again.
  if (!location.is_requested_by_target) return {.needs_fresh_list = true};
  // If gossip reports that the holder is draining or leaving, it may stop at any moment. So we read
  // the store's records again before we forward the request.
  return {.to = contact, .needs_fresh_list = is_departing};
}

/// While a shard moves between other members, returns a peer to forward its requests to, so that we
/// need not list the store. The peer comes before us in the ring's order for that shard, so a
/// request can't travel in a circle. Null if there is none, or if our own record requests the
/// shard.
const peer* leases::peer_ahead_of_us(shard_id id) const {
  if (!sessions_.includes_us() || own_.acknowledged().requested.contains(id)) return nullptr;
  const peer* found = nullptr;
  for (const session* each : sessions_.preference_list(id)) {
    if (each->key == own_.key()) break;
    const peer* gossip_peer = reachability_.peer_of(*each);
    const bool is_better = found == nullptr || each == sessions_.location_of(id).source;
    if (gossip_peer != nullptr && gossip_peer->serves() && is_better) found = gossip_peer;
  }
  return found;
}

announcement leases::announced(time_point now) const {
  announcement result = reachability_.announced();
  result.has_no_lease = result.is_established && now >= lease_end() && !is_leaving();
  result.holds_shards = now < lease_end() && !held_.empty();
  return result;
}

bool leases::is_in_ring() const {
  // If our store calls have long been failing while some peer has a lease, that peer can reach the
  // store and will have revoked our lease. If no peer has a lease, the store is down for all
  // members, and we stay in the ring.
  if (own_.may_be_revoked() && reachability_.any_peer(0) != nullptr) return false;
  return is_first_grace_period_over_ && sessions_.includes_us();
}

const char* leases::reason_for_exclusion() const {
  const session* own = sessions_.find(own_.key());
  if (own == nullptr || sessions_.includes_us()) return nullptr;
  if (own->record.offered.is_partitioned)
    return "this member can reach only a minority of the members, so its keys are assigned to "
           "other members";
  if (own->record.offered.is_on_probation)
    return "this member lost its lease repeatedly, so its keys are temporarily assigned to other "
           "members";
  return nullptr;
}

bool leases::is_balanced(time_point now) const {
  const session* own = sessions_.find(own_.key());
  return may_take(now) && own != nullptr && own->record.offered == current_offer(now) &&
         held_ == sessions_.assigned_to_us() && sessions_.location_of(0).target != nullptr;
}

const session* leases::unreachable_session() const {
  if (!group_.matches(sessions_)) return nullptr;
  for (const std::string& key : unreachable_sessions_) {
    if (const session* other = sessions_.find(key); !reachability_.awaits_name(*other))
      return other;
  }
  return nullptr;
}

std::string leases::unreadable_record() const {
  if (group_.is_unreadable())
    return "cannot parse record \"head\" in the lease store. A newer version of lifering may have "
           "written it. Upgrade this member, or delete the record if you have reverted an upgrade";
  for (const auto& [key, other] : sessions_.all()) {
    if (other.record.shard_bits != 0) continue;
    return "cannot parse record " + base::quoted(key) +
           " in the lease store, so this member cannot acquire shards; upgrade this member";
  }
  return {};
}

bool leases::is_degraded() const {
  return !is_leaving() &&
         (cannot_list_ || unreachable_session() != nullptr || !unreadable_record().empty());
}

std::string leases::error_message(time_point now) const {
  if (cannot_list_)
    return "this member can write to the lease store but cannot list the leases, so it cannot "
           "acquire shards; " +
           error_;
  if (!error_.empty()) return error_;
  if (conflict_since_) return reachability_.conflict();
  if (std::string unreadable = unreadable_record(); !unreadable.empty()) return unreadable;
  if (rollback_at_ && now < *rollback_at_ + rollback_shown_for)
    return "the lease store recently lost acknowledged writes";
  if (const char* reason = reason_for_exclusion()) return reason;
  if (is_leaving()) return has_left() ? has_left_text : "";
  if (const session* other = unreachable_session()) {
    return base::quoted(other->record.member) +
           " has a lease in the store but is unreachable through gossip";
  }
  if (may_take(now)) return {};
  if (const char* reason = reason_to_extend_grace_period(now)) return reason;
  return now < lease_end() ? "waiting for any previous leases to expire before acquiring shards; "
                             "this takes one lease duration"
                           : "waiting for the lease store to respond";
}

}  // namespace lifering::ownership_detail
