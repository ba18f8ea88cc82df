#include "swim/membership/failure_detector.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "swim/state/hold_down.hpp"

namespace lifering::swim {

// Accusations.

void failure_detector::accuse(row_id id, bool refused, bool unreachable) {
  LIFERING_CHECK(id != shared_.self_row);
  if (!shared_.running() || shared_.now < grace_until_) return;
  ++shared_.counters.suspicions_raised;
  suspect(id, shared_.table.at(id).incarnation,
          {std::string(shared_.self->name()), shared_.self->epoch, refused, unreachable});
}

void failure_detector::on_suspect(row_id id, const update& item, row_id from) {
  ++shared_.counters.suspicions_heard;
  const row& known = shared_.table.at(id);
  if (evidence{known.subject->epoch, item.incarnation, member_state::suspect} < known.evidence()) {
    if (known.state != member_state::suspect) correct(from, id);
    return;
  }
  if (!known.present()) return;
  // After a stall the suspicion may be old, and its refutation lost in our full socket buffer.
  if (shared_.now < shared_.stale_until) return shared_.urgent_probes.push_back(id);
  if (exceeds_window(id, item.incarnation) || !accepts_accuser(id, item)) return;
  suspect(id, item.incarnation, {item.accuser, item.accuser_epoch, item.refused, item.unreachable});
}

void failure_detector::on_failed(row_id id, const update& item, row_id from) {
  const row& known = shared_.table.at(id);
  const evidence theirs{known.subject->epoch, item.incarnation, member_state::failed};
  if (theirs <= known.evidence() || exceeds_window(id, item.incarnation)) return;
  if (!known.present()) return shared_.set_row(id, nullptr, item.incarnation, known.state);
  const row_id by = shared_.table.find(item.accuser);
  // A member that is held down reports its own failure.
  if (by == id && from == id)
    return declare_failed(id, item.incarnation, witnesses_max, item.failures);
  if (by == no_row || by == id) {
    ++shared_.counters.dropped_bad_accuser;
  } else if (shared_.now < shared_.stale_until) {
    check_for_ourselves(id, item.incarnation);
  } else if (item.witnesses < witnesses_needed(id)) {
    // With too few witnesses the update counts as a suspicion.
    if (accepts_accuser(id, item))
      suspect(id, item.incarnation, {item.accuser, item.accuser_epoch});
  } else if (!shared_.table.at(by).present()) {
    // The accuser was on the other side of a partition.
    check_for_ourselves(id, item.incarnation);
  } else if (!known.alive() || shared_.now >= merging_until_) {
    declare_failed(id, item.incarnation, item.witnesses, item.failures);
  } else if (accepts_accuser(id, item)) {
    // A partition is healing: the member gets a short suspicion in which to refute.
    suspicion& running = suspect(id, item.incarnation, {item.accuser, item.accuser_epoch});
    running.reported_witnesses = item.witnesses;
    running.reported_failures = item.failures;
    set_deadline(running);
    check_for_ourselves(id, item.incarnation);
  }
}

void failure_detector::on_accusing_row(row_id id, const view_row& theirs, row_id from) {
  if (exceeds_window(id, theirs.incarnation)) return;
  const row& known = shared_.table.at(id);
  request_refutation(id, known.subject, theirs.incarnation);
  if (theirs.state != member_state::failed) return;
  shared_.urgent_probes.push_back(id);
  const bool we_suspect = !known.alive() && known.incarnation == theirs.incarnation;
  if (we_suspect && from != no_row && shared_.table.at(from).present()) {
    // We have missed the `failed` update. The peer must not veto the timeout for a vanished host.
    const record& by = *shared_.table.at(from).subject;
    suspect(id, theirs.incarnation, {std::string(by.name()), by.epoch, false, true});
  }
}

/// The accuser must be a present member, and within its quota: that bounds the harm which a sick or
/// hostile member can do.
bool failure_detector::accepts_accuser(row_id id, const update& item) {
  const row_id by = shared_.find_instance(item.accuser, item.accuser_epoch);
  const suspicion* running = find(id);
  const bool is_repeated = running != nullptr && running->accused_by(item.accuser);
  const bool is_forged = by == id || (by == shared_.self_row && !is_repeated);
  if (by == no_row || !shared_.table.at(by).present() || is_forged) {
    ++shared_.counters.dropped_bad_accuser;
    return false;
  }
  if (is_repeated) return true;
  if (shared_.now >= accusations_until_) {
    accusations_.clear();
    accusations_until_ = shared_.now + 10 * shared_.probe_interval();
  }
  auto found =
      std::ranges::find_if(accusations_, [by](const auto& each) { return each.accuser == by; });
  if (found == accusations_.end()) found = accusations_.insert(found, {by, 0});
  const auto quota =
      std::max<std::size_t>(shared_.settings.suspicions_per_accuser, shared_.table.present() / 2);
  if (found->count >= quota) {
    ++shared_.counters.dropped_accuser_limit;
    return false;
  }
  ++found->count;
  return true;
}

bool failure_detector::exceeds_window(row_id id, std::uint64_t incarnation) noexcept {
  LIFERING_CHECK(incarnation >= shared_.table.at(id).incarnation);
  if (incarnation - shared_.table.at(id).incarnation <= incarnation_window) return false;
  ++shared_.counters.dropped_beyond_window;
  return true;
}

/// A peer that still gossips a settled suspicion has missed the outcome, and would declare a
/// healthy or departed member failed.
void failure_detector::correct(row_id peer, row_id about) {
  if (peer == no_row || !shared_.table.at(peer).present()) return;
  const bool is_late_copy = shared_.now - shared_.table.at(about).since < 2 * shared_.spread_time();
  if (!is_late_copy) shared_.send_update(shared_.address_of(peer), about);
}

void failure_detector::check_for_ourselves(row_id id, std::uint64_t incarnation) {
  request_refutation(id, shared_.table.at(id).subject, incarnation);
  shared_.urgent_probes.push_back(id);
}

void failure_detector::request_refutation(row_id id, const record_ptr& instance,
                                          std::uint64_t incarnation) {
  update accusation = to_update({instance, incarnation, member_state::suspect});
  accusation.accuser = shared_.self->name();
  accusation.accuser_epoch = shared_.self->epoch;
  packet& sent = shared_.send_ping(*shared_.table.at(id).subject, shared_.next_sequence());
  sent.updates.push_back(std::move(accusation));
  // With long names only the update fits, which is enough.
  if (size_bound(sent) > shared_.settings.datagram_budget) sent.body = std::monostate{};
}

// Suspicions.

suspicion* failure_detector::find(row_id id) noexcept {
  const auto found =
      std::ranges::find_if(suspicions_, [id](const suspicion& each) { return each.subject == id; });
  return found == suspicions_.end() ? nullptr : &*found;
}

void failure_detector::dismiss(row_id id) noexcept {
  std::erase_if(suspicions_, [id](const suspicion& each) { return each.subject == id; });
}

suspicion& failure_detector::suspect(row_id id, std::uint64_t incarnation, const accuser& by) {
  const row& known = shared_.table.at(id);
  LIFERING_CHECK(known.present());
  // A higher incarnation means that the member has refuted the earlier accusers.
  if (incarnation > known.incarnation) dismiss(id);
  if (suspicion* running = find(id)) {
    const auto refusals = running->refusals();
    const bool added = running->add(by);
    if (!added && running->refusals() == refusals) return *running;
    if (added) ++shared_.counters.suspicions_confirmed;
    set_deadline(*running);
    if (running->accusers.size() <= shared_.settings.suspicion_confirmations + 1) {
      gossip_suspicion(id, by);
    }
    return *running;
  }
  const bool was_alive = known.alive();
  shared_.set_row(id, nullptr, incarnation, member_state::suspect);
  suspicions_.push_back({.subject = id, .started = shared_.now, .accusers = {by}});
  set_deadline(suspicions_.back());
  if (was_alive) shared_.notify(event_kind::suspected, id);
  shared_.gossip.remove(id);  // A queued suspicion is of an older incarnation.
  gossip_suspicion(id, by);
  // About eight members of the cluster probe a new suspect at once, to confirm or clear it.
  if (!shared_.is_self(by.name) &&
      shared_.random.chance(8, std::max<std::uint64_t>(8, shared_.others()))) {
    shared_.urgent_probes.push_back(id);
  }
  return suspicions_.back();
}

void failure_detector::gossip_suspicion(row_id id, const accuser& by) {
  if (shared_.gossip.add_accuser(id, by)) return;
  update item = shared_.update_of(id);
  item.accuser = by.name;
  item.accuser_epoch = by.epoch;
  item.refused = by.refused;
  item.unreachable = by.unreachable;
  shared_.gossip.put(id, gossip_class::suspicion, item);
}

// Timeouts.

base::duration failure_detector::shortest_suspicion() const noexcept {
  const base::duration shortest =
      suspicion_minimum(shared_.settings.timing.suspicion_multiplier, shared_.table.present(),
                        shared_.probe_interval());
  // With hardly a member to confirm a suspicion, our own further probes must stand in.
  if (shared_.others() <= 1) return shortest * 2;
  return shared_.others() == 2 ? shortest * 3 / 2 : shortest;
}

base::duration failure_detector::longest_suspicion() const noexcept {
  return shortest_suspicion() * shared_.settings.timing.suspicion_stretch;
}

std::size_t failure_detector::witnesses_needed(row_id id) const noexcept {
  // Possible witnesses are ourselves and the other alive members, without the subject.
  const std::size_t excluded = suspicions_.size() + (shared_.table.at(id).alive() ? 1 : 0);
  const std::size_t possible =
      shared_.table.present() - std::min(excluded, shared_.table.present());
  // If all of several peers are suspects the fault may be ours, so one witness is not enough.
  return std::clamp<std::size_t>(possible, shared_.others() >= 2 ? 2 : 1, witnesses_max);
}

void failure_detector::set_deadline(suspicion& running) {
  const base::duration interval = shared_.probe_interval();
  const base::duration shortest = shortest_suspicion();
  const std::size_t needed = witnesses_needed(running.subject);
  // The outage began at least one failed probe before the suspicion. The margin lets a returning
  // host receive a ping and refute.
  const base::duration margin = interval / 8;
  const base::duration tolerated = shared_.settings.timing.tolerated_outage - interval + margin;
  if (running.reported_witnesses >= needed || running.refusals() >= needed) {
    running.deadline = running.started + shortest / 4;
  } else if (running.host_vanished()) {
    // An accuser that did reach the host gets a moment to say so.
    const base::time_point earliest = std::min(running.deadline, shared_.now + margin / 2);
    running.deadline = std::max(running.started + tolerated, earliest);
  } else {
    // Lifeguard's K confirmations, or as many as the cluster can give.
    const auto expected = std::min(shared_.settings.suspicion_confirmations,
                                   static_cast<unsigned>(shared_.others() - 1));
    const auto confirmations = static_cast<unsigned>(running.accusers.size() - 1);
    running.deadline =
        running.started + std::max(tolerated, suspicion_timeout(shortest, longest_suspicion(),
                                                                confirmations, expected));
  }
  // The outage may be over before the deadline, and the suspect may not have heard the suspicion.
  // So each member pings it once more; a member that lacks confirmations makes a full probe.
  if (running.witnesses() < needed) {
    running.final_probe = running.started + std::max(tolerated, longest_suspicion()) - 2 * interval;
  } else {
    running.final_probe =
        running.refusals() < needed ? running.deadline - margin * 3 / 4 : base::never;
  }
  running.deadline = std::max(running.deadline, grace_until_);
}

void failure_detector::postpone(base::duration by, base::duration grace) noexcept {
  grace_until_ = std::max(grace_until_, shared_.now + grace);
  for (suspicion& running : suspicions_) {
    // Never in the future, since packets of the suspect count only after this time.
    running.started = std::min(running.started + by, shared_.now);
    running.deadline = std::max(running.deadline + by, grace_until_);
    if (running.final_probe != base::never) running.final_probe += by;
  }
}

void failure_detector::advance() {
  if (!shared_.running()) return;
  for (std::size_t i = suspicions_.size(); i-- > 0;) {  // Backwards, since expire() erases.
    suspicion& running = suspicions_[i];
    if (running.final_probe <= shared_.now) {
      running.final_probe = base::never;
      const row& known = shared_.table.at(running.subject);
      if (running.witnesses() < witnesses_needed(running.subject)) {
        shared_.urgent_probes.push_back(running.subject);
      } else {
        request_refutation(running.subject, known.subject, known.incarnation);
      }
    }
    if (running.deadline <= shared_.now) expire(running);
  }
}

base::time_point failure_detector::next_deadline() const noexcept {
  base::time_point next = base::never;
  if (!shared_.running()) return next;
  for (const suspicion& running : suspicions_)
    next = std::min({next, running.deadline, running.final_probe});
  return next;
}

void failure_detector::expire(suspicion& running) {
  const row_id id = running.subject;
  const row& known = shared_.table.at(id);
  LIFERING_CHECK(known.state == member_state::suspect);
  const base::time_point latest = running.started + longest_suspicion();
  if (known.ever_heard && known.heard > running.started &&
      running.extensions++ < suspicion::extensions_max) {
    // The suspect has sent us packets since, so it is alive and only its refutation is missing.
    // If that never comes, the suspect cannot be reached at its address.
    request_refutation(id, known.subject, known.incarnation);
    running.started = known.heard;
    running.deadline = shared_.now + shortest_suspicion();
  } else if (isolated() && !shared_.settings.take_all_when_isolated) {
    if (!std::exchange(isolation_reported_, true)) {
      ++shared_.counters.isolations;
      shared_.notify(event_kind::isolated, shared_.self_row);
    }
    running.deadline = shared_.now + longest_suspicion();
  } else if (running.witnesses() < witnesses_needed(id) && shared_.now < latest) {
    running.deadline = latest;
    running.final_probe = latest - 2 * shared_.probe_interval();
  } else {
    ++shared_.counters.failures_declared;
    declare_failed(id, known.incarnation, static_cast<std::uint32_t>(running.witnesses()),
                   running.reported_witnesses > 0 ? running.reported_failures : count_failure(id));
  }
}

// Failures.

void failure_detector::declare_failed(row_id id, std::uint64_t incarnation, std::uint32_t witnesses,
                                      std::uint32_t failures) {
  LIFERING_CHECK(shared_.table.at(id).present());
  dismiss(id);
  shared_.set_row(id, nullptr, incarnation, member_state::failed);
  shared_.table.mark_failures(id, failures, shared_.now);
  shared_.notify(event_kind::failed, id);
  update item = shared_.update_of(id);
  item.witnesses = witnesses;
  shared_.gossip.put(id, gossip_class::failure, item);
}

/// The member's recent failures including this one, or 0 if this one is exempt from hold-down.
std::uint32_t failure_detector::count_failure(row_id id) const {
  const base::duration first = shared_.settings.timing.hold_down;
  if (first.count() == 0) return 0;
  std::size_t lately = 1;
  for (row_id other = 0; other < shared_.table.id_limit(); ++other) {
    const row& each = shared_.table.at(other);
    lately +=
        each.state == member_state::failed && shared_.now - each.since < failure_memory(1, first);
  }
  if (!is_single_failure(lately, shared_.table.present() - 1)) return 0;
  const row& known = shared_.table.at(id);
  const bool again = shared_.now - known.failed_at < failure_memory(known.failures, first);
  return (again ? known.failures : 0u) + 1;
}

// Isolation.

bool failure_detector::isolated() const noexcept {
  // With a single peer, its failure and our isolation cannot be told apart.
  return shared_.others() >= 2 && shared_.now - shared_.heard_any >= longest_suspicion();
}

void failure_detector::on_heard(row_id id) {
  // Silence during our isolation was no evidence, so the other suspicions start over.
  if (!suspicions_.empty() && isolated()) {
    for (suspicion& running : suspicions_) {
      if (running.subject == id) continue;
      running.started = shared_.now;
      set_deadline(running);
    }
  }
  shared_.heard_any = shared_.now;
  isolation_reported_ = false;
}

}  // namespace lifering::swim
