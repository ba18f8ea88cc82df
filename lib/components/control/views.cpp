// The routes that only read this member's state.
#include <algorithm>
#include <map>
#include <tuple>

#include "base/input.hpp"
#include "control/page.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// How long failed and left members stay listed in /members and /ring.
constexpr std::chrono::minutes max_failed_age{60};
constexpr std::chrono::minutes max_left_age{1};

/// Seconds since 1970, to the millisecond.
double unix_seconds(std::chrono::system_clock::time_point time) {
  using namespace std::chrono;
  return duration<double>(floor<milliseconds>(time.time_since_epoch())).count();
}

/// The present members, this member, and the members that have failed or left recently (or ever, if
/// `all` is set), sorted by name.
std::vector<member> listed_members(const context& shared, bool all) {
  const auto present = shared.cluster.members();
  std::vector<member> listed(present.begin(), present.end());
  if (!present.find(shared.cluster.name())) listed.push_back(shared.cluster.self());
  const auto now = std::chrono::system_clock::now();
  for (auto& gone : monitor(shared.cluster).tombstones()) {
    const auto gone_at = shared.events.changed_at(gone.name).value_or(shared.events.started_at);
    const auto max_age = gone.state == member_state::failed ? max_failed_age : max_left_age;
    const bool recent = now - gone_at < max_age;
    if ((all || recent) && !present.find(gone.name)) listed.push_back(std::move(gone));
  }
  std::ranges::sort(listed, {}, &member::name);
  return listed;
}

/// Builds the JSON that describes each member in the responses to /members and /overview.
struct member_row_writer {
  json row(const member& subject) const {
    json fields = subject;
    fields["missing"] = std::ranges::binary_search(recently_gone, subject.name, {}, &member::name);
    const auto since = shared.events.since(subject);
    const auto next = std::ranges::lower_bound(peers, subject.name, {}, &peer_status::name);
    const auto peer = next != peers.end() && next->name == subject.name ? *next : peer_status{};
    fields["since"] = since ? json(unix_seconds(*since)) : json();
    fields["heard"] =
        peer.heard_ago ? json(std::chrono::duration<double>(*peer.heard_ago).count()) : json();
    fields["rtt"] = peer.round_trip ? json(peer.round_trip->count()) : json();
    fields["ring"] = !peer.agrees ? json() : json(*peer.agrees ? "same" : "other");
    return fields;
  }

  json listing(json rows) const {
    const monitor local(shared.cluster);
    return {{"cluster", local.settings().cluster},
            {"self", local.settings().name},
            {"connectivity", to_string(local.connectivity())},
            {"running", local.running()},
            {"now", unix_seconds(std::chrono::system_clock::now())},
            {"members", std::move(rows)}};
  }

  const context& shared;
  const std::vector<peer_status> peers = monitor(shared.cluster).agreement().peers;
  const std::vector<member> recently_gone = member_diagnostics(shared.cluster).missing();
};

/// The fraction of all keys that each node of a ring owns, by the node's name.
using share_map = std::map<std::string, double>;

share_map shares_in(const ring_table& ring) {
  share_map fractions;
  const auto hashes = ring.shares();
  for (std::size_t i = 0; i < hashes.size(); ++i)
    fractions[ring.nodes()[i]->name] = static_cast<double>(hashes[i]) / 0x1p32;
  return fractions;
}

bool is_on_ring(const member& subject, const std::string& ring) {
  return ring.empty() || subject.services.contains(ring);
}

/// All members, including those that are drained or gone, and their shares of one ring's keys.
struct ring_shares {
  ring_snapshot ring;
  std::vector<member> members;
  share_map current = shares_in(ring);

  /// The share of the keys that each member would have if all members were serving. Equal to
  /// `current` if such a ring cannot be built.
  share_map if_all_served = current;
};

/// Computes each member's share of the keys on the ring with that name.
ring_shares shares_of(context& shared, const std::string& name) {
  ring_shares shares{routing(shared.cluster, name).snapshot(), listed_members(shared, false)};
  std::vector<ring_node> nodes;
  for (const member& each : shares.members) {
    nodes.push_back({each.name, each.weight, each.zone, 0, each.claims});
    if (!is_on_ring(each, name)) nodes.back() = {each.name, 0};
  }

  const auto serves = [&shares](const ring_node& node) {
    const auto* on_ring = shares.ring.find(node.name);
    return node.weight.owns_nothing() || (on_ring != nullptr && on_ring->weight == node.weight);
  };
  if (std::ranges::all_of(nodes, serves)) return shares;
  const base::unique_lock lock(shared.full_ring_mutex);
  auto& full = shared.full_ring;
  if (!full) full.emplace(shares.ring.placement());
  try {
    full->assign(nodes);
    shares.if_all_served = shares_in(full->snapshot());
  } catch (const std::system_error&) {  // For example, the ring has too many nodes.
  }
  return shares;
}

/// The name of a member's condition on the status page, followed by the other words that find it.
std::vector<std::string> states_of(const member& subject, const health_report& health) {
  std::vector<std::string> words;
  if (!subject.present()) return {std::string(to_string(subject.state))};
  const auto found = health.unhealthy.find(subject.name);
  std::string fault = found == health.unhealthy.end() ? "" : found->second;
  std::ranges::replace(fault, '_', ' ');
  if (fault == "unresponsive" || subject.state == member_state::suspect)
    words = {"unresponsive", "not responding"};
  if (std::ranges::binary_search(health.below_quorum, subject.name)) {
    words.insert(words.end(), {"no quorum", "quorum"});
  } else {
    if (fault == "quorum") words.emplace_back("ignores its quorum");
    if (!fault.empty()) words.push_back(fault);
    words.emplace_back(to_string(subject.phase));
    if (subject.phase == member_phase::draining) words.emplace_back("drained");
  }
  if (subject.phase != member_phase::serving) words.emplace_back("not serving");
  words.emplace_back(to_string(subject.state));
  return words;
}

/// Whether a search on the status page finds the member. This selects the rows of a large cluster.
/// The page filters those rows by the same fields, and also ignores the case of non-ASCII letters.
bool is_found_by(std::string_view search, const member& subject, const std::string& ring,
                 const std::vector<std::string>& states) {
  const std::string wanted = base::lower_case(search);
  const auto occurs_in = [&](std::string_view text) {
    return base::lower_case(text).find(wanted) != std::string::npos;
  };
  return occurs_in(subject.name) || occurs_in(subject.zone) ||
         occurs_in(subject.address.to_string()) || occurs_in(address_for_clients(subject, ring)) ||
         std::ranges::any_of(states, [&](const auto& word) { return word.starts_with(wanted); });
}

}  // namespace

response get_page(context&, const request&) {
  return {.content_type = "text/html; charset=utf-8", .body = std::string(status_page())};
}

response get_members(context& shared, const request& req) {
  const member_row_writer writer{shared};
  auto rows = json::array();
  for (const auto& each : listed_members(shared, bool_parameter(req, "all")))
    rows.push_back(writer.row(each));
  return json_response(writer.listing(std::move(rows)));
}

response get_ring(context& shared, const request& req) {
  const std::string name = ring_parameter(shared, req);
  ring_shares shares = shares_of(shared, name);
  json::object_t by_name;
  for (const member& each : shares.members) {
    if (!is_on_ring(each, name)) continue;
    by_name.emplace_back(each.name,
                         json{shares.current[each.name], shares.if_all_served[each.name]});
  }
  return json_response({{"fingerprint", fingerprint_text(shares.ring.fingerprint())},
                        {"placement", shares.ring.placement().text()},
                        {"shares", std::move(by_name)}});
}

/// GET /overview: the members, their shares and the cluster's health, for the status page.
response get_overview(context& shared, const request& req) {
  constexpr std::size_t max_rows = 200;
  // The members of a service are shown even if all of them have gone.
  const std::string ring = optional_parameter(req, "ring");
  // We wait up to 3.5 s for the members' responses about their health, which is long enough to
  // notice one that doesn't respond. The status page turns this wait off after its first request.
  const bool waits = !req.query.contains("wait") || bool_parameter(req, "wait");
  const health_report health = shared.health.latest_report(
      health_monitor::scope::all, std::chrono::milliseconds(waits ? 3500 : 0));
  const auto fault_of = [&health](const member& each) {
    const auto cause = health.unhealthy.find(each.name);
    return cause == health.unhealthy.end() ? "" : cause->second;
  };
  ring_shares shares = shares_of(shared, ring);
  const member_row_writer writer{shared};
  const std::string search = optional_parameter(req, "find");
  std::size_t matches = 0;
  std::multimap<int, const member*> by_urgency;
  for (const member& each : shares.members) {
    if (req.query.contains("ring") && !is_on_ring(each, parameter(req, "ring"))) continue;
    const bool is_match =
        !search.empty() && is_found_by(search, each, ring, states_of(each, health));
    const bool is_listed_match = is_match && ++matches <= max_rows / 2;
    const bool has_problem = each.state == member_state::suspect || !fault_of(each).empty();
    const bool serves = each.state == member_state::alive && each.phase == member_phase::serving;
    const bool is_self = each.name == shared.cluster.name();
    const int urgency = is_self || is_listed_match ? 0 : has_problem ? 1 : serves ? 3 : 2;
    by_urgency.emplace(urgency, &each);
  }

  // The response lists at most `max_rows` members. The rest are only counted, in groups with equal
  // state, phase, zone and fault.
  struct group {
    std::size_t count = 0;
    double share = 0;
    double full_share = 0;
    const member* example = nullptr;
  };
  std::map<std::tuple<member_state, member_phase, std::string, std::string>, group> groups;
  auto rows = json::array();
  for (const auto& [urgency, listed] : by_urgency) {
    const double share = shares.current[listed->name];
    const double full_share = shares.if_all_served[listed->name];
    if (rows.size() < max_rows) {
      rows.push_back(writer.row(*listed));
      const auto condition = health.conditions.find(listed->name);
      rows.back().update(
          {{"share", share},
           {"full_share", full_share},
           {"fault", fault_of(*listed)},
           {"states", states_of(*listed, health)},
           {"report",
            condition == health.conditions.end() ? "" : condition->second.component_reports}});
      continue;
    }
    group& similar = groups[{listed->state, listed->phase, listed->zone, fault_of(*listed)}];
    similar = {similar.count + 1, similar.share + share, similar.full_share + full_share, listed};
  }
  json body = writer.listing(std::move(rows));
  body.update(health_fields(health));
  body.update({{"ring", ring},
               {"fingerprint", fingerprint_text(shares.ring.fingerprint())},
               {"rings", offered_services(shared.cluster)},
               {"matches", matches},
               {"newest_event", shared.events.newest()},
               {"others", json::array()}});
  for (const auto& [traits, similar] : groups) {
    const auto& [state, phase, zone, cause] = traits;
    body["others"].push_back({{"count", similar.count},
                              {"state", to_string(state)},
                              {"phase", to_string(phase)},
                              {"zone", zone},
                              {"fault", cause},
                              {"states", states_of(*similar.example, health)},
                              {"share", similar.share},
                              {"full_share", similar.full_share}});
  }
  return json_response(body);
}

response get_owner(context& shared, const request& req) {
  constexpr std::uint64_t max_owners = 1024;
  const auto& key = parameter(req, "key");
  const auto count = static_cast<std::size_t>(number_parameter(req, "n", 3, max_owners));
  json body{{"key", key}, {"owner", nullptr}, {"service", nullptr}, {"owners", json::array()}};
  const auto ring = ring_parameter(shared, req);
  const auto owners = member_diagnostics(shared.cluster).owners(ring, key, count);
  for (const auto& each : owners)
    body["owners"].push_back(each.name);
  if (!owners.empty()) {
    body["owner"] = owners.front().name;
    body["service"] = address_for_clients(owners.front(), ring);
  }
  return json_response(body);
}

response get_events(context& shared, const request& req) {
  const auto newest = shared.events.newest();
  auto position =
      newest - std::min(newest, number_parameter(req, "last", 200, event_history::max_events));
  return {.content_type = "text/event-stream",
          .body = "retry: 1000\n\n",
          .more = [&events = shared.events, position](std::chrono::milliseconds wait) mutable {
            return events.read(position, wait);
          }};
}

response get_metrics(context& shared, const request& req) {
  // Wait at most 250 ms for fresh responses from the members about their health. They take longer
  // only if a member or a network path is down, and then we use the previous responses instead of
  // delaying the scrape.
  const std::chrono::milliseconds max_wait(bool_parameter(req, "wait") ? 250 : 0);
  const health_report health = shared.health.latest_report(health_monitor::scope::sample, max_wait);
  std::vector<metric> all = monitor(shared.cluster).stats();
  if (!req.is_authenticated) {
    std::erase_if(all, [](const metric& each) {
      return !each.label("key").empty() || !each.label("tenant").empty();
    });
  }
  const auto add_gauge = [&all](const char* name, const char* help, bool is_set) {
    all.push_back({name, help, {}, false, is_set ? 1.0 : 0.0});
  };
  add_gauge("cluster_healthy",
            "Whether the cluster is healthy (1) or not (0), as reported by lifering status. The "
            "value is 0 until the first health reports arrive.",
            health.faults.empty());
  add_gauge("member_healthy",
            "Whether this member is healthy (1) or not (0), as reported by lifering status.",
            !health.unhealthy.contains(shared.cluster.name()));
  add_gauge("ring_info",
            "Always 1. The fingerprint label contains the ring checksum as shown in logs and JSON.",
            true);
  // Put the exact ring checksum into a label. The gauge lifering_ring_fingerprint has it too, but
  // Prometheus stores values as doubles, which round it to 53 bits.
  all.back().labels = {{"fingerprint", fingerprint_text(shared.cluster.ring().fingerprint())}};
  return {.content_type = "text/plain; version=0.0.4; charset=utf-8", .body = to_prometheus(all)};
}

/// GET /services: the metrics of this member's components, such as the cache, as JSON.
response get_services(context& shared, const request&) {
  auto rows = json::array();
  for (const metric& each : member_diagnostics(shared.cluster).component_metrics()) {
    const json::object_t labels(each.labels.begin(), each.labels.end());
    rows.push_back(
        {{"name", each.name}, {"help", each.help}, {"labels", labels}, {"value", each.value}});
  }
  return json_response({{"metrics", std::move(rows)}});
}

/// GET /ready: the readiness probe.
response get_ready(context& shared, const request&) {
  const readiness now = shared.cluster.readiness();
  return now ? json_response({{"ready", true}})
             : json_response({{"ready", false}, {"error", now.reason}}, 503);
}

}  // namespace lifering::control
