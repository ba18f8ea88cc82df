// The routes that only read.
#include <algorithm>
#include <map>
#include <tuple>

#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// How long members that are gone stay in /members and /ring.
constexpr std::chrono::minutes failed_shown{60};
constexpr std::chrono::minutes left_shown{1};

/// Seconds since 1970, to the millisecond.
double unix_seconds(std::chrono::system_clock::time_point time) {
  using namespace std::chrono;
  return duration<double>(floor<milliseconds>(time.time_since_epoch())).count();
}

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

/// Writes the rows of /members.
class member_rows {
 public:
  explicit member_rows(const context& on)
      : on_(on),
        peers_(monitor(on.cluster).agreement().peers),
        missing_(extension(on.cluster).missing()) {}

  json row(const member& of) const {
    json made = of;
    made["missing"] = std::ranges::binary_search(missing_, of.name, {}, &member::name);
    const bool is_self = of.name == on_.cluster.name();
    const auto since = is_self ? on_.events.started() : on_.events.since(of.name);
    const auto next = std::ranges::lower_bound(peers_, of.name, {}, &peer_status::name);
    const auto peer = next != peers_.end() && next->name == of.name ? *next : peer_status{};
    made["since"] = since ? json(unix_seconds(*since)) : json();
    made["heard"] =
        peer.heard_ago ? json(std::chrono::duration<double>(*peer.heard_ago).count()) : json();
    made["rtt"] = peer.round_trip ? json(peer.round_trip->count()) : json();
    made["ring"] = !peer.agrees ? json() : json(*peer.agrees ? "same" : "other");
    return made;
  }

  json listing(json rows) const {
    const monitor local(on_.cluster);
    return {{"cluster", local.settings().cluster},
            {"self", local.settings().name},
            {"connectivity", to_string(local.connectivity())},
            {"running", local.running()},
            {"now", unix_seconds(std::chrono::system_clock::now())},
            {"members", std::move(rows)}};
  }

 private:
  const context& on_;
  const std::vector<peer_status> peers_;
  const std::vector<member> missing_;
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
  share_map now = shares_in(ring);
  share_map if_all_served = now;  ///< Like `now` if that ring cannot be built.
};

ring_shares shares_of(context& on, const std::string& name) {
  ring_shares made{routing(on.cluster, name).snapshot(), listed_members(on, false)};
  std::vector<ring_node> nodes;
  for (const member& each : made.members) {
    nodes.push_back({each.name, each.weight, each.zone, 0, each.claims_on(name)});
    if (!is_on_ring(each, name)) nodes.back() = {each.name, 0};
  }

  const auto serves = [&made](const ring_node& node) {
    const auto* found = made.ring.find(node.name);
    return node.weight.owns_nothing() || (found != nullptr && found->weight == node.weight);
  };
  if (std::ranges::all_of(nodes, serves)) return made;
  const base::unique_lock lock(on.full_ring_mutex);
  auto& full = on.full_ring;
  if (!full || full->snapshot().placement() != made.ring.placement())
    full.emplace(made.ring.placement());
  try {
    full->assign(nodes);
    made.if_all_served = shares_in(full->snapshot());
  } catch (const std::system_error&) {  // For example, it has too many nodes.
  }
  return made;
}

}  // namespace

response get_page(context&, const request&) {
  return {.content_type = "text/html; charset=utf-8", .body = std::string(to_html())};
}

response get_members(context& on, const request& asked) {
  const member_rows format(on);
  auto rows = json::array();
  for (const auto& each : listed_members(on, flag_of(asked, "all")))
    rows.push_back(format.row(each));
  return reply(format.listing(std::move(rows)));
}

response get_ring(context& on, const request& asked) {
  const std::string name = ring_name_of(on, asked);
  ring_shares found = shares_of(on, name);
  json::object_t shares;
  for (const member& each : found.members) {
    if (!is_on_ring(each, name)) continue;
    shares.emplace_back(each.name, json{found.now[each.name], found.if_all_served[each.name]});
  }
  return reply({{"fingerprint", fingerprint_text(found.ring.fingerprint())},
                {"placement", found.ring.placement().text()},
                {"shares", std::move(shares)}});
}

response get_overview(context& on, const request& asked) {
  constexpr std::size_t rows_max = 200;
  const std::string ring = ring_name_of(on, asked);
  // That is long enough to find a silent member. Only the page's later polls don't wait.
  const bool waits = !asked.query.contains("wait") || flag_of(asked, "wait");
  const verdict health =
      on.health.latest(health_monitor::scope::all, std::chrono::milliseconds(waits ? 3500 : 0));
  const auto fault_of = [&health](const member& each) {
    const auto cause = health.unhealthy.find(each.name);
    return cause == health.unhealthy.end() ? "" : cause->second;
  };
  ring_shares found = shares_of(on, ring);
  const member_rows format(on);
  const std::string sought = optional_parameter(asked, "find");
  std::size_t matches = 0;
  std::multimap<int, const member*> by_urgency;
  for (const member& each : found.members) {
    if (asked.query.contains("ring") && !is_on_ring(each, parameter(asked, "ring"))) continue;
    const bool is_match = !sought.empty() && (each.name.find(sought) != std::string::npos ||
                                              each.address.to_string().starts_with(sought));
    const bool is_sought = is_match && ++matches <= rows_max / 2;
    const bool is_troubled = each.state == member_state::suspect || !fault_of(each).empty();
    const bool serves = each.state == member_state::alive && each.phase == member_phase::serving;
    const bool is_self = each.name == on.cluster.name();
    const int urgency = is_self || is_sought ? 0 : is_troubled ? 1 : serves ? 3 : 2;
    by_urgency.emplace(urgency, &each);
  }

  // The members beyond the first rows are counted in groups whose members look alike.
  struct group {
    std::size_t count = 0;
    double share = 0;
    double full_share = 0;
  };
  std::map<std::tuple<member_state, member_phase, std::string, std::string>, group> groups;
  auto rows = json::array();
  for (const auto& [urgency, listed] : by_urgency) {
    const double share = found.now[listed->name];
    const double full_share = found.if_all_served[listed->name];
    if (rows.size() < rows_max) {
      rows.push_back(format.row(*listed));
      rows.back().update(
          {{"share", share}, {"full_share", full_share}, {"fault", fault_of(*listed)}});
      continue;
    }
    group& alike = groups[{listed->state, listed->phase, listed->zone, fault_of(*listed)}];
    alike = {alike.count + 1, alike.share + share, alike.full_share + full_share};
  }
  json answer = format.listing(std::move(rows));
  answer.update(verdict_fields(health));
  answer.update({{"ring", ring},
                 {"fingerprint", fingerprint_text(found.ring.fingerprint())},
                 {"rings", offered_services(on.cluster)},
                 {"matches", matches},
                 {"others", json::array()}});
  for (const auto& [traits, alike] : groups) {
    const auto& [state, phase, zone, cause] = traits;
    answer["others"].push_back({{"count", alike.count},
                                {"state", to_string(state)},
                                {"phase", to_string(phase)},
                                {"zone", zone},
                                {"fault", cause},
                                {"share", alike.share},
                                {"full_share", alike.full_share}});
  }
  return reply(answer);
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

response get_metrics(context& on, const request& asked) {
  // A survey takes longer only if a member or a path is down, and must not delay the scrape then.
  const std::chrono::milliseconds patience(flag_of(asked, "wait") ? 250 : 0);
  const verdict health = on.health.latest(health_monitor::scope::sample, patience);
  std::vector<metric> all = monitor(on.cluster).stats();
  const auto add_gauge = [&all](const char* name, const char* help, bool is_set) {
    all.push_back({name, help, {}, false, is_set ? 1.0 : 0.0});
  };
  add_gauge("cluster_healthy", "1 if lifering status at this member finds no fault.",
            health.faults.empty());
  add_gauge("member_healthy", "1 if no fault of lifering status names this member.",
            !health.unhealthy.contains(on.cluster.name()));
  add_gauge("ring_info", "The ring checksum, as logs and JSON write it.", true);
  // The gauge lifering_ring_fingerprint is a number, which is rounded to 53 bits. This label has
  // the exact value, in the form that the log and the JSON use.
  all.back().labels = {{"fingerprint", fingerprint_text(on.cluster.ring().fingerprint())}};
  return {.content_type = "text/plain; version=0.0.4; charset=utf-8", .body = to_prometheus(all)};
}

response get_services(context& on, const request&) {
  auto rows = json::array();
  for (const metric& each : extension(on.cluster).service_metrics()) {
    const json::object_t labels(each.labels.begin(), each.labels.end());
    rows.push_back(
        {{"name", each.name}, {"help", each.help}, {"labels", labels}, {"value", each.value}});
  }
  return reply({{"metrics", std::move(rows)}});
}

response get_ready(context& on, const request&) {
  const readiness now = on.cluster.readiness();
  return now ? reply({{"ready", true}}) : reply({{"ready", false}, {"error", now.reason}}, 503);
}

}  // namespace lifering::control
