#include "cache/group/routes.hpp"

#include <algorithm>
#include <utility>

#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {

void routes::connected(session_id to) {
  disconnected(to);
  open_.try_emplace(to);
}

void routes::disconnected(session_id to) {
  open_.erase(to);
  const auto found = peers_.find(to);
  if (found == peers_.end()) return;
  peer::route_state& route = found->second.route;
  found->second.link.close();
  route.has_table = route.has_answered = false;
  route.relay = 0;
  route.relay_at = shared_.now + shared_.settings.lease / 2;
  stop_relaying_through(to);
  for (const session_id client : std::exchange(route.clients, {}))
    send(client, relayed{to, client});
}

void routes::on_removed(session_id id, const peer& gone) {
  if (gone.route.relay != 0) open_.erase(id);
  stop_relaying_through(id);
}

void routes::transmit(session_id to, const message& what) {
  const auto found = peers_.find(to);
  if (found == peers_.end() || found->second.route.relay == 0) return shared_.out.send(to, what);
  relayed envelope{self_, to};
  encode(what, envelope.bytes);
  shared_.out.send(found->second.route.relay, {0, std::move(envelope)});
}

std::uint64_t routes::send(session_id to, payload body) {
  const auto found = peers_.find(to);
  return found == peers_.end() ? UINT64_MAX : found->second.link.send(std::move(body));
}

void routes::schedule_report(session_id to) {
  if (const auto found = open_.find(to); found != open_.end()) found->second.report_due = true;
}

void routes::ask_for_report(session_id from) {
  if (const auto found = open_.find(from); found != open_.end()) found->second = {};
}

bool routes::on_relayed(session_id via, const relayed& envelope) {
  if (!peers_.contains(via)) return false;
  if (envelope.to == self_) {
    if (!envelope.bytes.empty()) return true;
    const auto target = peers_.find(envelope.from);
    if (target != peers_.end() && target->second.route.relay == via) disconnected(envelope.from);
  } else if (envelope.from == via) {
    const auto target = peers_.find(envelope.to);
    if (target != peers_.end() && target->second.link.is_open() &&
        target->second.route.relay == 0) {
      target->second.route.clients.insert(via);
      shared_.out.send(envelope.to, {0, envelope});
    } else {
      send(via, relayed{envelope.to, via});
    }
  }
  return false;
}

void routes::stop_relaying_through(session_id relay) {
  for (const auto& [id, other] : peers_) {
    if (other.route.relay == relay) disconnected(id);
  }
}

bool routes::can_relay(const peer& other) const {
  return other.route.relay == 0 && other.link.is_open() &&
         !other.silent_for(shared_.settings.lease, shared_.now);
}

void routes::choose_relays(const discovery& gossip) {
  for (auto& [id, other] : peers_) {
    peer::route_state& route = other.route;
    if (route.relay != 0 && !can_relay(peers_.at(route.relay))) disconnected(id);
    if (other.link.is_open() || shared_.now < route.relay_at || reaches(id) ||
        !gossip.lists(other.address)) {
      continue;
    }
    const auto usable = [&](const auto& each) { return can_relay(each.second); };
    auto next = std::find_if(peers_.upper_bound(route.last_relay), peers_.end(), usable);
    if (next == peers_.end()) next = std::ranges::find_if(peers_, usable);
    if (next == peers_.end()) return;
    connected(id);
    route.relay = route.last_relay = next->first;
  }
}

}  // namespace lifering::cache_detail
