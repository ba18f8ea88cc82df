// A candidate's way from its first ping to the decision: rules 2 and 3 of admission.hpp.
#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "swim/membership/admission.hpp"

namespace lifering::swim {

std::string name_in_use_message(const record& holder) {
  // A refusal has room for name_max bytes.
  return "the name \"" + std::string(holder.name().substr(0, 64)) +
         "\" is in use by the member at " + holder.address.to_string() +
         "; stop that process first, or give this one another name";
}

/// Makes a candidate of an instance that no stream waits for.
void admission::nominate(const record_ptr& instance, const judged_sender& by, bool has_answered) {
  const bool is_hearsay = !by.is(*instance);
  // Instances of one name are separate candidates: a dead one must not delay a running one.
  auto known = std::find_if(candidates_.begin(), candidates_.end(), [&](const candidate& each) {
    return each.instance->epoch == instance->epoch && each.instance->name() == instance->name() &&
           each.pending() && !each.is_provisional;
  });
  bool needs_ping = known == candidates_.end();
  if (needs_ping) {
    if (candidates_.size() >= candidates_max) {
      ++shared_.counters.dropped_unanswered;
      return;
    }
    known = candidates_.insert(known, {.instance = instance, .is_hearsay = is_hearsay});
  } else if (instance->incarnation > known->instance->incarnation &&
             !(is_hearsay && known->stream)) {
    needs_ping = instance->address != known->instance->address;
    known->instance = instance;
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
  // The gaps grow linearly: a single loss costs little, and a burst of loss does not cover all
  // pings. All of them take half a stream's time, so that a refusal still finds the stream open.
  constexpr std::int64_t gap_units = tries_max * (tries_max + 1) / 2;
  const auto total = std::min<base::duration>(
      base::duration(shared_.settings.timing.stream_timeout) / 2, std::chrono::seconds(5));
  ++waiting.tries;
  waiting.next_try = shared_.now + (waiting.is_hearsay ? shared_.ping_timeout() * waiting.tries
                                                       : total * waiting.tries / gap_units);
  const record& target = *waiting.instance;
  packet& sent = shared_.send_ping(target, waiting.sequence);
  // A returning member learns that it was declared failed before it gets its keys back.
  const row_id id = shared_.find_instance(target.name(), target.epoch);
  if (id != no_row && !shared_.table.at(id).present()) shared_.attach(sent, shared_.update_of(id));
  const bool asks_voucher = waiting.voucher && waiting.tries > 1;
  if (asks_voucher) {
    const auto timeout = static_cast<std::uint32_t>(shared_.settings.timing.probe_timeout.count());
    shared_.datagram(waiting.voucher->address).set_ping_request(waiting.sequence, target, timeout);
  }
  // An unknown sender's datagram causes no connection, since it can be forged.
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
  return std::any_of(candidates_.begin(), candidates_.end(), [&address](const candidate& each) {
    return each.at == candidate::step::pinging && each.instance->address == address;
  });
}

// Rule 3: the name.

/// The alive member that has this instance's name and is another process, or no_row. Two processes
/// cannot share an address, and a process keeps its salt when it raises its epoch.
row_id admission::holder_of_name(const record& instance) const noexcept {
  const row_id id = shared_.table.find(instance.name());
  if (id == no_row || !shared_.table.at(id).alive()) return no_row;
  const record& holder = *shared_.table.at(id).subject;
  return holder.address != instance.address && salt_of(holder.epoch) != salt_of(instance.epoch)
             ? id
             : no_row;
}

void admission::on_verified(candidate& waiting) {
  // Rule 5 ends here: our reply may hold the view, which is larger than the candidate's answer.
  if (unverified_source_ == waiting.instance->address) unverified_source_.reset();
  const row_id holder = holder_of_name(*waiting.instance);
  if (holder == no_row) return admit(waiting);
  waiting.at = candidate::step::probing_holder;
  waiting.next_try = shared_.now + shared_.probe_timeout();  // The holder may be gone by then.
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
      // If an earlier candidate has taken the name, this one competes with that.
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
  const auto found =
      std::find_if(candidates_.begin(), candidates_.end(),
                   [stream](const candidate& each) { return each.stream == stream; });
  return found == candidates_.end() ? nullptr : &*found;
}

void admission::on_stream_closed(stream_id stream) {
  std::erase_if(candidates_, [stream](const candidate& each) { return each.stream == stream; });
}

bool admission::take_decisions() {
  if (!std::exchange(has_decided_, false)) return false;
  std::erase_if(candidates_, [](const candidate& each) { return !each.pending() && !each.stream; });
  if (candidates_.empty()) candidates_.shrink_to_fit();  // A mass join has needed many.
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
