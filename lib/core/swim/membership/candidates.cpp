#include "swim/membership/candidates.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::swim {

std::string name_in_use_message(const record& incumbent) {
  // The member's name is cut short, because a rejection's text is limited to max_name bytes.
  return "the name \"" + std::string(incumbent.name().substr(0, 64)) +
         "\" is in use by the member at " + incumbent.address.to_string();
}

rejection cluster_full_rejection(const config& settings) {
  return {rejection_reason::too_many_members, "the cluster has reached its limit of " +
                                                  std::to_string(settings.limits.members) +
                                                  " members (limits.members)"};
}

// Adding candidates.

bool candidate_list::add(const record_ptr& incoming, const report& heard) {
  const bool is_third_party = heard.is_third_party;
  // Processes with the same name are separate candidates, so that a dead one cannot delay a running
  // one.
  auto known = std::ranges::find_if(candidates_, [&](const candidate& waiting) {
    return waiting.record->epoch == incoming->epoch && waiting.record->name() == incoming->name() &&
           waiting.pending() && !waiting.is_provisional;
  });
  bool needs_ping = known == candidates_.end();
  if (needs_ping) {
    if (candidates_.size() >= max_candidates) return reject(shared_.counters.dropped_unresponsive);
    known = candidates_.insert(
        known, {.record = incoming, .is_third_party = is_third_party, .pings_allowed = 0});
  } else if (incoming->incarnation > known->record->incarnation &&
             !(is_third_party && known->stream)) {
    needs_ping = incoming->address != known->record->address;
    known->record = incoming;
  }
  if (!heard.is_forgeable_while_quiet) {
    known->pings_allowed = std::max(known->pings_allowed, max_tries);
  } else if (std::exchange(known->last_reported, shared_.now()) != shared_.now() &&
             !known->stream) {
    // The datagram may be forged, so it earns the candidate only a few more pings. A datagram from
    // a third party earns one ping. A datagram from the candidate itself earns four, so that its
    // join survives packet loss.
    // Evidence: the test "a forged datagram makes the cluster send a third party at most five times
    // its size".
    known->pings_allowed += is_third_party ? 1 : 4;
  }
  if (!is_third_party) known->is_third_party = false;
  if (heard.reported_by) known->reported_by = heard.reported_by;
  if (heard.has_responded && known->record->address == incoming->address) {
    on_verified(*known);
    return true;
  }
  if (needs_ping) start_pinging(*known);
  return false;
}

void candidate_list::add_on_stream(candidate joining, std::string_view problem,
                                   bool has_responded) {
  candidate& added = candidates_.emplace_back(std::move(joining));
  if (!problem.empty()) return reject_address(added, problem);
  has_responded ? on_verified(added) : start_pinging(added);
}

// Verifying that a candidate responds at its address.

void candidate_list::start_pinging(candidate& waiting) {
  waiting.stage = candidate::step::pinging;
  waiting.sequence = shared_.next_sequence();
  waiting.tries = waiting.closed_ports = 0;
  send_ping(waiting);
}

void candidate_list::send_ping(candidate& waiting) {
  // The pause after the n-th ping is n units long, so that one lost ping costs little time and a
  // burst of loss does not hit all pings. All pauses together take at most half of
  // `stream_timeout`, so that we can respond to a join over TCP before its connection times out.
  constexpr std::int64_t gap_units = max_tries * (max_tries + 1) / 2;
  const auto total = std::min<base::duration>(base::duration(shared_.timing.stream_timeout) / 2,
                                              std::chrono::seconds(5));
  ++waiting.tries;
  waiting.next_try =
      shared_.now() + (waiting.is_third_party ? shared_.ping_timeout() * waiting.tries
                                              : total * waiting.tries / gap_units);
  if (waiting.pings_allowed == 0) return;
  --waiting.pings_allowed;
  const record& target = *waiting.record;
  packet& sent = shared_.send_ping(target, waiting.sequence);
  // If our table lists the candidate as failed, we attach that update to the ping. The candidate
  // can then tell its application that other members have owned its keys meanwhile.
  // Evidence: the test "a returning member learns that it was declared failed, even if gossip to it
  // is lost".
  const member_index id = shared_.find_epoch(target);
  if (id != no_member && !shared_.is_present(id)) shared_.attach(sent, shared_.update_of(id));
  // We may have no direct path to the candidate, so each retry also goes through the member that
  // reported it.
  // Evidence: the test "a cluster that is older than tombstone_time admits a partially reachable
  // newcomer".
  const bool probes_via_reporter = waiting.reported_by && waiting.tries > 1;
  if (probes_via_reporter) {
    const auto timeout = static_cast<std::uint32_t>(shared_.timing.probe_timeout.count());
    shared_.datagram(*waiting.reported_by).set_ping_request(waiting.sequence, target, timeout);
  }
  // UDP may be blocked, so we also ping over TCP. Evidence: the scenario no-datagrams-restart.
  // A member must have named the candidate, or the candidate must have connected to us, because the
  // datagram of an unknown sender can be forged.
  if (!waiting.tried_stream &&
      (probes_via_reporter || (waiting.stream && waiting.tries > tries_before_stream))) {
    waiting.tried_stream = ping_by_stream_(target, waiting.sequence);
  }
}

const candidate* candidate_list::on_ack(std::uint64_t sequence, const sender& from) {
  for (candidate& waiting : candidates_) {
    if (waiting.stage != candidate::step::pinging || waiting.sequence != sequence) continue;
    const bool is_direct =
        waiting.record->name() == from.name && waiting.record->epoch == from.epoch;
    if (!is_direct && !(waiting.reported_by && waiting.reported_by->name() == from.name)) break;
    on_verified(waiting);
    return &waiting;
  }
  return nullptr;
}

void candidate_list::on_port_closed(const endpoint& address) noexcept {
  for (candidate& waiting : candidates_)
    if (waiting.record->address == address) ++waiting.closed_ports;
}

// Checking whether a running member has the candidate's name already.

member_index candidate_list::incumbent_of(const record& incoming) const noexcept {
  const member_index id = shared_.table.find(incoming.name());
  if (!members_.is_excluded(incoming) || !members_.keeps_name(id)) return no_member;
  const record& incumbent = shared_.record_of(id);
  if (incumbent.address == incoming.address) return no_member;
  return is_same_process(incumbent.epoch, incoming.epoch) ? no_member : id;
}

void candidate_list::on_verified(candidate& waiting) {
  const member_index incumbent = incumbent_of(*waiting.record);
  if (incumbent == no_member) return admit(waiting);
  waiting.stage = candidate::step::probing_incumbent;
  // We probe the member that has the name now. We also set a timer, because that probe ends without
  // a result if the member leaves or fails meanwhile.
  waiting.next_try = shared_.now() + shared_.probe_timeout();
  shared_.request_probe(incumbent);
}

bool candidate_list::on_probe_ended(member_index id, bool was_acked) {
  const std::uint64_t probed = shared_.record_of(id).epoch;
  bool was_awaited = false;
  for (candidate& waiting : candidates_) {
    if (waiting.stage != candidate::step::probing_incumbent || incumbent_of(*waiting.record) != id)
      continue;
    was_awaited = true;
    if (!was_acked) {
      // The member that had the name is dead, so we admit the candidate. But if this loop has just
      // given the name to another candidate, that one has to be probed first.
      if (shared_.record_of(id).epoch == probed) admit(waiting);
      continue;
    }
    reject_candidate(waiting,
                     {rejection_reason::name_in_use, name_in_use_message(shared_.record_of(id))});
  }
  return was_awaited;
}

// Decisions.

void candidate_list::admit(candidate& waiting) {
  LIFERING_CHECK(waiting.pending());
  // We check the address again: a loopback address becomes invalid if a member on another host has
  // joined since the first check.
  const std::string_view problem = addresses_.problem_of(waiting.record->address);
  if (!problem.empty()) return reject_address(waiting, problem);
  waiting.stage = candidate::step::admitted;
  has_decided_ = true;
  if (waiting.is_provisional || members_.is_excluded(*waiting.record)) return;
  members_.apply_alive(waiting.record);
  // If the record still isn't in the table, the table was full.
  if (members_.adds_member(*waiting.record))
    reject_candidate(waiting, cluster_full_rejection(shared_.settings));
}

void candidate_list::on_record(member_index id) {
  // Evidence: the scenario restart-through-several-seeds.
  for (candidate& waiting : candidates_)
    if (waiting.stream && waiting.pending()) admit_if_listed(waiting, id);
}

bool candidate_list::admit_if_listed(candidate& waiting, member_index id) noexcept {
  if (!shared_.is_present(id)) return false;
  const record& claimed = *waiting.record;
  const record& listed = shared_.record_of(id);
  if (claimed.epoch > listed.epoch || !is_same_process(claimed.epoch, listed.epoch) ||
      claimed.address != listed.address || claimed.name() != listed.name())
    return false;
  waiting.stage = candidate::step::admitted;
  has_decided_ = true;
  return true;
}

void candidate_list::reject_candidate(candidate& waiting, rejection reason) {
  waiting.stage = candidate::step::rejected;
  waiting.rejection = std::move(reason);
  has_decided_ = true;
  if (waiting.is_third_party) return;
  const record& rejected = *waiting.record;
  shared_.emit(join_rejected{std::string(rejected.name()), rejected.address,
                             waiting.rejection.detail, to_error(waiting.rejection.reason), true});
}

void candidate_list::reject_address(candidate& waiting, std::string_view problem) {
  reject_candidate(
      waiting, {rejection_reason::invalid_member,
                "the advertised address " + waiting.record->address.to_string() + ' ' +
                    std::string(problem) + ". Advertise an address that other members can reach"});
}

const candidate* candidate_list::on_stream(stream_id stream) const noexcept {
  const auto found = std::ranges::find(candidates_, std::optional(stream), &candidate::stream);
  return found == candidates_.end() ? nullptr : &*found;
}

void candidate_list::on_stream_closed(stream_id stream) {
  std::erase_if(candidates_,
                [stream](const candidate& waiting) { return waiting.stream == stream; });
}

bool candidate_list::collect_decisions() {
  if (!std::exchange(has_decided_, false)) return false;
  std::erase_if(candidates_,
                [](const candidate& waiting) { return !waiting.pending() && !waiting.stream; });
  // Frees the memory that a mass join needed.
  if (candidates_.empty()) candidates_.shrink_to_fit();
  return true;
}

void candidate_list::advance() {
  for (candidate& waiting : candidates_) {
    if (!waiting.pending() || waiting.next_try > shared_.now()) continue;
    if (admit_if_listed(waiting, shared_.table.find(waiting.record->name()))) continue;
    // Evidence: the test "a candidate whose port is closed is rejected after a quarter of the
    // timeout".
    const bool is_closed = waiting.closed_ports >= closed_ports_needed;
    const unsigned limit = waiting.is_third_party ? max_third_party_tries
                           : is_closed            ? max_closed_port_tries
                                                  : max_tries;
    if (waiting.stage == candidate::step::probing_incumbent) {
      on_verified(waiting);
    } else if (waiting.tries < limit) {
      send_ping(waiting);
    } else {
      ++shared_.counters.dropped_unresponsive;
      const std::string& transport = shared_.settings.transport_name;
      const std::string protocols = !transport.empty()     ? "over " + transport
                                    : waiting.tried_stream ? "over UDP or TCP"
                                                           : "over UDP";
      reject_address(waiting, is_closed ? "refused the connection " + protocols +
                                              " (port closed or rejected by a firewall)"
                                        : "did not respond " + protocols +
                                              " (host down or blocked by a firewall)");
    }
  }
}

base::time_point candidate_list::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const candidate& waiting : candidates_)
    if (waiting.pending()) next = std::min(next, waiting.next_try);
  return next;
}

}  // namespace lifering::swim
