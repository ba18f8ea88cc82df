// The routes that change this member.
#include <algorithm>
#include <thread>

#include "base/input.hpp"
#include "control/routes.hpp"

namespace lifering::control {

void warn_if_last_owner(const cluster& local, const member& drained, json& body) {
  if (drained.weight.owns_nothing()) return;
  const member_list members = local.members();
  const auto has_other_owner = [&](std::string_view ring) {
    return std::ranges::any_of(members, [&](const member& each) {
      return each.name != drained.name && each.takes_keys(ring);
    });
  };
  const std::string remedy = " until you uncordon or start a member";
  if (!has_other_owner("")) {
    body["warning"] = "no other member is serving, so the keys have no owner" + remedy;
    return;
  }
  std::vector<std::string> rings;
  for (const std::string& name : offered_services(local))
    if (drained.services.contains(name) && !has_other_owner(name)) rings.push_back(name);
  if (rings.empty()) return;
  body["warning"] = "no other member is serving " + base::name_list(rings) +
                    ", so those keys have no owner" + remedy;
}

/// POST /drain makes this member release its keys, and POST /uncordon makes it acquire them again.
response post_drain_or_uncordon(context& shared, const request& req) {
  cluster& local = shared.cluster;
  const auto phase = req.path == "/drain" ? member_phase::draining : member_phase::serving;
  accept_only(req, {"wait", "timeout_ms"});
  const bool wait = bool_parameter(req, "wait");
  const auto timeout = timeout_parameter(req);
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  if (!monitor(local).running()) throw std::system_error(errc::stopped);
  const bool was_waiting = detail::lacks_members(local);
  phase == member_phase::draining ? local.drain() : operator_commands(local).uncordon();
  const auto confirmed = wait ? operator_commands(local).confirmed(timeout) : peer_confirmations{};
  // A timeout isn't thrown. `lagging` lists the members that have not confirmed the change, and we
  // report those below.
  if (confirmed.outcome.error() != errc::timed_out) confirmed.outcome.or_throw();
  const member_names& lagging = confirmed.lagging;
  json body{{"name", local.name()}, {"phase", to_string(local.self().phase)}};
  if (wait) body["lagging"] = lagging;
  if (phase == member_phase::draining) warn_of_outage(shared, local.self(), body);
  const std::string distrust = member_diagnostics(local).reason_to_distrust_ring();
  const bool is_waiting = detail::lacks_members(local);
  const bool is_kept_out = distrust.starts_with("rejected") || is_waiting;
  if (phase == member_phase::serving && (is_kept_out || local.self().phase != phase)) {
    const auto state =
        is_kept_out ? distrust : "unhealthy, is leaving, or has not joined the cluster";
    // A script would retry after a 503, and its second request would override the wait.
    const auto* const start = is_waiting ? "this member is no longer drained, but it is "
                                         : "failed to uncordon this member: it is ";
    return error_response(is_waiting ? 409 : 503, start + state, body);
  }
  if (phase == member_phase::serving && was_waiting)
    body["warning"] = "this member " + std::string(serves_without_quorum);
  const std::string applied_but = "the change was applied, but ";
  if (!lagging.empty()) {
    const auto within = " did not confirm the new ring within " + std::to_string(timeout.count());
    return error_response(503, applied_but + base::name_list(lagging) + within + " ms", body);
  }
  while (wait) {
    const member_condition condition = member_diagnostics(local).condition();
    if (!condition.is_rebalancing) break;
    if (std::chrono::steady_clock::now() >= deadline || !monitor(local).running()) {
      const auto reports = " (" + condition.component_reports + ')';
      return error_response(
          503, applied_but + "this member's data migration has not finished" + reports, body);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  return json_response(body);
}

response post_leave(context& shared, const request& req) {
  accept_only(req, {"timeout_ms", "dry_run"});
  const auto timeout =
      req.query.contains("timeout_ms") ? timeout_parameter(req) : default_leave_timeout;
  json body{{"name", shared.cluster.name()}};
  if (bool_parameter(req, "dry_run")) {
    warn_of_outage(shared, shared.cluster.self(), body);
    return json_response(body);
  }
  const auto left = operator_commands(shared.cluster).leave(timeout);
  // Fail only if the member has not left, or has lost data while leaving. Other errors, such as
  // missing acknowledgments from peers, are ignored: the member has left all the same, and
  // retrying the request would change nothing.
  if (shared.cluster.self().state != member_state::left || left.outcome.error() == errc::keys_lost)
    left.outcome.or_throw();
  body.update({{"acknowledged", left.confirmed}, {"lagging", left.lagging}});
  return json_response(body);
}

response post_join(context& shared, const request& req) {
  accept_only(req, {"seed", "timeout_ms"});
  const auto seeds = base::list_items(parameter(req, "seed"));
  if (seeds.empty()) throw http_error(400, "invalid seed: the list is empty");
  monitor(shared.cluster).join({seeds.begin(), seeds.end()}, timeout_parameter(req)).or_throw();
  return json_response({{"members", shared.cluster.members().size()}});
}

/// POST /force-leave: declares that a failed member won't return.
response post_force_leave(context& shared, const request& req) {
  accept_only(req, {"name"});
  const auto& name = parameter(req, "name");
  const auto forced = monitor(shared.cluster).force_leave(name);
  if (forced.error() == errc::unknown_member) {
    const member_list members = shared.cluster.members();
    if (const member* present = members.find(name)) {
      throw http_error(
          404, "member " + base::quoted_name(name) + " has not failed: " +
                   (present->state == member_state::suspect
                        ? "it is only suspected so far; retry in a few seconds"
                        : "it is listed as alive; to remove it, run 'lifering leave' on it"));
    }
    throw http_error(404, "no failed member is named " + base::quoted_name(name) +
                              "; run 'lifering members --all' to list members");
  }
  forced.or_throw();
  return json_response({{"name", name}});
}

/// POST /log: sets the log level.
response post_log(context& shared, const request& req) {
  accept_only(req, {"level"});
  const std::string name = base::lower_case(base::trimmed(parameter(req, "level")));
  using enum log_level;
  for (const auto level : {debug, info, warning, error, off}) {
    if (name != to_string(level)) continue;
    monitor(shared.cluster).set_log_level(level);
    return json_response({{"level", name}});
  }
  throw http_error(400, "invalid log level " + base::quoted(name) +
                            ": expected debug, info, warning, error or off");
}

}  // namespace lifering::control
