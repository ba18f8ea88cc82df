#include "control/peer_service.hpp"

#include <algorithm>
#include <functional>

#include "base/text.hpp"

namespace lifering::control {

peer_service::peer_service(cluster& member) : cluster_(member) {
  const auto serve = [this](const char* name, auto method) {
    host_.on_query(name, std::bind_front(method, this));
  };
  serve(topic::view, &peer_service::handle_view_query);
  serve(topic::confirmed, &peer_service::handle_confirmed_query);
  serve(topic::phase, &peer_service::handle_phase_query);
  serve(topic::keys, &peer_service::handle_keys_query);
  serve(topic::reach, &peer_service::handle_reach_query);
  serve(topic::rejections, &peer_service::handle_rejections_query);
}

// Without encryption, queries for which this returns true are accepted only over TCP, because the
// sender of a datagram can be forged. Two topics need an explanation:
// - topic::confirmed changes nothing, but is included because it makes us ping all peers.
// - topic::keys is left out, because without encryption all changes of keys are rejected anyway.
bool peer_service::changes_member(std::string_view query_topic, std::string_view payload) const {
  return query_topic == topic::phase || query_topic == topic::confirmed ||
         (query_topic == topic::balancer && payload != "status");
}

void peer_service::log_change(const incoming_query& query, const std::string& description) const {
  log_of(cluster_)(log_level::warning, "Control request from the member " +
                                           base::quoted(query.from) + " at " +
                                           query.source.to_string() + ": " + description);
}

std::chrono::milliseconds time_to_query_all(const cluster& local, std::size_t members) {
  // swim::querier sends a query to at most this many members within one probe timeout.
  constexpr int members_per_probe_timeout = 512;
  return monitor(local).settings().protocol.probe_timeout * static_cast<int>(members) /
         members_per_probe_timeout;
}

std::chrono::milliseconds query_timeout(const cluster& local, std::size_t members) {
  const auto resend_time = 10 * monitor(local).settings().protocol.probe_timeout;
  return std::max(resend_time, std::chrono::milliseconds(2000)) + time_to_query_all(local, members);
}

std::chrono::milliseconds query_timeout(const cluster& local) {
  return query_timeout(local, local.members().size());
}

seed_lookups configured_seeds(const cluster& local) {
  constexpr std::uint16_t default_port = 7946;
  const seed_lookups resolved = member_diagnostics(local).seeds();
  seed_lookups configured;
  for (const std::string& seed : monitor(local).settings().seeds) {
    if (const auto literal = endpoint::parse(seed, default_port)) {
      configured[seed] = {*literal};
    } else if (resolved.contains(seed)) {
      configured[seed] = resolved.at(seed);
    }
  }
  return configured;
}

bool is_inspectable(const endpoint& address) {
  return address.port != 0 && !address.is_unspecified() && !address.is_multicast();
}

const member& member_after(const member_list& members, const std::string& name) {
  const auto next = std::ranges::upper_bound(members, name, {}, &member::name);
  return next == members.end() ? members[0] : *next;
}

}  // namespace lifering::control
