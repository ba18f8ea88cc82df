#include "swim/membership/flap_damping.hpp"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

namespace lifering::swim {

void flap_damping::on_declared_failed() {
  if (!std::exchange(has_seen_local_fault_, false)) return;
  const base::duration memory = 5 * shared_.timing.flap_damping_time;
  const bool is_repeated = std::exchange(failed_at_, shared_.now()) > shared_.now() - memory;
  const bool is_spare = can_be_spared();
  end_ = is_spare ? shared_.now() + shared_.timing.flap_damping_time : shared_.now();
  if (is_active_ || !is_repeated || !is_spare) return;
  ++shared_.counters.flap_dampings;
  is_active_ = true;
}

void flap_damping::update(base::time_point last_accepted) {
  if (!is_active_) return;
  const bool has_view_changed = shared_.view_changed_at() == shared_.now();
  if (has_view_changed && !can_be_spared()) end_ = std::min(end_, shared_.now());
  if (last_accepted >= end_ || shared_.peer_count() == 0) is_active_ = false;
}

void flap_damping::reset() noexcept {
  is_active_ = false;
  failed_at_ = base::time_point::min();
}

bool flap_damping::can_be_spared() const {
  struct ring_size {
    std::uint64_t members = 1;
    std::uint64_t serving_peers = 0;
  };
  std::map<std::string, ring_size> rings{{"", {}}};  // The cluster ring has the empty name.
  for (const auto& [service, address] : to_member(*shared_.self()).services)
    rings.try_emplace(service);
  for (const member_index id : shared_.table.others()) {
    const member peer = to_member(shared_.record_of(id));
    for (auto& [name, size] : rings) {
      const bool is_on_ring = name.empty() || peer.services.contains(name);
      if (!is_on_ring || peer.weight.owns_nothing() || peer.claims.dedicated) continue;
      ++size.members;
      if (peer.phase == member_phase::serving) ++size.serving_peers;
    }
  }
  return std::ranges::all_of(rings, [](const auto& ring) {
    return 4 * ring.second.serving_peers > 3 * ring.second.members;
  });
}

}  // namespace lifering::swim
