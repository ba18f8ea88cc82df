#include "swim/membership/admission.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::swim {

// Senders.

judged_sender admission::judge(const sender& from, bool holds_key) const noexcept {
  const auto as = [&from](sender_state state, row_id id = no_row) {
    return judged_sender{from.name, from.epoch, state, rights_of(state), id};
  };
  if (from.placement != shared_.settings.placement || from.name.empty() || from.epoch == 0) {
    return as(sender_state::invalid);
  }
  if (from.addressee != 0 && from.addressee != salt_of(shared_.self->epoch))
    return as(sender_state::misdirected);
  const row_id id = shared_.table.find(from.name);
  const std::uint64_t known = id == no_row ? 0 : shared_.table.at(id).subject->epoch;
  if (id == shared_.self_row)
    return as(from.epoch == known ? sender_state::invalid : sender_state::namesake);
  if (from.epoch < known) return as(sender_state::replaced);
  if (from.epoch > known)
    return as(holds_key ? sender_state::key_holder : sender_state::unknown_sender);
  return as(shared_.table.at(id).present() ? sender_state::member : sender_state::tombstone, id);
}

judged_sender admission::receive(const packet_received& datagram, bool is_reply) {
  const auto& [source, content, holds_key] = datagram;
  if (!holds_key && !is_member_at(content.from.name, source)) unverified_source_ = source;
  is_forgeable_ = !holds_key;
  return receive(content, holds_key, is_reply, source);
}

judged_sender admission::receive(const stream_received& frame) {
  return receive(frame.content, false, !is_accepted(frame.stream), {});
}

judged_sender admission::receive(const packet& content, bool holds_key, bool is_reply,
                                 const endpoint& source) {
  const sender& from = content.from;
  const auto judge_with_source = [&] {
    judged_sender judged = judge(from, holds_key);
    judged.is_proven = holds_key || is_reply || is_member_at(from.name, source);
    judged.rights.vouches &= judged.is_proven;
    return judged;
  };
  judged_sender by = judge_with_source();
  if (by.state == sender_state::invalid) {
    ++(from.placement != shared_.settings.placement ? shared_.counters.dropped_wrong_placement
       : shared_.is_self(from.name)                 ? shared_.counters.dropped_from_self
                                                    : shared_.counters.dropped_bad_sender);
    return by;
  }
  if (by.row != no_row) {
    const std::uint64_t last = shared_.table.at(by.row).fingerprint;
    shared_.table.mark_heard(by.row, shared_.now, from.has_view() ? from.ring_fingerprint : last);
    if (const auto* answer = std::get_if<ack>(&content.body))
      shared_.table.mark_denial(by.row, answer->not_a_member);
    if (by.state == sender_state::member) detector_.on_heard(by.row);
  }
  const auto* refused = std::get_if<refusal>(&content.body);
  for (const update& item : content.updates) {
    ++shared_.counters.updates_received;
    const bool is_alive = item.kind == update_kind::alive;
    if (is_alive && !item.subject) continue;
    const bool is_about_us = shared_.is_self(item.subject_name());
    // In this refusal the update is no gossip: it carries the record of the name's holder.
    if (is_alive && refused && refused->reason == refusal_reason::name_in_use) {
      if (is_about_us && (is_reply || by.rights.vouches)) local_.on_name_in_use(item.subject);
    } else if (by.state == sender_state::replaced && is_about_us &&
               item.subject_epoch() > shared_.self->epoch) {
      // The sender and we each take the other for a replaced instance, and would ignore each other
      // for ever. Hearing of the higher epoch of our name lets us raise our own above it.
      local_.on_update(item, no_row);
    } else if (!by.rights.gossips || !shared_.active()) {
      break;
    } else if (is_alive && is_reply && by.is(*item.subject) && item.subject->address == source &&
               is_new(*item.subject)) {
      // The sender has answered us from the address in its record, which satisfies rule 2.
      if (is_valid(*item.subject)) nominate(item.subject, by, true);
      by = judge_with_source();
    } else if (!is_alive || passes(item.subject, by)) {
      members_.apply(item, by.row);
    }
  }
  return by;
}

void admission::mark_recipients(std::size_t first) {
  for (effect& each : shared_.out->list().subspan(first)) {
    auto* sent = std::get_if<send_datagram>(&each);
    if (sent == nullptr) continue;
    const auto* probe = std::get_if<ping>(&shared_.out->packet_at(sent->packet).body);
    if (sent->to == unverified_source_) {
      sent->recipient = recipient::unknown_sender_reply;
    } else if (probe != nullptr && !is_member_at(probe->target, sent->to)) {
      sent->recipient = recipient::unknown_sender;
    }
  }
  unverified_source_.reset();
  is_forgeable_ = false;
}

bool admission::is_member_at(std::string_view name, const endpoint& address) const noexcept {
  const row_id id = shared_.table.find(name);
  return id != no_row && shared_.address_of(id) == address;
}

void admission::on_unopened(const endpoint& from) {
  std::erase_if(unopened_, [&from](const auto& source) { return source.first == from; });
  if (unopened_.size() == unopened_max) unopened_.erase(unopened_.begin());
  unopened_.push_back({from, shared_.now});
}

bool admission::presumes_alive(row_id id) noexcept {
  const row& known = shared_.table.at(id);
  if (!known.ever_heard || shared_.now - known.heard >= std::chrono::minutes(1)) return false;
  const bool is_unreadable = std::ranges::any_of(unopened_, [&](const auto& source) {
    return source.first == known.subject->address && source.second > known.heard;
  });
  if (is_unreadable) ++shared_.counters.presumed_acks;
  return is_unreadable;
}

// Records.

/// Whether the record of a present member may go into the table now. If it must be verified first,
/// it becomes a candidate.
bool admission::passes(const record_ptr& instance, const judged_sender& by) {
  if (!is_valid(*instance, by.is_fetched)) return false;
  // News of another process with our name can make us stop, so it must come from a member.
  if (shared_.is_self(instance->name()) && is_forgeable_)
    return by.rights.vouches || !shared_.epoch_confirmed;
  if (!is_new(*instance) && !(is_forgeable_ && has_moved(*instance))) return true;
  // A sender cannot vouch for itself: many processes advertise an address that nobody can reach.
  if (by.is(*instance)) {
    nominate(instance, by);
    return false;
  }
  // Once we may have dropped tombstones, an unknown name could be that of a member that died long
  // ago, gossiped by a peer with an old view. From then on we ping such a name even if it is
  // vouched for.
  const bool may_be_forgotten =
      shared_.counters.tombstones_evicted > 0 ||
      shared_.now - shared_.started >= shared_.settings.timing.tombstone_time;
  const bool is_unknown = shared_.table.find(instance->name()) == no_row;
  if (by.rights.vouches && !is_doubtful() && !(may_be_forgotten && is_unknown)) return true;
  // We follow up on what unknown senders tell us, too. While a cluster forms, most of them are
  // about to become members, and their gossip speeds that up.
  if (by.rights.vouches || candidates_.size() < hearsay_max) {
    nominate(instance, by);
  } else {
    ++shared_.counters.dropped_bad_sender;
  }
  return false;
}

/// Whether the record would add a member: an unknown name, a newer instance, or a failed member's
/// refutation.
bool admission::is_new(const record& instance) const noexcept {
  const row_id id = shared_.table.find(instance.name());
  if (id == no_row || id == shared_.self_row) return id == no_row;
  const row& known = shared_.table.at(id);
  if (instance.epoch != known.subject->epoch) return instance.epoch > known.subject->epoch;
  return known.state == member_state::failed && instance.incarnation > known.incarnation;
}

/// Whether to treat the packet at hand as possibly forged, even if it comes from a member's
/// address. In a quiet cluster that costs next to nothing. While many members join it would be too
/// slow: every member would have to ping every other, and under packet loss a few pings are not
/// enough.
bool admission::is_doubtful() const noexcept {
  const base::time_point last_change = std::max(shared_.view_changed, shared_.view_differed);
  return is_forgeable_ && shared_.now - last_change >= 2 * shared_.probe_interval();
}

/// Whether the record gives a present member another address.
bool admission::has_moved(const record& instance) const noexcept {
  const row_id id = shared_.find_instance(instance.name(), instance.epoch);
  if (id == no_row || !shared_.table.at(id).present()) return false;
  const record& known = *shared_.table.at(id).subject;
  return instance.incarnation > known.incarnation && instance.address != known.address;
}

/// Whether the record could be that of a real member. If not, a counter records the reason.
bool admission::is_valid(const record& instance, bool is_fetched) {
  const row_id id = shared_.table.find(instance.name());
  if (id == shared_.self_row) return true;  // local_member refutes false records about us.
  const std::uint64_t known_epoch = id == no_row ? 0 : shared_.table.at(id).subject->epoch;
  if (shared_.settings.allows && !shared_.settings.allows(instance.address)) {
    ++shared_.counters.dropped_not_allowed;
  } else if (instance.name().empty() || instance.epoch == 0 || instance.incarnation == 0 ||
             !address_problem(instance.address).empty()) {
    ++shared_.counters.dropped_bad_record;
  } else if (generation_of(instance.epoch) > highest_generation(known_epoch, is_fetched) ||
             instance.incarnation > incarnation_max) {
    ++shared_.counters.dropped_beyond_window;
  } else {
    return true;
  }
  return false;
}

/// The reason why no member of this cluster can have that address, or an empty text if one can.
std::string_view admission::address_problem(const endpoint& address) const {
  if (address.port == 0) return "it has no port";
  if (address.is_unspecified()) return "the unspecified address leads nowhere";
  if (address.is_multicast()) return "a multicast address is no single host's";
  if (address.is_loopback() && spans_hosts_)
    return "it is a loopback address, and the cluster has members on other hosts";
  if (shared_.settings.allows && !shared_.settings.allows(address))
    return "it lies outside of the allowed networks";
  return {};
}

void admission::on_record(row_id id) {
  const record& stored = *shared_.table.at(id).subject;
  // The record may have come by gossip while the same instance, or an earlier epoch at the same
  // address, still waits on a stream for our decision. Another member has then verified the
  // address, so the candidate need not wait any longer.
  for (candidate& each : candidates_) {
    if (!each.stream || !each.pending()) continue;
    const record& waiting = *each.instance;
    const bool is_successor = waiting.epoch < stored.epoch && waiting.address == stored.address;
    if ((waiting.epoch == stored.epoch || is_successor) && waiting.name() == stored.name()) {
      each.at = candidate::step::admitted;
      has_decided_ = true;
    }
  }
  // Rule 4: when the first member on another host appears, the members with loopback addresses are
  // declared failed, because that host cannot reach them.
  const endpoint& ours = shared_.self->address;
  if (spans_hosts_ || ours.is_loopback() || stored.address.is_loopback() ||
      stored.address.bytes == ours.bytes)
    return;
  spans_hosts_ = true;
  for (row_id other = 0; other < shared_.table.id_limit(); ++other) {
    const row& known = shared_.table.at(other);
    if (other != shared_.self_row && known.present() && known.subject->address.is_loopback()) {
      detector_.declare_failed(other, known.incarnation, witnesses_max, 0);
    }
  }
}

// Views.

bool admission::take(const view_row& theirs, const judged_sender& by) {
  if (!theirs.subject || theirs.incarnation < theirs.subject->incarnation ||
      theirs.incarnation > incarnation_max) {
    ++shared_.counters.dropped_bad_record;
    return false;
  }
  const row_id id = shared_.table.find(theirs.subject->name());
  // We take the tombstone of an unknown instance only from a sender that may vouch, and not from an
  // unencrypted datagram. No ping can show
  // whether it ever existed, and we would try to reconnect to its address for hours.
  const bool is_known =
      shared_.find_instance(theirs.subject->name(), theirs.subject->epoch) != no_row;
  const bool has_right = (by.rights.vouches && !is_forgeable_) ||
                         (by.rights.gossips && (theirs.present() || is_known));
  if (!has_right && id != shared_.self_row) return false;
  const bool is_accepted =
      theirs.present() ? passes(theirs.subject, by) : is_valid(*theirs.subject, by.is_fetched);
  return is_accepted && members_.merge(theirs, by.row);
}

std::optional<refusal> admission::check_request(const sender& from,
                                                const sync_request& request) const {
  if (!shared_.running()) return refusal{refusal_reason::busy, "this member is leaving"};
  const row_id id = shared_.table.find(from.name);
  if (id == no_row) {
    const bool is_full = shared_.table.present() >= shared_.settings.limits.members;
    return request.join && is_full ? std::optional(cluster_is_full()) : std::nullopt;
  }
  const row& known = shared_.table.at(id);
  const bool wants_our_name = request.fresh && id == shared_.self_row;
  // Two processes that start together under one name must not both refuse the other for good. While
  // we are new ourselves we answer `busy`, which makes the other try again later.
  if (wants_our_name && !shared_.epoch_confirmed &&
      shared_.now - shared_.started < shared_.probe_interval()) {
    return refusal{refusal_reason::busy, "a process of the same name has just started there"};
  }
  if (wants_our_name || (!request.fresh && known.present() && known.subject->epoch > from.epoch)) {
    return refusal{refusal_reason::name_in_use, name_in_use_message(*known.subject)};
  }
  return std::nullopt;
}

void admission::take(stream_id stream, const endpoint& peer, const sender& from, bool fresh,
                     const view_rows& view) {
  judged_sender by = judge(from, false);
  by.is_fetched = !is_accepted(stream);
  const auto is_own = [&by](const view_row& theirs) {
    return theirs.subject && by.is(*theirs.subject);
  };
  if (const auto own = std::ranges::find_if(view.rows, is_own); own != view.rows.end()) {
    const bool is_provisional = fresh && by.state == sender_state::replaced;
    if (own->state == member_state::alive && (is_provisional || is_new(*own->subject))) {
      take_own_row(stream, peer, own->subject, is_provisional);
    } else {
      take(*own, by);
    }
    by = judge(from, false);
  }
  // A peer to which we connected may vouch for the members in its view, since we chose its address.
  // A candidate that connected to us may vouch only once it has been admitted.
  const candidate* waiting = candidate_on(stream);
  if (!is_accepted(stream)) {
    by.rights.vouches = by.is_fetched = true;
  } else if (waiting != nullptr) {
    if (waiting->at == candidate::step::refused) return;
    by.rights.vouches = !waiting->pending();
  } else if (by.row != no_row && shared_.address_of(by.row).bytes != peer.bytes) {
    by.rights.vouches = false;  // It claims a member's name, but connects from another host.
  }
  // We don't gossip the members that we learn of from a large view. Most of the cluster knows them
  // already, and if each of n newcomers repeated all n members, the traffic would grow with n^2.
  const bool is_large = from.known_members > mass_join_size;
  for (const view_row& theirs : view.rows) {
    if (is_own(theirs)) continue;
    const bool is_old_news =
        is_large && theirs.subject && shared_.table.find(theirs.subject->name()) == no_row;
    take(theirs, by);
    if (is_old_news) shared_.gossip.remove(shared_.table.find(theirs.subject->name()));
  }
}

/// Handles the row in which the peer on a stream describes itself as a new member.
void admission::take_own_row(stream_id stream, const endpoint& peer, const record_ptr& instance,
                             bool is_provisional) {
  if (const candidate* first = candidate_on(stream)) {
    // The peer has raised its epoch and sends its row again. We accept it only for the name and
    // address that we have verified, so that one stream cannot make us ping several addresses.
    const bool is_verified = first->at == candidate::step::admitted &&
                             first->instance->name() == instance->name() &&
                             first->instance->address == instance->address;
    if (is_verified && is_valid(*instance)) members_.apply_alive(instance);
    return;
  }
  const endpoint& address = instance->address;
  std::string problem(address_problem(address));
  if (address.is_loopback() && !peer.is_loopback()) {
    problem = "it is a loopback address, and the connection is with " + peer.to_string();
  }
  if (!is_valid(*instance, !is_accepted(stream)) && problem.empty()) return;
  candidates_.push_back({.instance = instance, .stream = stream, .is_provisional = is_provisional});
  if (!problem.empty()) return refuse_address(candidates_.back(), problem);
  // If we connected to its advertised address, it has answered there.
  if (!is_accepted(stream) && peer == address) return on_verified(candidates_.back());
  start_pinging(candidates_.back());
}

// Candidates, from their first ping to the decision.

std::string name_in_use_message(const record& holder) {
  // A refusal has room for name_max bytes.
  return "the name \"" + std::string(holder.name().substr(0, 64)) +
         "\" is in use by the member at " + holder.address.to_string() +
         "; stop that process first, or give this one another name";
}

/// Makes an instance a candidate, or updates the existing candidate. This is for instances that we
/// learn of by gossip; take_own_row() handles those that join over a stream. `has_answered` says
/// that the address is verified already.
void admission::nominate(const record_ptr& instance, const judged_sender& by, bool has_answered) {
  const bool is_hearsay = !by.is(*instance);
  // Instances of one name are separate candidates, so that a dead one cannot delay a running one.
  auto known = std::ranges::find_if(candidates_, [&](const candidate& each) {
    return each.instance->epoch == instance->epoch && each.instance->name() == instance->name() &&
           each.pending() && !each.is_provisional;
  });
  bool needs_ping = known == candidates_.end();
  if (needs_ping) {
    if (candidates_.size() >= candidates_max) {
      ++shared_.counters.dropped_unanswered;
      return;
    }
    known = candidates_.insert(
        known, {.instance = instance, .is_hearsay = is_hearsay, .pings_allowed = 0});
  } else if (instance->incarnation > known->instance->incarnation &&
             !(is_hearsay && known->stream)) {
    needs_ping = instance->address != known->instance->address;
    known->instance = instance;
  }
  if (!is_doubtful()) {
    known->pings_allowed = std::max(known->pings_allowed, tries_max);
  } else if (std::exchange(known->last_named, shared_.now) != shared_.now && !known->stream) {
    // Once, however often this datagram names the candidate. A datagram has only one sender, so
    // that one can have more pings, which a join under packet loss needs.
    known->pings_allowed += is_hearsay ? 1 : 4;
  }
  if (!is_hearsay) known->is_hearsay = false;
  if (is_hearsay && by.state == sender_state::member)
    known->voucher = shared_.table.at(by.row).subject;
  if (has_answered && known->instance->address == instance->address) return on_verified(*known);
  if (needs_ping) start_pinging(*known);
}

// Rule 2: the address.

/// Takes a new sequence number, so that an ack from an earlier address does not count.
void admission::start_pinging(candidate& waiting) {
  waiting.at = candidate::step::pinging;
  waiting.sequence = shared_.next_sequence();
  waiting.tries = waiting.closed_ports = 0;
  send_ping(waiting);
}

void admission::send_ping(candidate& waiting) {
  // The pauses between pings grow linearly, so that a single lost ping costs little time and a
  // burst of loss does not hit all of them. Together they take half the timeout of a stream, so
  // that a refusal can still be sent on the stream on which the candidate waits.
  constexpr std::int64_t gap_units = tries_max * (tries_max + 1) / 2;
  const auto total = std::min<base::duration>(
      base::duration(shared_.settings.timing.stream_timeout) / 2, std::chrono::seconds(5));
  ++waiting.tries;
  waiting.next_try = shared_.now + (waiting.is_hearsay ? shared_.ping_timeout() * waiting.tries
                                                       : total * waiting.tries / gap_units);
  if (waiting.pings_allowed == 0) return;
  --waiting.pings_allowed;
  const record& target = *waiting.instance;
  packet& sent = shared_.send_ping(target, waiting.sequence);
  // If we hold the candidate as failed, the ping says so. Its application thus learns that it had
  // lost its keys before it gets them back.
  const row_id id = shared_.find_instance(target.name(), target.epoch);
  if (id != no_row && !shared_.table.at(id).present()) shared_.attach(sent, shared_.update_of(id));
  const bool asks_voucher = waiting.voucher && waiting.tries > 1;
  if (asks_voucher) {
    const auto timeout = static_cast<std::uint32_t>(shared_.settings.timing.probe_timeout.count());
    shared_.datagram(*waiting.voucher).set_ping_request(waiting.sequence, target, timeout);
  }
  // We try TCP only if a member named the candidate or the candidate connected to us. The datagram
  // of an unknown sender can be forged, and must not make us open connections.
  if (!waiting.tried_stream &&
      (asks_voucher || (waiting.stream && waiting.tries > tries_before_stream))) {
    waiting.tried_stream = ping_by_stream_(target, waiting.sequence);
  }
}

const candidate* admission::on_ack(std::uint64_t sequence, const sender& from) {
  for (candidate& each : candidates_) {
    if (each.at != candidate::step::pinging || each.sequence != sequence) continue;
    const bool is_direct = each.instance->name() == from.name && each.instance->epoch == from.epoch;
    if (!is_direct && !(each.voucher && each.voucher->name() == from.name)) break;
    on_verified(each);
    return &each;
  }
  return nullptr;
}

void admission::on_port_closed(const endpoint& address) noexcept {
  for (candidate& each : candidates_)
    if (each.instance->address == address) ++each.closed_ports;
}

bool admission::is_pinging(const endpoint& address) const noexcept {
  return std::ranges::any_of(candidates_, [&address](const candidate& each) {
    return each.at == candidate::step::pinging && each.instance->address == address;
  });
}

// Rule 3: the name.

/// The row of the alive member that holds this instance's name and is a different process, or
/// no_row. If the address is the same, the old process must be gone. If the epoch's salt is the
/// same (see record.hpp), it is the same process with a raised epoch.
row_id admission::holder_of_name(const record& instance) const noexcept {
  const row_id id = shared_.table.find(instance.name());
  if (id == no_row || !shared_.table.at(id).alive()) return no_row;
  const record& holder = *shared_.table.at(id).subject;
  return holder.address != instance.address && salt_of(holder.epoch) != salt_of(instance.epoch)
             ? id
             : no_row;
}

void admission::on_verified(candidate& waiting) {
  // The address is verified now, so the limit of rule 5 no longer applies. Our reply may contain
  // our view, which is larger than the candidate's ack.
  if (unverified_source_ == waiting.instance->address) unverified_source_.reset();
  const row_id holder = holder_of_name(*waiting.instance);
  if (holder == no_row) return admit(waiting);
  waiting.at = candidate::step::probing_holder;
  // Check again later, in case the holder leaves or fails and our probe of it is dropped.
  waiting.next_try = shared_.now + shared_.probe_timeout();
  shared_.urgent_probes.push_back(holder);
}

bool admission::on_probe_ended(row_id id, bool answered) {
  const std::uint64_t probed = shared_.table.at(id).subject->epoch;
  bool was_awaited = false;
  for (candidate& each : candidates_) {
    if (each.at != candidate::step::probing_holder || holder_of_name(*each.instance) != id)
      continue;
    was_awaited = true;
    if (!answered) {
      // An earlier candidate in this loop may just have taken the name. This one then has to wait
      // for a probe of the new holder.
      if (shared_.table.at(id).subject->epoch == probed) admit(each);
      continue;
    }
    refuse(each, {refusal_reason::name_in_use, name_in_use_message(*shared_.table.at(id).subject)});
    if (each.stream && is_accepted(*each.stream)) continue;  // The refusal goes on that stream.
    packet& sent = shared_.datagram(each.instance->address);
    sent.body = refusal{refusal_reason::name_in_use, ""};
    shared_.attach(sent, shared_.update_of(id));
  }
  return was_awaited;
}

// Decisions.

void admission::admit(candidate& waiting) {
  LIFERING_CHECK(waiting.pending());
  // The cluster may have spread to other hosts since the candidate's record was checked.
  const std::string_view problem = address_problem(waiting.instance->address);
  if (!problem.empty()) return refuse_address(waiting, problem);
  waiting.at = candidate::step::admitted;
  has_decided_ = true;
  if (waiting.is_provisional) return;
  members_.apply_alive(waiting.instance);
  // If the record still isn't in the table, the table was full.
  if (is_new(*waiting.instance)) refuse(waiting, cluster_is_full());
}

void admission::refuse(candidate& waiting, refusal why) {
  waiting.at = candidate::step::refused;
  waiting.refusal = std::move(why);
  has_decided_ = true;
  if (waiting.is_hearsay) return;
  const record& refused = *waiting.instance;
  shared_.out->push(join_refused{std::string(refused.name()), refused.address,
                                 waiting.refusal.detail, to_error(waiting.refusal.reason), true});
}

void admission::refuse_address(candidate& waiting, std::string_view problem) {
  refuse(waiting, {refusal_reason::invalid_member,
                   "we can't reach " + waiting.instance->address.to_string() + ": " +
                       std::string(problem) + "; advertise an address that members can reach"});
}

refusal admission::cluster_is_full() const {
  return {refusal_reason::too_many_members,
          "the limit is " + std::to_string(shared_.settings.limits.members) + " members"};
}

const candidate* admission::candidate_on(stream_id stream) const noexcept {
  const auto found = std::ranges::find(candidates_, std::optional(stream), &candidate::stream);
  return found == candidates_.end() ? nullptr : &*found;
}

void admission::on_stream_closed(stream_id stream) {
  std::erase_if(candidates_, [stream](const candidate& each) { return each.stream == stream; });
}

bool admission::take_decisions() {
  if (!std::exchange(has_decided_, false)) return false;
  std::erase_if(candidates_, [](const candidate& each) { return !each.pending() && !each.stream; });
  // Frees the memory that a mass join needed.
  if (candidates_.empty()) candidates_.shrink_to_fit();
  return true;
}

void admission::advance() {
  for (candidate& each : candidates_) {
    if (!each.pending() || each.next_try > shared_.now) continue;
    const bool is_closed = each.closed_ports >= closed_ports_needed;
    const unsigned limit = each.is_hearsay ? hearsay_tries_max
                           : is_closed     ? closed_port_tries_max
                                           : tries_max;
    if (each.at == candidate::step::probing_holder) {
      on_verified(each);
    } else if (each.tries < limit) {
      send_ping(each);
    } else {
      ++shared_.counters.dropped_unanswered;
      const std::string by = each.tried_stream ? "by UDP or TCP" : "by UDP";
      refuse_address(each, is_closed ? "nobody listens there " + by + ", or a firewall rejects it"
                                     : "nobody there answers " + by + ", or a firewall drops it");
    }
  }
}

base::time_point admission::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const candidate& each : candidates_)
    if (each.pending()) next = std::min(next, each.next_try);
  return next;
}

}  // namespace lifering::swim
