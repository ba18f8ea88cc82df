#include "swim/membership/quorum.hpp"

#include <algorithm>

namespace lifering::swim {

bool quorum_tracker::suffice(const auto& peers) const noexcept {
  const auto counts = [this](member_index id) {
    return shared_.is_present(id) && !shared_.record_of(id).weight.owns_nothing();
  };
  const auto self = shared_.self()->weight.owns_nothing() ? 0 : 1;
  return self + std::ranges::count_if(peers, counts) >= std::int64_t{*shared_.settings.quorum};
}

bool quorum_tracker::is_met() const noexcept {
  if (!shared_.settings.quorum) return true;
  const bool has_no_contact = shared_.connectivity() == connectivity::isolated ||
                              shared_.is_rejected() || shared_.now() >= call_.deadline;
  return suffice(shared_.table.others().first(has_no_contact ? 0 : shared_.peer_count()));
}

bool quorum_tracker::on_ack(std::uint64_t sequence, member_index peer) {
  if (sequence != call_.sequence) return false;
  if (shared_.is_present(peer)) call_.responders.insert(peer);
  return true;
}

bool quorum_tracker::is_udp_blocked() const noexcept {
  return std::ranges::any_of(shared_.blocked_paths(), [this](const blocked_path& path) {
    return path.protocol == transport_protocol::udp &&
           path.seen + detector_.isolation_time() > shared_.now();
  });
}

void quorum_tracker::advance() {
  if (shared_.settings.quorum <= 1u) return;
  // Only responses end a roll call that has failed, because peers that can't hear us still refute
  // our suspicions. Evidence: the scenario damped-and-needed-but-cannot-send.
  const bool is_needless = detector_.suspicions() == 0 && shared_.now() < call_.deadline;
  if (is_needless || !shared_.running() || suffice(call_.responders) || is_udp_blocked()) {
    call_ = {};
  } else if (!call_.sequence && detector_.has_own_accusation()) {
    // An ordinary failure is over before the first round.
    const base::duration delay = detector_.isolation_time() / 4;
    call_ = {shared_.next_sequence(), shared_.now() + delay,
             shared_.now() + delay +
                 std::max<base::duration>(2 * delay, shared_.timing.tolerated_outage)};
  } else if (call_.next_round <= shared_.now()) {
    call_.next_round = shared_.now() + shared_.probe_interval();
    if (shared_.connectivity() == connectivity::isolated) return;
    for (const member_index id : shared_.table.others())
      if (!call_.responders.contains(id)) shared_.send_ping(shared_.record_of(id), *call_.sequence);
  }
}

}  // namespace lifering::swim
