// The routes that only read.
#include <algorithm>
#include <lifering/cluster/routing.hpp>
#include <lifering/detail/extension.hpp>

#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// How long members that are gone stay in /members and /ring.
constexpr std::chrono::minutes failed_shown{60};
constexpr std::chrono::minutes left_shown{1};

/// Present members, ourselves, and recent or all tombstones, sorted by name.
std::vector<member> listed_members(const context& on, bool all) {
  const auto present = on.cluster.members();
  std::vector<member> listed(present.begin(), present.end());
  if (auto self = on.cluster.self(); !present.find(self.name)) listed.push_back(std::move(self));
  const auto now = std::chrono::system_clock::now();
  for (auto& gone : monitor(on.cluster).tombstones()) {
    const auto age = now - on.events.since(gone.name).value_or(on.events.started());
    const bool recent = age < (gone.state == member_state::failed ? failed_shown : left_shown);
    if ((all || recent) && !present.find(gone.name)) listed.push_back(std::move(gone));
  }
  std::ranges::sort(listed, {}, &member::name);
  return listed;
}

void add_contact(json& row, const peer_status& peer) {
  if (peer.heard_ago) row["heard"] = std::chrono::duration<double>(*peer.heard_ago).count();
  if (peer.round_trip) row["rtt"] = peer.round_trip->count();
  if (peer.agrees) row["ring"] = *peer.agrees ? "same" : "other";
}

std::map<std::string, double> shares_by_name(const ring_table& ring) {
  std::map<std::string, double> result;
  const auto shares = ring.shares();
  for (std::size_t i = 0; i < shares.size(); ++i)
    result[ring.nodes()[i]->name] = static_cast<double>(shares[i]) / 0x1p32;
  return result;
}

/// The ring that would result if all `nodes` were serving, including those that are drained or
/// gone. Returns `current` if that ring cannot be built, for example because it has too many nodes.
ring_snapshot full_ring(const ring_snapshot& current, const std::vector<ring_node>& nodes) {
  const auto serves = [&](const ring_node& node) {
    const auto* found = current.find(node.name);
    return node.weight.owns_nothing() || (found != nullptr && found->weight == node.weight);
  };
  if (std::ranges::all_of(nodes, serves)) return current;
  hash_ring full(current.placement());
  try {
    full.assign(nodes);
  } catch (const std::system_error&) {
    return current;
  }
  return full.snapshot();
}

}  // namespace

response get_page(context&, const request&) {
  return {.content_type = "text/html; charset=utf-8", .body = std::string(to_html())};
}

response get_members(context& on, const request& asked) {
  const auto& settings = monitor(on.cluster).settings();
  const auto peers = monitor(on.cluster).agreement().peers;
  const auto missing = monitor(on.cluster).missing();
  auto rows = json::array();
  for (const auto& each : listed_members(on, flag_of(asked, "all"))) {
    json row = each;
    row["missing"] = std::ranges::binary_search(missing, each.name, {}, &member::name);
    for (const char* unknown : {"since", "heard", "rtt", "ring"})
      row[unknown] = nullptr;
    const auto since =
        each.name == settings.name ? on.events.started() : on.events.since(each.name);
    if (since) row["since"] = unix_seconds(*since);
    const auto peer = std::ranges::lower_bound(peers, each.name, {}, &peer_status::name);
    if (peer != peers.end() && peer->name == each.name) add_contact(row, *peer);
    rows.push_back(std::move(row));
  }
  return reply({{"cluster", settings.cluster},
                {"self", settings.name},
                {"connectivity", to_string(monitor(on.cluster).connectivity())},
                {"running", monitor(on.cluster).running()},
                {"now", unix_seconds(std::chrono::system_clock::now())},
                {"members", std::move(rows)}});
}

response get_ring(context& on, const request& asked) {
  const auto name = ring_name_of(on, asked);
  auto& cache = on.ring_cache;
  const base::unique_lock lock(cache.mutex);
  const auto ring = routing(on.cluster, name).snapshot();
  std::vector<ring_node> nodes;
  for (const auto& each : listed_members(on, false)) {
    if (name.empty() || each.services.contains(name))
      nodes.push_back({each.name, each.weight, each.zone, 0, each.claims_on(name)});
  }
  if (cache.fingerprint == ring.fingerprint() && cache.nodes == nodes) return cache.answer;

  auto current = shares_by_name(ring);
  auto full = shares_by_name(full_ring(ring, nodes));
  json::object_t shares;
  for (const auto& node : nodes)
    shares.emplace_back(node.name, json::array({current[node.name], full[node.name]}));
  cache.answer = reply({{"fingerprint", fingerprint_text(ring.fingerprint())},
                        {"placement", ring.placement().text()},
                        {"shares", std::move(shares)}});
  cache.fingerprint = ring.fingerprint();
  cache.nodes = std::move(nodes);
  return cache.answer;
}

response get_owner(context& on, const request& asked) {
  constexpr std::uint64_t owners_max = 1024;
  const auto& key = parameter(asked, "key");
  const auto count = static_cast<std::size_t>(number_of(asked, "n", 3, owners_max));
  json answer{{"key", key}, {"owner", nullptr}, {"service", nullptr}, {"owners", json::array()}};
  const auto ring = ring_name_of(on, asked);
  const auto owners = routing(on.cluster, ring).owners(key, count);
  for (const auto& each : owners)
    answer["owners"].push_back(each.name);
  if (!owners.empty()) {
    answer["owner"] = owners.front().name;
    answer["service"] = address_for_clients(owners.front(), ring);
  }
  return reply(answer);
}

response get_events(context& on, const request& asked) {
  const auto newest = on.events.newest();
  auto position = newest - std::min(newest, number_of(asked, "last", 200, history::events_max));
  return {.content_type = "text/event-stream",
          .body = "retry: 1000\n\n",
          .more = [&events = on.events, position](std::chrono::milliseconds wait) mutable {
            return events.read(position, wait);
          }};
}

response get_metrics(context& on, const request&) {
  std::vector<metric> all = monitor(on.cluster).stats();
  // The gauge lifering_ring_fingerprint is a number, which is rounded to 53 bits. This label has
  // the exact value, in the form that the log and the JSON use.
  all.push_back({"ring_info",
                 "The ring's fingerprint, as logs and JSON write it.",
                 {{"fingerprint", fingerprint_text(on.cluster.ring().fingerprint())}},
                 false,
                 1});
  return {.content_type = "text/plain; version=0.0.4; charset=utf-8", .body = to_prometheus(all)};
}

response get_services(context& on, const request&) {
  auto rows = json::array();
  for (const metric& each : extension(on.cluster).service_metrics()) {
    auto labels = json::object();
    for (const auto& [name, value] : each.labels)
      labels[name] = value;
    rows.push_back({{"name", each.name},
                    {"help", each.help},
                    {"labels", std::move(labels)},
                    {"value", each.value}});
  }
  return reply({{"metrics", std::move(rows)}});
}

response get_ready(context& on, const request&) {
  const readiness now = on.cluster.readiness();
  return now ? reply({{"ready", true}}) : reply({{"ready", false}, {"error", now.reason}}, 503);
}

}  // namespace lifering::control
