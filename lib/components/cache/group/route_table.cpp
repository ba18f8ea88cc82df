#include "cache/group/route_table.hpp"

#include <algorithm>
#include <utility>

#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {

void route_table::connected(node_id to) {
  disconnected(to);
  open_.try_emplace(to);
}

void route_table::disconnected(node_id to) {
  open_.erase(to);
  peer_state* const peer = find_or_null(peers_, to);
  if (peer == nullptr) return;
  peer_state::route_state& route = peer->route;
  peer->channel.close();
  route.has_assignments = route.has_responded = false;
  route.relay = 0;
  route.relay_at = context_.now + context_.settings.lease / 2;
  stop_relaying_through(to);
  for (const node_id client : std::exchange(route.relayed_senders, {}))
    send(client, relayed{to, client});
}

void route_table::on_removed(node_id id, const peer_state& removed) {
  if (removed.route.relay != 0) open_.erase(id);
  stop_relaying_through(id);
}

void route_table::transmit(node_id to, const message& outgoing) {
  const peer_state* peer = find_or_null(peers_, to);
  if (peer == nullptr || peer->route.relay == 0) return context_.output.send(to, outgoing);
  relayed envelope{self_, to};
  encode(outgoing, envelope.bytes);
  context_.output.send(peer->route.relay, {0, std::move(envelope)});
}

std::uint64_t route_table::send(node_id to, payload body) {
  peer_state* const peer = find_or_null(peers_, to);
  return peer == nullptr ? UINT64_MAX : peer->channel.send(std::move(body));
}

void route_table::schedule_report(node_id to) {
  if (open_route* route = find_or_null(open_, to)) route->report_due = true;
}

void route_table::request_report(node_id from) {
  if (open_route* route = find_or_null(open_, from)) *route = {};
}

bool route_table::on_relayed(node_id via, const relayed& envelope) {
  if (!peers_.contains(via)) return false;
  if (envelope.to == self_) {
    if (!envelope.bytes.empty()) return true;
    const peer_state* target = find_or_null(peers_, envelope.from);
    if (target != nullptr && target->route.relay == via) disconnected(envelope.from);
  } else if (envelope.from == via) {
    peer_state* const target = find_or_null(peers_, envelope.to);
    if (target != nullptr && target->channel.is_open() && target->route.relay == 0) {
      target->route.relayed_senders.insert(via);
      context_.output.send(envelope.to, {0, envelope});
    } else {
      send(via, relayed{envelope.to, via});
    }
  }
  return false;
}

void route_table::stop_relaying_through(node_id relay) {
  for (const auto& [id, peer] : peers_) {
    if (peer.route.relay == relay) disconnected(id);
  }
}

bool route_table::can_relay(const peer_state& peer) const {
  return peer.route.relay == 0 && peer.channel.is_open() &&
         !peer.awaits_pong_for(context_.settings.lease, context_.now);
}

void route_table::choose_relays(const discovery& gossip) {
  for (auto& [id, peer] : peers_) {
    peer_state::route_state& route = peer.route;
    if (route.relay != 0 && !can_relay(peers_.at(route.relay))) disconnected(id);
    if (peer.channel.is_open() || context_.now < route.relay_at || reaches(id) ||
        !gossip.lists(peer.address)) {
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
