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
  peer* const other = find_or_null(peers_, to);
  if (other == nullptr) return;
  peer::route_state& route = other->route;
  other->link.close();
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
  const peer* other = find_or_null(peers_, to);
  if (other == nullptr || other->route.relay == 0) return shared_.out.send(to, what);
  relayed envelope{self_, to};
  encode(what, envelope.bytes);
  shared_.out.send(other->route.relay, {0, std::move(envelope)});
}

std::uint64_t routes::send(session_id to, payload body) {
  peer* const other = find_or_null(peers_, to);
  return other == nullptr ? UINT64_MAX : other->link.send(std::move(body));
}

void routes::schedule_report(session_id to) {
  if (open_route* route = find_or_null(open_, to)) route->report_due = true;
}

void routes::ask_for_report(session_id from) {
  if (open_route* route = find_or_null(open_, from)) *route = {};
}

bool routes::on_relayed(session_id via, const relayed& envelope) {
  if (!peers_.contains(via)) return false;
  if (envelope.to == self_) {
    if (!envelope.bytes.empty()) return true;
    const peer* target = find_or_null(peers_, envelope.from);
    if (target != nullptr && target->route.relay == via) disconnected(envelope.from);
  } else if (envelope.from == via) {
    peer* const target = find_or_null(peers_, envelope.to);
    if (target != nullptr && target->link.is_open() && target->route.relay == 0) {
      target->route.clients.insert(via);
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
