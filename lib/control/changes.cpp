// The routes that change this member.
#include <sstream>
#include <thread>

#include "control/routes.hpp"

namespace lifering::control {

/// POST /drain makes this member give its keys away, and POST /uncordon makes it take them back.
response post_drain_or_uncordon(context& shared, const request& asked) {
  cluster& local = shared.cluster;
  const auto phase = asked.path == "/drain" ? member_phase::draining : member_phase::serving;
  accept_only(asked, {"wait", "timeout_ms"});
  const bool wait = bool_parameter(asked, "wait");
  const auto timeout = timeout_parameter(asked);
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  if (!monitor(local).running()) throw std::system_error(errc::stopped);
  phase == member_phase::draining ? local.drain() : local.serve();
  const auto confirmed = wait ? extension(local).confirmed(timeout) : result<member_names>{};
  // A timeout isn't thrown. Its result lists the members that have not confirmed the change, and we
  // report those below.
  const auto lagging = confirmed.error == errc::timed_out ? confirmed.value : confirmed.or_throw();
  json answer{{"name", local.name()}, {"phase", to_string(local.self().phase)}};
  if (wait) answer["lagging"] = lagging;
  const std::string distrust = extension(local).reason_to_distrust_ring();
  if (phase == member_phase::serving && distrust.starts_with("rejected"))
    return error_reply(
        503,
        "failed to uncordon this member: it is " + distrust + "; run lifering status for details",
        answer);
  if (phase == member_phase::serving && local.self().phase != phase)
    return error_reply(503,
                       "failed to uncordon this member: it is unhealthy, is leaving, or has not "
                       "joined the cluster",
                       answer);
  const std::string made_but = "the change was applied, but ";
  if (!lagging.empty()) {
    const auto within = " did not confirm the new ring within " + std::to_string(timeout.count());
    return error_reply(503, made_but + base::name_list(lagging) + within + " ms", answer);
  }
  while (wait) {
    const member_condition condition = extension(local).condition();
    if (!condition.is_rebalancing) break;
    if (std::chrono::steady_clock::now() >= deadline || !monitor(local).running()) {
      const auto reports = " (" + condition.component_reports + ')';
      return error_reply(503, made_but + "this member's data migration has not finished" + reports,
                         answer);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  return reply(answer);
}

response post_leave(context& shared, const request& asked) {
  accept_only(asked, {"timeout_ms"});
  const auto left = shared.cluster.leave(
      asked.query.contains("timeout_ms") ? timeout_parameter(asked) : default_leave_timeout);
  // Fail only if the member has not left, or has lost data while leaving. Other errors, such as
  // missing acknowledgments from peers, are ignored: the member has left all the same, and
  // repeating the request would change nothing.
  if (shared.cluster.self().state != member_state::left || left.error == errc::keys_lost)
    left.or_throw();
  return reply({{"name", shared.cluster.name()},
                {"acknowledged", left.value.acknowledged},
                {"lagging", left.value.lagging}});
}

response post_join(context& shared, const request& asked) {
  accept_only(asked, {"seed", "timeout_ms"});
  std::istringstream comma_separated(parameter(asked, "seed") + ',');
  std::vector<std::string> seeds;
  for (std::string seed; std::getline(comma_separated, seed, ',');)
    seeds.push_back(seed);
  const auto answered = shared.cluster.join(std::move(seeds), timeout_parameter(asked)).or_throw();
  return reply({{"responded", answered}, {"members", shared.cluster.members().size()}});
}

/// POST /force-leave: declares that a failed member won't return.
response post_force_leave(context& shared, const request& asked) {
  accept_only(asked, {"name"});
  const auto& name = parameter(asked, "name");
  const auto forgotten = monitor(shared.cluster).force_leave(name);
  if (forgotten.error == errc::unknown_member) {
    throw http_error(404, "no failed or suspected member is named " + base::quoted(name) +
                              "; run 'lifering members --all' to list members");
  }
  forgotten.or_throw();
  return reply({{"name", name}});
}

/// POST /log: sets the log level.
response post_log(context& shared, const request& asked) {
  accept_only(asked, {"level"});
  const auto& name = parameter(asked, "level");
  using enum log_level;
  for (const auto level : {debug, info, warning, error, off}) {
    if (name != to_string(level)) continue;
    monitor(shared.cluster).set_log_level(level);
    return reply({{"level", name}});
  }
  throw http_error(400, "invalid log level " + base::quoted(name) +
                            ": expected debug, info, warning, error or off");
}

}  // namespace lifering::control
