#include "sim/checks/reachability.hpp"

#include <algorithm>
#include <bitset>

namespace lifering::sim {

reachability::reachability(const cluster& of) : cluster_(of) {
  const std::size_t slots = of.size() + std::size_t{1};
  if (of.size() <= max_members) lost_since_.assign(slots, std::vector(slots, base::never));
}

bool reachability::has_path(member_id from, member_id to) const noexcept {
  const faults& current = cluster_.faults;
  const auto is_active = [this](member_id member) {
    return cluster_.running(member) && !cluster_.hosts.is_stalled(member);
  };
  const auto can_connect = [&](member_id opener, member_id acceptor) {
    return current.path(opener, acceptor, protocol::streams) == passage::open &&
           !is_lost(current.path(acceptor, opener, protocol::streams));
  };
  if (!is_active(from) || !is_active(to)) return false;
  if (std::max(current.loss_out(from), current.loss_in(to)) == certain) return false;
  return current.path(from, to, protocol::datagrams) == passage::open || can_connect(from, to) ||
         can_connect(to, from);
}

std::vector<member_id> reachability::update() {
  if (lost_since_.empty()) return {};
  const member_id size = cluster_.size();
  // Warshall's algorithm for the transitive closure.
  std::vector<std::bitset<max_members + 1>> reaches(size + std::size_t{1});
  for (member_id from = 1; from <= size; ++from) {
    for (member_id to = 1; to <= size; ++to)
      reaches[from][to] = from == to || has_path(from, to);
  }
  for (member_id via = 1; via <= size; ++via) {
    for (member_id from = 1; from <= size; ++from)
      if (reaches[from][via]) reaches[from] |= reaches[via];
  }
  std::vector<member_id> newly_lost;
  for (member_id target = 1; target <= size; ++target) {
    for (member_id at = 1; at <= size; ++at) {
      time_point& since = lost_since_[at][target];
      if (!cluster_.running(at) || !cluster_.running(target) ||
          (reaches[at][target] && reaches[target][at])) {
        since = base::never;
      } else if (since == base::never) {
        since = cluster_.world.now();
        if (newly_lost.empty() || newly_lost.back() != target) newly_lost.push_back(target);
      }
    }
  }
  return newly_lost;
}

time_point reachability::lost_since(member_id at, member_id target) const noexcept {
  return lost_since_.empty() ? base::never : lost_since_[at][target];
}

}  // namespace lifering::sim
