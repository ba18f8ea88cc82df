#include "cache/group/census.hpp"

#include <string_view>

namespace lifering::cache_detail {

void census::observe(const gossip_view& gossip) {
  if (view_.current().group_id == 0) {
    for (const auto& [address, name] : gossip.voters) {
      if (voter& known = voters_[address]; known.name != name) known = {name};
    }
  }
  // Gossip forgets a member after a while, which doesn't bring it back.
  for (auto& [address, each] : voters_) {
    each.has_left = !gossip.addresses.contains(address) &&
                    (each.has_left || gossip.departed.contains(each.name));
  }
}

void census::on_outsider(node_id from, const view& peer_view) {
  if (peer_view.group_id != 0) {
    for (const node_record& each : peer_view.members)
      add(each);
  } else if (const node_record* sender = peer_view.find(from); sender != nullptr) {
    newcomers_[from] = *sender;
  }
}

void census::add(const node_record& node) {
  if (!node.votes) return;
  if (voter& known = voters_[node.address]; known.id != node.id) known = {node.name, node.id};
}

void census::port_closed(const std::string& address) {
  voter* const known = find_or_null(voters_, address);
  if (known != nullptr && !view_.contains(known->id)) known->has_closed_port = true;
}

void census::advance(bool can_serve) {
  follow_view();
  if (can_serve || !take().has_majority()) {
    majority_since_.reset();
  } else if (!majority_since_) {
    majority_since_ = context_.now;
  }
}

bool census::has_lasting_majority() const {
  return majority_since_ && context_.now >= *majority_since_ + context_.reconnect_time();
}

void census::follow_view() {
  std::erase_if(newcomers_, [this](const auto& each) {
    return !routes_.reaches(each.first) || view_.contains(each.first);
  });
  const bool has_changed =
      std::exchange(seen_round_, view_.current().round) != view_.current().round;
  if (std::exchange(was_settled_, view_.settled()) == view_.settled() && !has_changed) return;
  if (view_.settled()) return reset();
  for (const node_record& each : view_.current().members)
    add(each);
}

void census::reset() {
  voters_.clear();
  for (const node_record& each : view_.current().members)
    add(each);
}

bool census::has_left(const std::string& address) const {
  const voter* const known = find_or_null(voters_, address);
  return known != nullptr && known->has_left;
}

std::set<std::string> census::addresses_to_check() const {
  std::set<std::string> found;
  for (const auto& [address, each] : voters_) {
    const bool is_ours = view_.contains(each.id) || each.name == view_.own_record().name;
    if (!is_ours && !each.has_left && !has_ended(each)) found.insert(address);
  }
  return found;
}

bool census::responds(node_id id) const {
  const peer_state* const peer = find_or_null(peers_, id);
  if (peer == nullptr) return id == view_.self();
  return !peer->awaits_pong_for(context_.settings.lease, context_.now);
}

bool census::has_ended(const voter& node) const {
  if (const peer_state* peer = find_or_null(peers_, node.id)) return peer->seems_crashed();
  const tombstone* const removed = find_or_null(view_.tombstones(), node.id);
  return node.has_closed_port || (removed != nullptr && removed->state >= removal_state::ended);
}

census::count census::take() const {
  count found;
  std::set<std::string_view> present;
  for (const node_record& each : view_.current().members) {
    if (responds(each.id) && present.insert(each.name).second && each.votes) ++found.responding;
  }
  for (const auto& [id, each] : newcomers_) {
    if (present.insert(each.name).second && each.votes) ++found.newcomers;
  }
  for (const auto& [address, each] : voters_) {
    if (responds(each.id) || view_.is_fenced(each.id)) continue;
    ++found.absent;
    if (each.has_left) ++found.left;
    if (!each.has_left && !has_ended(each) && !present.contains(each.name))
      found.missing.insert(each.name);
  }
  return found;
}

}  // namespace lifering::cache_detail
