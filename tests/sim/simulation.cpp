#include "sim/simulation.hpp"

#include <algorithm>
#include <set>
#include <utility>

namespace lifering::sim {
namespace {

using kind = scenario_action::kind;

double in_seconds(duration time) {
  return std::chrono::duration<double>(time).count();
}

cluster_options options_of(const scenario& given, std::uint64_t seed) {
  return {given.member_count, seed, given.profile, given.seeds, given.is_encrypted};
}

std::string plural_of(kind what) {
  switch (what) {
    case kind::crash:
    case kind::power_off:
      return "crashes";
    case kind::cut:
      return "cuts";
    case kind::refuse:
      return "refusals";
    case kind::unroute:
      return "lost_routes";
    case kind::loss_out:
    case kind::loss_in:
      return "member_losses";
    case kind::pause:
      return "pauses";
    case kind::stutter:
      return "jerks";
    case kind::block:
      return "blocks";
    case kind::restart:
      return "restarts";
    case kind::reset:
      return "resets";
    case kind::close:
      return "closes";
    case kind::leave:
      return "leaves";
    case kind::broadcast:
      return "broadcasts";
    case kind::drain:
      return "drains";
    case kind::health:
      return "health_reports";
    case kind::uncordon:
      return "readies";
    default:
      return "other_changes";
  }
}

}  // namespace

bool result::passed() const {
  return violation_count == 0 &&
         std::all_of(expectations.begin(), expectations.end(),
                     [](const expectation_result& item) { return item.met; });
}

simulation::simulation(const scenario& given, std::uint64_t seed)
    : scenario_(given),
      seed_(seed),
      cluster_(options_of(given, seed)),
      views_(cluster_),
      history_(cluster_, views_),
      checkers_(cluster_, views_),
      disagreement_(cluster_),
      traffic_(cluster_),
      tally_(cluster_),
      guarantees_(cluster_, views_, tally_),
      expectations_(given, {cluster_, views_, history_, disagreement_, traffic_, tally_},
                    disturbances()),
      loss_changes_(given.member_count + std::size_t{1}) {
  // The views come first: the others read them.
  for (observer* watcher :
       std::initializer_list<observer*>{&views_, &checkers_, &history_, &disagreement_, &traffic_,
                                        &guarantees_, &expectations_, &tally_}) {
    cluster_.watch(*watcher);
  }
}

result simulation::run() {
  begin();
  time_point last_action = world_begin + scenario_.start_apart * scenario_.member_count;
  for (const scenario_action& what : scenario_.actions) {
    cluster_.world.at(world_begin + what.at, [this, &what] { perform(what); });
    last_action = std::max(last_action, world_begin + what.at);
  }
  const time_point end = world_begin + scenario_.until;
  while (cluster_.world.now() < end) {
    cluster_.world.run_until(std::min(end, cluster_.world.now() + std::chrono::seconds(1)));
    if (scenario_.ends_when_settled && cluster_.world.now() > last_action &&
        guarantees_.is_settled())
      break;
  }
  return report();
}

void simulation::begin() {
  cluster_.streams.proxied = scenario_.proxied;
  for (member_id which = 1; which <= scenario_.member_count; ++which) {
    if (scenario_.joining.contains(which) || scenario_.serving_when_joined.contains(which))
      cluster_.stay_joining(which);
    if (scenario_.zones > 0) {
      cluster_.initial(which).zone = "zone-" + std::to_string(which % scenario_.zones + 1);
    }
  }
  if (scenario_.formed) return cluster_.start_formed();
  duration wait{};
  for (member_id which = 1; which <= scenario_.member_count; ++which) {
    if (scenario_.absent.contains(which)) continue;
    // A restart before its turn has started it already.
    cluster_.world.after(wait, [this, which] {
      if (!cluster_.running(which)) start(which);
    });
    wait += scenario_.start_apart;
  }
}

void simulation::start(member_id which, bool moved, misconfiguration misconfig) {
  cluster_.start(which, moved, misconfig);
  if (scenario_.serving_when_joined.contains(which)) cluster_.serve_when_joined(which);
}

void simulation::perform(const scenario_action& what) {
  if (cluster_.trace.prints()) cluster_.trace.line(0, to_text(what));
  // No guarantee may depend on an open connection, so the checkers don't hear of these faults.
  const bool is_harmless = what.what == kind::reset || what.what == kind::close;
  if (!is_harmless) guarantees_.before(what);
  if (what.what == kind::cut || what.what == kind::refuse || what.what == kind::unroute)
    return cut(what);
  if (what.what == kind::link)
    return cluster_.network.add_link(what.targets, what.other, what.link);
  if (what.what == kind::heal) {
    tally_.add("heals");
    return cluster_.faults.heal(cluster_.world.now());
  }
  for (const member_id which : what.targets.members(scenario_.member_count))
    perform_on(what, which);
}

void simulation::perform_on(const scenario_action& what, member_id which) {
  // The target of a force-leave has usually stopped.
  if (what.what == kind::force_leave) return force_leave(what.other, which);
  const bool runs = cluster_.running(which);
  // Restarting a running member or crashing a stopped one has no effect.
  const bool starts = what.what == kind::restart || what.what == kind::start;
  if (runs == starts) return;
  tally_.add(plural_of(what.what));
  if (what.disturbs() && what.what != kind::crash && what.what != kind::power_off &&
      what.what != kind::reset && what.what != kind::close)
    guarantees_.on_command();
  swim::update_command change{};
  switch (what.what) {
    case kind::crash:
    case kind::power_off:
      history_.crashed(which, cluster_.at(which).machine().self()->epoch);
      return cluster_.stop(
          which, what.what == kind::crash ? presence::port_closed : presence::unreachable);
    case kind::loss_in:
    case kind::loss_out:
      return set_loss(what, which);
    case kind::pause:
      return cluster_.pause(which, *what.length);
    case kind::stutter:
      return cluster_.stutter(which, what.awake, what.asleep, *what.length);
    case kind::throttle:
      return cluster_.throttle(which, what.awake, what.awake + what.asleep, *what.length);
    case kind::block:
      return cluster_.block(which, *what.length);
    case kind::start:
    case kind::restart:
      return start(which, what.flag, what.misconfig);
    case kind::readdress:
      cluster_.faults.disturb(cluster_.world.now(), which);
      return cluster_.readdress(which, !what.flag);
    case kind::stale_flows:
      cluster_.faults.disturb(cluster_.world.now(), which);
      return cluster_.network.make_flows_stale(which, cluster_.size());
    case kind::reset:
    case kind::close:
      return cluster_.streams.end_all(which, what.what == kind::close);
    case kind::leave:
      return cluster_.leave(which);
    case kind::set_weight:
      return cluster_.set_weight(which, what.weight);
    case kind::metadata:
      change.metadata = what.text;
      return cluster_.update(which, std::move(change));
    case kind::uncordon:
      return cluster_.uncordon(which);
    case kind::drain:
      return cluster_.set_phase(which, member_phase::draining);
    case kind::health:
      return cluster_.set_health(which, what.flag);
    case kind::broadcast:
      return cluster_.broadcast(which, what.text);
    case kind::force_leave:
    case kind::cut:
    case kind::refuse:
    case kind::unroute:
    case kind::link:
    case kind::heal:
      return;
  }
}

void simulation::force_leave(const member_set& by, member_id which) {
  guarantees_.on_command();
  for (const member_id holder : by.members(scenario_.member_count)) {
    const auto held = views_.of(holder, which);
    if (held && (held->state == member_state::failed || held->state == member_state::suspect))
      tally_.add("forgets");
    cluster_.force_leave(holder, which);
  }
}

void simulation::cut(const scenario_action& what) {
  tally_.add(plural_of(what.what));
  auto& faults = cluster_.faults;
  const passage instead = what.what == kind::cut      ? passage::dropped
                          : what.what == kind::refuse ? passage::rejected
                                                      : passage::no_route;
  const auto one_way = [&](const member_set& from, const member_set& to) {
    return faults.cut(cluster_.world.now(), from, to, what.protocol, instead);
  };
  std::vector<faults::cut_handle> made{one_way(what.targets, what.other)};
  if (what.flag) made.push_back(one_way(what.other, what.targets));
  if (!what.length) return;
  cluster_.world.after(*what.length, [this, made] {
    for (const auto handle : made)
      cluster_.faults.end_cut(cluster_.world.now(), handle);
  });
}

void simulation::set_loss(const scenario_action& what, member_id which) {
  const auto set = [this, in = what.what == kind::loss_in, which](ppm loss) {
    const time_point now = cluster_.world.now();
    in ? cluster_.faults.set_loss_in(now, which, loss)
       : cluster_.faults.set_loss_out(now, which, loss);
  };
  set(what.loss);
  const std::uint32_t change = ++loss_changes_[which];
  if (!what.length) return;
  cluster_.world.after(*what.length, [this, set, which, change] {
    if (loss_changes_[which] == change) set(0);  // Otherwise a later action has overridden it.
  });
}

std::vector<base::duration> simulation::disturbances() const {
  std::vector<base::duration> times;
  for (const scenario_action& what : scenario_.actions) {
    if (!what.disturbs()) continue;
    times.push_back(what.at);
    if (what.length) times.push_back(what.at + *what.length);
  }
  if (!scenario_.formed) {
    times.push_back(scenario_.start_apart * static_cast<std::int64_t>(scenario_.member_count - 1));
  }
  std::sort(times.begin(), times.end());
  times.erase(std::unique(times.begin(), times.end()), times.end());
  return times;
}

result simulation::report() {
  result out;
  out.scenario = scenario_.name;
  out.seed = seed_;
  out.masked = scenario_.masked;
  out.virtual_s = in_seconds(cluster_.world.elapsed());
  out.converged = views_.agreed();
  const auto times = disturbances();
  const time_point last = world_begin + (times.empty() ? duration::zero() : times.back());
  if (const auto since = history_.agreed_since()) {
    out.agree_s = in_seconds(std::max(*since - last, duration::zero()));
  }
  for (const crash_record& history : history_.crashes()) {
    result::crash entry{history.member, in_seconds(history.at - world_begin), {}, {}};
    if (history.first) entry.first_s = in_seconds(*history.first);
    if (history.last && history.complete) entry.all_s = in_seconds(*history.last);
    out.crashes.push_back(entry);
  }
  std::set<member_id> observers;
  for (const false_failure& item : history_.false_failures())
    observers.insert(item.observer);
  out.false_failures = history_.false_failures().size();
  out.false_failure_observers = observers.size();
  for (const auto one :
       {event_kind::joined, event_kind::updated, event_kind::suspected, event_kind::recovered,
        event_kind::failed, event_kind::left, event_kind::isolated, event_kind::declared_failed}) {
    out.events[std::string(to_string(one))] = history_.events(one);
  }
  out.max_fingerprints = history_.max_distinct_rings();
  for (member_id which = 1; which <= scenario_.member_count; ++which)
    if (cluster_.running(which)) out.ring_versions.add(cluster_.at(which).published().versions);
  out.packets_per_s = traffic_.packets();
  out.bytes_per_s = traffic_.bytes();
  out.largest_datagram = cluster_.largest_datagram();
  out.disagreement_s = disagreement_.integral();
  out.expectations = expectations_.conclude();
  out.violations = cluster_.broken.list();
  out.violation_count = cluster_.broken.count();
  out.trace = cluster_.trace.hash();
  out.counters = tally_.all();
  out.counters["merges"] = views_.revivals();
  out.counters["checks"] = checkers_.checks();
  out.counters["rings_built"] = disagreement_.rings_built();
  out.counters["steps"] = cluster_.world.steps();
  return out;
}

}  // namespace lifering::sim
