#include "sim/checks/reachability.hpp"

#include <algorithm>

namespace lifering::sim {
namespace {

/// The first of `members`, and those that can be reached from it. Only members that have not been
/// found yet are tested, so this takes linear time if most paths work.
std::vector<member_id> search(std::vector<member_id> members, const auto& has_path) {
  auto found_end = members.begin() + 1;
  for (auto from = members.begin(); from != found_end; ++from) {
    for (auto to = found_end; to != members.end(); ++to)
      if (has_path(*from, *to)) std::iter_swap(to, found_end++);
  }
  members.erase(found_end, members.end());
  return members;
}

}  // namespace

reachability::reachability(const cluster& of) : cluster_(of) {
  const std::size_t slots = of.size() + std::size_t{1};
  if (of.size() <= max_members) lost_since_.assign(slots, std::vector(slots, base::never));
}

bool reachability::has_path(member_id from, member_id to) const noexcept {
  const faults& current = cluster_.faults;
  const auto can_connect = [&](member_id opener, member_id acceptor) {
    return current.path(opener, acceptor, protocol::streams) == passage::open &&
           !is_lost(current.path(acceptor, opener, protocol::streams));
  };
  if (std::max(current.loss_out(from), current.loss_in(to)) == certain) return false;
  return current.path(from, to, protocol::datagrams) == passage::open || can_connect(from, to) ||
         can_connect(to, from);
}

std::vector<member_id> reachability::components() const {
  std::vector<member_id> component(cluster_.size() + std::size_t{1});
  std::vector<member_id> unassigned;
  for (member_id each = 1; each <= cluster_.size(); ++each) {
    if (!cluster_.running(each)) continue;
    component[each] = each;
    if (!cluster_.hosts.is_stalled(each)) unassigned.push_back(each);
  }
  // The component of a member consists of those that it reaches, and that reach it.
  while (!unassigned.empty()) {
    const auto reached = search(unassigned, [this](auto a, auto b) { return has_path(a, b); });
    const member_id first = reached.front();
    for (const member_id each : search(reached, [this](auto a, auto b) { return has_path(b, a); }))
      component[each] = first;
    std::erase_if(unassigned, [&](member_id each) { return component[each] == first; });
  }
  return component;
}

std::vector<member_id> reachability::update() {
  if (lost_since_.empty()) return {};
  const member_id size = cluster_.size();
  const std::vector<member_id> component = components();
  std::vector<member_id> newly_lost;
  for (member_id target = 1; target <= size; ++target) {
    for (member_id at = 1; at <= size; ++at) {
      time_point& since = lost_since_[target][at];
      if (component[at] == 0 || component[target] == 0 || component[at] == component[target]) {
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
