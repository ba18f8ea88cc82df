#include "swim/application/agreement_tracker.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>
#include <variant>

namespace lifering::swim {

void agreement_tracker::set_fingerprint(std::uint64_t fingerprint) noexcept {
  if (fingerprint == shared_.ring_fingerprint()) return;
  shared_.set_ring_fingerprint({}, fingerprint);
  ring_changed_ = shared_.now();
  restart_idle_rounds();
}

void agreement_tracker::on_new_epoch(member_index id) noexcept {
  if (id < confirmed_.size()) confirmed_[id] = 0;
  restart_idle_rounds();
}

void agreement_tracker::restart_idle_rounds() noexcept {
  pings_left_ = shared_.peer_count() <= max_idle_peers ? 3 * shared_.peer_count() : 0;
}

peer_agreement agreement_tracker::agreement_of(member_index id) const noexcept {
  const member_entry& peer = shared_.table.at(id);
  if (!peer.ever_heard || peer.heard <= ring_changed_) return peer_agreement::unknown;
  if (peer.fingerprint != shared_.ring_fingerprint()) return peer_agreement::differs;
  // Equal ring checksums are not enough if the peer says that we are not a member. The checksum
  // covers only names, so the peer's ring may still have our previous process at another address.
  return peer.rejects_us && !shared_.is_rejected() ? peer_agreement::unknown
                                                   : peer_agreement::agrees;
}

std::vector<peer_observation> agreement_tracker::peers() const {
  std::vector<peer_observation> all;
  all.reserve(shared_.peer_count());
  for (const member_index id : shared_.table.others()) {
    const member_entry& peer = shared_.table.at(id);
    all.push_back({peer.record, {}, {}, peer.fingerprint, agreement_of(id)});
    if (peer.ever_heard) all.back().heard = peer.heard;
    if (peer.round_trip != 0) all.back().round_trip = std::chrono::microseconds(peer.round_trip);
  }
  return all;
}

// Commands.

void agreement_tracker::reset_if_our_epoch_changed() {
  if (epoch_ == shared_.self()->epoch) return;
  epoch_ = shared_.self()->epoch;
  confirmed_.clear();
  for (waiter& waiting : waiters_)
    waiting.incarnation = shared_.self()->incarnation;
}

void agreement_tracker::on_packet(member_index peer, const packet& content) {
  if (waiters_.empty() || peer == no_member) return;
  const auto* request = std::get_if<ping>(&content.body);
  if (request != nullptr && request->target_epoch != epoch_) return;
  // A peer whose member list differs may know a newcomer that has us in its ring, and whose
  // confirmation we need too before we stop. We give the lists a moment to converge.
  // Evidence: the scenario leave-during-merge.
  const base::duration convergence_time =
      2 * shared_.probe_interval() +
      5 * std::chrono::microseconds(shared_.table.at(peer).round_trip);
  if (shared_.self()->phase == member_phase::draining &&
      content.from.view_digest != shared_.table.digest() &&
      shared_.now() - record_awaited_since_ < convergence_time)
    return;
  confirmed_.resize(shared_.table.index_limit());
  confirmed_[peer] = std::max(confirmed_[peer], content.from.ring_incarnation);
}

bool agreement_tracker::has_confirmed(member_index id, const waiter& waiting) const noexcept {
  const bool agrees = agreement_of(id) == peer_agreement::agrees;
  // While we are out of the ring, no peer's ring contains our record, so peers can't confirm it.
  // Equal ring checksums are then enough.
  if (shared_.is_rejected()) return agrees;
  return id < confirmed_.size() && confirmed_[id] >= waiting.incarnation &&
         (agrees || waiting.wanted == confirmation::own_record);
}

bool agreement_tracker::needs_ping(member_index id) const noexcept {
  if (waiters_.empty()) return agreement_of(id) != peer_agreement::agrees;
  return std::ranges::any_of(waiters_,
                             [&](const waiter& waiting) { return !has_confirmed(id, waiting); });
}

template <class Predicate>
void agreement_tracker::complete_if(std::error_code error, Predicate should_complete) {
  for (const waiter& waiting : waiters_) {
    if (!should_complete(waiting)) continue;
    completed result{waiting.id, error};
    for (const member_index id : shared_.table.others()) {
      if (has_confirmed(id, waiting)) {
        ++result.count;
      } else {
        result.names.emplace_back(shared_.record_of(id).name());
      }
    }
    std::ranges::sort(result.names);
    shared_.emit(std::move(result));
  }
  std::erase_if(waiters_, should_complete);
}

void agreement_tracker::wait(const agree_command& command) {
  reset_if_our_epoch_changed();
  if (waiters_.empty() || waiters_.back().incarnation != shared_.self()->incarnation)
    record_awaited_since_ = shared_.now();
  waiters_.push_back(
      {command.id, shared_.now() + command.deadline, command.wanted, shared_.self()->incarnation});
  if (!shared_.active()) return stop();
  if (waiters_.size() > 1) return;
  waiting_since_ = shared_.now();
  ping_unconfirmed(pings_per_urgent_round);
}

void agreement_tracker::cancel(command_id target) {
  complete_if(errc::canceled, [target](const waiter& waiting) { return waiting.id == target; });
}

void agreement_tracker::stop() {
  complete_if(errc::stopped, [](const waiter&) { return true; });
}

void agreement_tracker::complete_confirmed() {
  if (waiters_.empty()) return;
  reset_if_our_epoch_changed();
  complete_if({}, [this](const waiter& waiting) {
    return std::ranges::all_of(shared_.table.others(),
                               [&](member_index id) { return has_confirmed(id, waiting); });
  });
}

// Extra pings.

std::size_t agreement_tracker::ping_unconfirmed(std::size_t limit) {
  last_round_ = shared_.now();
  sequence_ = shared_.next_sequence();
  // We start at a random position in the member table, so that the members don't all ping the same
  // peer at the same time.
  const std::size_t table_size = shared_.table.index_limit();
  const auto first = shared_.random_index(table_size);
  const bool is_overdue =
      !waiters_.empty() && shared_.now() - waiting_since_ >= shared_.probe_timeout();
  std::size_t sent = 0;
  for (std::size_t i = 0; i < table_size && sent < limit; ++i) {
    const auto id = static_cast<member_index>((first + i) % table_size);
    const member_entry& peer = shared_.table.at(id);
    if (id == shared_.self_index() || !peer.present() || !needs_ping(id)) continue;
    ++sent;
    packet& outgoing = shared_.send_ping(*peer.record, sequence_);
    // We attach our record to the ping. A waiting command usually needs the peers to learn of a
    // change of that record, and gossip would take longer.
    if (!waiters_.empty()) shared_.attach(outgoing, shared_.own_update());
    // If the peer stays unresponsive we start a full probe, which also tries TCP or finds the peer
    // dead.
    if (is_overdue && shared_.now() - peer.heard >= shared_.probe_timeout())
      shared_.request_probe(id);
  }
  return sent;
}

bool agreement_tracker::on_ack(std::uint64_t sequence, member_index peer) noexcept {
  if (sequence != sequence_ || peer == no_member) return false;
  shared_.table.mark_round_trip(peer, shared_.now() - last_round_);
  return true;
}

void agreement_tracker::advance() {
  complete_if(errc::timed_out,
              [this](const waiter& waiting) { return waiting.deadline <= shared_.now(); });
  if (next_deadline() <= shared_.now()) ping_unconfirmed(pings_per_urgent_round);
  if (!waiters_.empty()) return;
  // No command is waiting, so we ping only a few unconfirmed peers, and set no timer for it: the
  // prober's timer calls us often enough. We begin one probe interval after the last change of the
  // ring or the member list, when the peers have had time to learn of it.
  const base::duration interval = shared_.probe_interval();
  const bool is_quiet =
      shared_.now() - std::max(ring_changed_, shared_.view_changed_at()) >= interval &&
      !shared_.is_late();
  if (pings_left_ == 0 || !is_quiet || shared_.now() - last_round_ < interval * 3 / 4) return;
  const std::size_t sent = ping_unconfirmed(std::min(pings_left_, pings_per_idle_round));
  pings_left_ = sent == 0 ? 0 : pings_left_ - sent;
}

base::time_point agreement_tracker::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const waiter& waiting : waiters_)
    next = std::min({next, waiting.deadline, last_round_ + shared_.probe_timeout() / 4});
  return next;
}

}  // namespace lifering::swim
