// The routes that change this member.
#include <sstream>
#include <thread>

#include "control/routes.hpp"

namespace lifering::control {

response post_drain_or_ready(context& on, const request& asked) {
  cluster& of = on.cluster;
  const auto phase = asked.path == "/drain" ? member_phase::draining : member_phase::serving;
  accept_only(asked, {"wait", "timeout_ms"});
  const bool wait = flag_of(asked, "wait");
  const auto timeout = timeout_of(asked);
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  if (!monitor(of).running()) throw std::system_error(errc::stopped);
  phase == member_phase::draining ? of.drain() : of.serve();
  const auto confirmed = wait ? extension(of).confirmed(timeout) : result<member_names>{};
  // After a timeout, the value names the members that have not confirmed the change.
  const auto lagging = confirmed.error == errc::timed_out ? confirmed.value : confirmed.or_throw();
  json answer{{"name", of.name()}, {"phase", to_string(of.self().phase)}};
  if (wait) answer["lagging"] = lagging;
  if (phase == member_phase::serving && of.self().phase != phase) {
    answer["error"] =
        "this member takes its keys only when it has joined, is healthy and isn't leaving";
    return reply(answer, 503);
  }
  while (wait && lagging.empty() && !services_are_settled(of)) {
    if (std::chrono::steady_clock::now() >= deadline || !monitor(of).running()) {
      answer["error"] = "the change is made, but this member's data has not all moved yet (" +
                        own_condition(of).services + ')';
      return reply(answer, 503);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  if (lagging.empty()) return reply(answer);
  auto who = base::quoted(lagging.front());
  if (lagging.size() > 1) who += " and " + std::to_string(lagging.size() - 1) + " more";
  answer["error"] = "the change is made, but " + who + " did not confirm the new ring within " +
                    std::to_string(timeout.count()) + " ms";
  return reply(answer, 503);
}

response post_leave(context& on, const request& asked) {
  accept_only(asked, {"timeout_ms"});
  const auto left = on.cluster.leave(asked.query.contains("timeout_ms") ? timeout_of(asked)
                                                                        : default_leave_timeout);
  // If no peer acknowledged in time, the member has left all the same. That is reported as a
  // success, since repeating the request would change nothing.
  if (on.cluster.self().state != member_state::left || left.error == errc::keys_lost)
    left.or_throw();
  return reply({{"name", on.cluster.name()},
                {"acknowledged", left.value.acknowledged},
                {"lagging", left.value.lagging}});
}

response post_join(context& on, const request& asked) {
  accept_only(asked, {"seed", "timeout_ms"});
  std::istringstream comma_separated(parameter(asked, "seed") + ',');
  std::vector<std::string> seeds;
  for (std::string seed; std::getline(comma_separated, seed, ',');)
    seeds.push_back(seed);
  const auto answered = on.cluster.join(std::move(seeds), timeout_of(asked)).or_throw();
  return reply({{"answered", answered}, {"members", on.cluster.members().size()}});
}

response post_forget(context& on, const request& asked) {
  accept_only(asked, {"name"});
  const auto& name = parameter(asked, "name");
  const auto forgotten = monitor(on.cluster).forget(name);
  if (forgotten.error == errc::unknown_member) {
    throw http_error(404, "no failed member is called " + base::quoted(name) +
                              "; lifering members --all lists them");
  }
  forgotten.or_throw();
  return reply({{"forgotten", name}});
}

response post_log(context& on, const request& asked) {
  accept_only(asked, {"level"});
  const auto& name = parameter(asked, "level");
  using enum log_level;
  for (const auto level : {debug, info, warning, error, off}) {
    if (name != to_string(level)) continue;
    monitor(on.cluster).set_log_level(level);
    return reply({{"level", name}});
  }
  throw http_error(400,
                   "the level is debug, info, warning, error or off, not " + base::quoted(name));
}

}  // namespace lifering::control
