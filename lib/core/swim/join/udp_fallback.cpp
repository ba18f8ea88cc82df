#include "swim/join/udp_fallback.hpp"

#include <algorithm>
#include <cstddef>

namespace lifering::swim {

bool udp_fallback::try_instead_of_tcp(const endpoint& address) {
  constexpr std::ptrdiff_t max_connection_attempts = 3;
  closed_tcp_ports_.push_back(address);
  if (std::ranges::count(closed_tcp_ports_, address) >= max_connection_attempts) return false;
  has_sent_ = true;
  anti_entropy_.introduce_to(address);
  return true;
}

void udp_fallback::on_empty_response(const endpoint& address) {
  if (!is_tcp_port_closed(address)) closed_tcp_ports_.push_back(address);
}

bool udp_fallback::is_tcp_port_closed(const endpoint& address) const noexcept {
  return std::ranges::count(closed_tcp_ports_, address) > 0;
}

void udp_fallback::advance(join_targets& targets) {
  if (shared_.now() < next_deadline(targets)) return;
  has_sent_ = true;
  schedule_next_round();
  // If we are overloaded ourselves, the responses may be waiting unread in our socket.
  // Evidence: `bench_cluster -n 700 -encryption 1 -idle 0 -kills 0` takes longer, and reports false
  // failures on a slow machine.
  if (shared_.is_late()) return;

  for (const endpoint& address : targets.in_progress)
    anti_entropy_.introduce_to(address);
  for (const endpoint& address : targets.backing_off)  // A seed needs no free stream to admit us.
    anti_entropy_.introduce_to(address);
  // We rotate the queue, so that the next round reaches other addresses.
  std::vector<endpoint>& queued = targets.queued;
  for (std::size_t i = 0; i < std::min(queued.size(), join_targets::max_concurrent); ++i) {
    anti_entropy_.introduce_to(queued.front());
    std::rotate(queued.begin(), queued.begin() + 1, queued.end());
  }
}

base::time_point udp_fallback::next_deadline(const join_targets& targets) const noexcept {
  return targets.in_progress.empty() && targets.backing_off.empty() ? base::never : next_round_;
}

void udp_fallback::schedule_next_round() {
  // The pause grows while we have no peer, and in a large cluster, because quick retries would
  // overload a slow seed. Evidence: the scenario join-stalled-seed.
  const std::size_t peers = shared_.peer_count();
  if (peers == 0 || peers > mass_join_size) ++slow_rounds_;
  const base::duration pause =
      shared_.probe_timeout() / 2 + shared_.jitter(shared_.probe_timeout());
  next_round_ = shared_.now() + pause * std::clamp(slow_rounds_ / 2, 1, 16);
}

}  // namespace lifering::swim
