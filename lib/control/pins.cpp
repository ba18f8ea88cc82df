// The routes for pins and dedicated members, and the parameter that selects a named ring.
#include <algorithm>
#include <lifering/routing.hpp>
#include <set>

#include "base/text.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

std::set<std::string> offered_services(const cluster& of) {
  std::set<std::string> names;
  for (const member& each : of.members()) {
    for (const auto& [service, address] : each.services)
      names.insert(service);
  }
  return names;
}

/// Answers a request that has changed a pin, once all members have the new ring.
response reply_when_agreed(cluster& of, const request& asked, json answer) {
  const auto agreed = of.agreed(timeout_of(asked));
  answer["lagging"] = agreed.value.empty() ? agreed.or_throw() : agreed.value;
  if (agreed) return reply(answer);
  answer["error"] =
      "the change is made, but the new ring was not confirmed by " + base::name_list(agreed.value);
  return reply(answer, 503);
}

/// The owner of the request's key after a change.
json placement_of_key(cluster& of, const std::string& ring, const std::string& key) {
  const auto owner = routing(of, ring).owner(key);
  return {{"key", key}, {"ring", ring}, {"owner", owner ? json(owner->name) : json()}};
}

}  // namespace

std::string ring_name_of(const context& on, const request& asked) {
  const auto given = asked.query.find("ring");
  if (given == asked.query.end() || given->second.empty()) return {};
  const auto offered = offered_services(on.cluster);
  if (offered.contains(given->second)) return given->second;
  throw http_error(
      404, "no member offers the service " + base::quoted(given->second) + "; " +
               (offered.empty() ? "there are no named rings"
                                : "the named rings are " + base::name_list(member_names(
                                                               offered.begin(), offered.end()))));
}

response get_pins(context& on, const request& asked) {
  std::set<std::string> rings{ring_name_of(on, asked)};
  member_names dedicated;
  for (const member& each : on.cluster.members()) {
    if (each.claims_on().dedicated) dedicated.push_back(each.name);
    for (const auto& [ring, claims] : each.claims) {
      const bool is_listed = !asked.query.contains("ring") && each.services.contains(ring);
      if (is_listed && !claims.pins.empty()) rings.insert(ring);
    }
  }
  auto rows = json::array();
  for (const std::string& ring : rings) {
    for (const pin_status& pin : routing(on.cluster, ring).pins()) {
      rows.push_back({{"key", pin.key},
                      {"ring", ring},
                      {"member", pin.member},
                      {"segment", pin.segment},
                      {"owner", pin.owner.empty() ? json() : json(pin.owner)}});
    }
  }
  return reply({{"pins", std::move(rows)}, {"dedicated", dedicated}});
}

response post_pin(context& on, const request& asked) {
  accept_only(asked, {"key", "member", "ring", "timeout_ms"});
  const auto ring = ring_name_of(on, asked);
  const auto& key = parameter(asked, "key");
  routing(on.cluster, ring).pin(key, parameter(asked, "member"), timeout_of(asked)).or_throw();
  return reply_when_agreed(on.cluster, asked, placement_of_key(on.cluster, ring, key));
}

response post_unpin(context& on, const request& asked) {
  accept_only(asked, {"key", "ring", "timeout_ms"});
  const auto ring = ring_name_of(on, asked);
  const auto& key = parameter(asked, "key");
  const routing pins(on.cluster, ring);
  // The library accepts this, but an operator has probably mistyped the key or forgotten the ring.
  if (std::ranges::count(pins.pins(), key, &pin_status::key) == 0)
    throw http_error(404,
                     base::quoted(key) + " is not pinned on this ring; lifering pins lists all");
  pins.unpin(key, timeout_of(asked)).or_throw();
  return reply_when_agreed(on.cluster, asked, placement_of_key(on.cluster, ring, key));
}

response post_dedicate(context& on, const request& asked) {
  accept_only(asked, {"member", "off", "timeout_ms"});
  const auto& name = parameter(asked, "member");
  const bool dedicated = !flag_of(asked, "off");
  routing(on.cluster).dedicate(name, dedicated, timeout_of(asked)).or_throw();
  return reply_when_agreed(on.cluster, asked, {{"member", name}, {"dedicated", dedicated}});
}

}  // namespace lifering::control
