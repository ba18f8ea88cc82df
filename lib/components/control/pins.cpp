// The HTTP routes that pin keys to members, reserve a member for its pinned keys, list the keys
// that are held by a lease, and pause the balancer. Also reads the parameter `ring` for all routes.

#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// Waits until every member has applied the latest changes of the members in `changed`, and then
/// responds with `body`. If `body` has a field "key", that key's new owner is added to it.
response respond_when_confirmed(cluster& local, const request& req, const member_names& changed,
                                json body) {
  std::string problem;
  for (const std::string& name : changed) {
    if (!problem.empty()) break;
    const result<> confirmed = await_confirmation(local, name, timeout_parameter(req));
    if (confirmed.error() == errc::timed_out) problem = confirmed.message();
  }
  if (body.contains("key")) {
    const auto owner = local.owner(body.value("key", ""));
    body["owner"] = owner ? json(owner->name) : json();
  }
  if (problem.empty()) return json_response(body);
  return error_response(503, "the change was applied, but " + problem, body);
}

/// JSON has no form for bytes that are not UTF-8, so a key with such bytes is escaped as \xHH.
std::string readable_key(const std::string& key) {
  const auto text = [&](json::error_handler_t how) { return json(key).dump(-1, ' ', false, how); };
  const bool is_utf8 = text(json::error_handler_t::ignore) == text(json::error_handler_t::replace);
  return is_utf8 ? key : base::escaped(key, "\\");
}

}  // namespace

std::set<std::string> offered_services(const cluster& local) {
  std::set<std::string> names;
  for (const member& each : local.members()) {
    for (const auto& [service, address] : each.services) {
      if (!service.starts_with("lifering.")) names.insert(service);
    }
  }
  return names;
}

std::string ring_parameter(const context& shared, const request& req) {
  const std::string ring = optional_parameter(req, "ring");
  if (ring.empty()) return ring;
  const auto offered = offered_services(shared.cluster);
  if (offered.contains(ring)) return ring;
  const auto names = base::name_list(member_names(offered.begin(), offered.end()));
  const auto hint =
      offered.empty() ? "The cluster has no service rings" : "Available service rings: " + names;
  throw http_error(404, "unknown ring " + base::quoted(ring) +
                            ": no member offers a service with that name. " + hint);
}

std::string address_for_clients(const member& server, const std::string& ring) {
  const auto named = server.services.find(ring);
  const bool is_address = named != server.services.end() && named->second != component_ring_marker;
  return is_address ? named->second : server.service;
}

response get_pins(context& shared, const request&) {
  member_names dedicated;
  for (const member& each : shared.cluster.members()) {
    if (each.claims.dedicated) dedicated.push_back(each.name);
  }
  auto rows = json::array();
  for (const pin_status& pin : routing(shared.cluster).pins()) {
    rows.push_back({{"key", readable_key(pin.key)},
                    {"member", pin.member},
                    {"segment", pin.segment},
                    {"owner", pin.owner.empty() ? json() : json(pin.owner)}});
  }
  return json_response({{"pins", std::move(rows)}, {"dedicated", dedicated}});
}

/// GET /held: lists the keys that this member holds by a lease.
response get_held(context& shared, const request& req) {
  constexpr std::uint64_t max_limit = 1'000'000;
  const auto limit = static_cast<std::size_t>(number_parameter(req, "limit", 100, max_limit));
  auto groups = json::array();
  for (const held_keys& service : member_diagnostics(shared.cluster).list_held_keys(limit)) {
    auto rows = json::array();
    for (const held_key& each : service.keys) {
      rows.push_back({{"key", readable_key(each.key)},
                      {"stage", each.stage},
                      {"age", std::chrono::duration<double>(each.age).count()},
                      {"guards", each.guards},
                      {"stuck", each.is_stuck}});
    }
    groups.push_back(
        {{"name", service.service}, {"total", service.total}, {"keys", std::move(rows)}});
  }
  return json_response({{"groups", std::move(groups)}});
}

response post_pin(context& shared, const request& req) {
  accept_only(req, {"key", "member", "timeout_ms"});
  const auto& key = parameter(req, "key");
  const auto& name = parameter(req, "member");
  routing(shared.cluster).pin(key, name, timeout_parameter(req)).or_throw();
  return respond_when_confirmed(shared.cluster, req, {name}, {{"key", key}});
}

response post_unpin(context& shared, const request& req) {
  accept_only(req, {"key", "timeout_ms"});
  const auto& key = parameter(req, "key");
  const routing pins(shared.cluster);
  member_names pinned_to;
  for (const pin_status& pin : pins.pins())
    if (pin.key == key) pinned_to.push_back(pin.member);
  pins.unpin(key, timeout_parameter(req)).or_throw();
  return respond_when_confirmed(shared.cluster, req, pinned_to,
                                {{"key", key}, {"was_pinned", !pinned_to.empty()}});
}

/// POST /dedicate: lets a member take only the keys that are pinned to it, or undoes that.
response post_dedicate(context& shared, const request& req) {
  accept_only(req, {"member", "off", "timeout_ms"});
  const auto& name = parameter(req, "member");
  const bool dedicated = !bool_parameter(req, "off");
  routing(shared.cluster).dedicate(name, dedicated, timeout_parameter(req)).or_throw();
  return respond_when_confirmed(shared.cluster, req, {name},
                                {{"member", name}, {"dedicated", dedicated}});
}

/// POST /balancer/pause and /balancer/resume: passes the command on to the balancers of all
/// members. Each balancer handles the query itself, so this also works for members without a
/// control address.
response post_balancer_command(context& shared, const request& req) {
  const std::string command = req.path.substr(req.path.rfind('/') + 1);
  accept_only(req, {});
  const question query{topic::balancer, command};
  const auto outcome =
      messenger(shared.cluster).query(query, query_timeout(shared.cluster)).or_throw();
  if (outcome.responses.empty() && outcome.unresponsive.empty())
    throw http_error(409, "no member is running a lifering::balancer");
  json body{{"members", outcome.responses.size()}, {"unresponsive", outcome.unresponsive}};
  if (outcome.unresponsive.empty()) return json_response(body);
  body["error"] = base::name_list(outcome.unresponsive) + " did not respond to the balancer " +
                  command + " command. Run the command again when all members are reachable";
  return json_response(body, 503);
}

}  // namespace lifering::control
