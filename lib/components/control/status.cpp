// GET /status, POST /phase and GET /confirmed. A rolling restart uses the last two to drain other
// members.

#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// The member that the request's parameter `name` names. Throws status 404 unless it is present.
member present_member(const cluster& local, const request& req) {
  const auto& name = parameter(req, "name");
  const auto members = local.members();
  const member* found = members.find(name);
  if (!found) throw http_error(404, "no active member is named " + base::quoted_name(name));
  return *found;
}

/// Begins the response to a query for confirmation if further waiting is pointless.
constexpr std::string_view data_lost = "data was lost: ";

/// Explains why waiting for all members to confirm a change has failed. Returns an empty string if
/// it has succeeded.
std::string failure_reason(const peer_confirmations& peers) {
  if (peers.outcome.error() == errc::keys_lost && peers.lagging.empty())
    return std::string(data_lost) + peers.outcome.message();
  if (peers.outcome || peers.lagging.empty()) return peers.outcome.message();
  return base::name_list(peers.lagging) + " did not confirm the change";
}

/// Adds the field "warning" to the response to an uncordon if the member is below its quorum. We
/// ask the member itself, because gossip and the latest health report may be behind.
void warn_if_below_quorum(cluster& local, const std::string& name, json& body) {
  const question query{member_condition::topic, "", {name}};
  const auto outcome = messenger(local).query(query, query_timeout(local, 1));
  if (!outcome || outcome->responses.empty()) return;
  const auto condition = member_condition::decode(outcome->responses.at(name));
  if (condition && condition->overrides_quorum) {
    body["warning"] = base::quoted_name(name) + ' ' + std::string(serves_without_quorum);
  } else if (condition && condition->is_below_quorum) {
    body["warning"] = base::quoted_name(name) +
                      " is still below its quorum; to let it serve without the missing members, "
                      "uncordon it again";
  }
}

}  // namespace

json health_fields(const health_report& health) {
  json fields{{"well", health.faults.empty()}, {"problems", json::array()},
              {"warnings", json::array()},     {"headline", health.headline},
              {"summary", health.summary},     {"suspect", nullptr}};
  for (const fault& each : health.faults) {
    fields["problems"].push_back(each.text);
    if (fields["suspect"].is_null() && !each.members.empty()) fields["suspect"] = each.members[0];
  }
  for (const warning& each : health.warnings)
    fields["warnings"].push_back(each.text);
  return fields;
}

void warn_of_outage(context& shared, const member& stopping, json& body) {
  warn_if_last_owner(shared.cluster, stopping, body);
  // An unresponsive member must not delay the change for long. We then use the earlier responses.
  constexpr std::chrono::milliseconds max_wait{500};
  const health_report health = shared.health.latest_report(health_monitor::scope::sample, max_wait);
  const std::string warning = warning_before_stop(health, stopping.name);
  if (warning.empty()) return;
  const std::string earlier = body.value("warning", "");
  body["warning"] = earlier + (earlier.empty() ? "" : "; ") + warning;
}

response get_status(context& shared, const request& req) {
  accept_only(req, {});
  const auto [health, results] = shared.health.query_now(health_monitor::scope::all);
  json body = health_fields(health);
  body.update({{"cluster", monitor(shared.cluster).settings().cluster},
               {"self", shared.cluster.name()},
               {"connectivity", to_string(monitor(shared.cluster).connectivity())},
               {"fingerprint", health.fingerprint},
               {"changing", results->is_changing},
               {"balancer", results->balancers},
               {"advice", health.advice},
               {"services", json::array()}});
  for (const char* cause :
       {"failed", "absent", "flap_damped", "unresponsive", "differing", "rebalancing", "degraded",
        "exhausted", "blocked", "unhealthy", "stalled", "split"})
    body[cause] = health.members_with(cause);
  body["unheard"] = health.unheard;
  body["lost"] = health.lost;
  body["below_quorum"] = health.below_quorum;
  body["moving"] = health.moving;
  body["lacking_room"] = health.lacking_room;
  body["indispensable"] = health.indispensable;
  for (const auto& [name, condition] : health.conditions) {
    if (!condition.component_reports.empty())
      body["services"].push_back({{"name", name}, {"report", condition.component_reports}});
  }
  body["members"] = std::vector<member>(health.members.begin(), health.members.end());
  return json_response(body);
}

void peer_service::handle_phase_query(const incoming_query& query) {
  // The query names the process that it is meant for by its epoch, a number that changes with each
  // restart. We reject a query for another epoch, so that a resent query can't drain this member
  // again after a restart.
  const auto epoch = std::to_string(cluster_.self().epoch);
  const bool drains = query.payload == "draining " + epoch;
  if (!drains && query.payload != "serving " + epoch) return query.respond("restarted").or_throw();
  log_change(query, drains ? "drain" : "uncordon");
  drains ? cluster_.drain() : operator_commands(cluster_).uncordon();
  query.respond("").or_throw();
}

void peer_service::handle_confirmed_query(const incoming_query& query) {
  std::uint32_t timeout_ms = 0;
  // Decline the query if its timeout is very long. A member can hold only a limited number of
  // pending queries, and this one could occupy a place for the whole timeout.
  if (!base::parse_number(query.payload, timeout_ms) || timeout_ms > max_timeout_ms) return;
  const auto outcome = operator_commands(cluster_).confirmed(std::chrono::milliseconds(timeout_ms));
  query.respond(failure_reason(outcome).substr(0, query.max_response_size)).or_throw();
}

result<> await_confirmation(cluster& local, const std::string& name,
                            std::chrono::milliseconds timeout) {
  const question query{topic::confirmed, std::to_string(timeout.count()), {name}};
  const auto outcome = messenger(local).query(query, timeout + query_timeout(local, 1)).or_throw();
  if (!outcome.unresponsive.empty())
    return failure(errc::timed_out, base::quoted_name(name) + " is not responding");
  // A member without a control address declines the query. As a fallback, we wait until all members
  // have equal rings, which implies that they all have applied that member's change.
  const std::string reason =
      outcome.declined.empty() ? outcome.responses.at(name)
                               : failure_reason(operator_commands(local).await_agreement(timeout));
  if (reason.empty()) return {};
  return failure(reason.starts_with(data_lost) ? errc::keys_lost : errc::timed_out, reason);
}

/// GET /confirmed: waits until all members have applied the named member's latest change.
response get_confirmed(context& shared, const request& req) {
  accept_only(req, {"name", "timeout_ms"});
  const std::string name = present_member(shared.cluster, req).name;
  const result<> confirmed = await_confirmation(shared.cluster, name, timeout_parameter(req));
  if (confirmed.error() == errc::keys_lost) {
    return error_response(409, base::quoted_name(name) + " has drained, but " + confirmed.message(),
                          {{"data_lost", true}});
  }
  if (!confirmed)
    throw http_error(503,
                     "failed to confirm that all members have applied the latest update from " +
                         base::quoted_name(name) + ": " + confirmed.message());
  // Report the named member's phase from our own member list. That list is up to date, since all
  // members, including us, have just confirmed the named member's latest change.
  return json_response(
      {{"name", name}, {"phase", to_string(present_member(shared.cluster, req).phase)}});
}

/// POST /phase: tells the named member to drain, or to serve again.
response post_phase(context& shared, const request& req) {
  accept_only(req, {"name", "phase"});
  const auto& name = parameter(req, "name");
  const auto& phase = parameter(req, "phase");
  if (phase != "draining" && phase != "serving")
    throw http_error(400,
                     "invalid phase " + base::quoted(phase) + ": expected draining or serving");
  const member target = present_member(shared.cluster, req);
  const std::string epoch = std::to_string(target.epoch);
  const question command{topic::phase, phase + ' ' + epoch, {name}};
  const auto outcome =
      messenger(shared.cluster).query(command, query_timeout(shared.cluster, 1)).or_throw();
  if (!outcome.unresponsive.empty())
    throw http_error(503, base::quoted_name(name) + " is not responding");
  if (!outcome.declined.empty())
    throw http_error(
        409, base::quoted_name(name) + " cannot accept commands because it has no control address");
  if (!outcome.responses.at(name).empty())
    throw http_error(
        503, base::quoted_name(name) + " restarted before it received the command; try again");
  json body{{"name", name}, {"phase", phase}};
  if (phase == "draining") warn_of_outage(shared, target, body);
  if (phase == "serving") warn_if_below_quorum(shared.cluster, name, body);
  return json_response(body);
}

}  // namespace lifering::control
