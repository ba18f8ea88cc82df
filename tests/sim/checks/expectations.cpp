#include "sim/checks/expectations.hpp"

#include <algorithm>
#include <cstdio>
#include <utility>

namespace lifering::sim {
namespace {

using wanted = expectation::kind;

std::string with_places(double value) {
  char text[48];
  std::snprintf(text, sizeof text, "%.3f", value);
  return text;
}

std::string about(member_id member) {
  return name_of(member);
}

bool is_everywhere(wanted what) {
  return what == wanted::failed_everywhere || what == wanted::left_everywhere ||
         what == wanted::joined_everywhere || what == wanted::known_everywhere ||
         what == wanted::drained_everywhere || what == wanted::serving_everywhere;
}

time_point moment(base::duration since_begin) {
  return world_begin + since_begin;
}

}  // namespace

expectations::expectations(const scenario& from, run_data run,
                           std::vector<base::duration> disturbances)
    : scenario_(from),
      run_(run),
      disturbances_(std::move(disturbances)),
      started_(run.world.size() + std::size_t{1}) {
  for (item_id i = 0; i < from.expectations.size(); ++i) {
    const expectation& item = from.expectations[i];
    if (is_everywhere(item.what) || item.what == wanted::delivered_everywhere ||
        item.what == wanted::ready) {
      run_.world.world.at(moment(item.moment + item.within), [this, i] { evaluate_now(i); });
    }
    const bool counts_from =
        item.what == wanted::disagreement_at_most || item.what == wanted::ring_versions_at_most ||
        item.what == wanted::packets_at_most || item.what == wanted::bytes_at_most ||
        item.what == wanted::link_packets_at_most || item.what == wanted::tcp_probes_at_most;
    if (counts_from) {
      run_.world.world.at(moment(item.moment), [this, i] { baselines_[i] = take_snapshot(); });
    }
    if (item.what == wanted::one_event_everywhere || item.what == wanted::changes_at_most ||
        item.what == wanted::no_failures_of) {
      for (const member_id target : item.targets.members(run_.world.size()))
        run_.history.note_events_about(target);
    }
    if (item.what == wanted::health_at_most) worst_health_[i] = 0;
  }
}

void expectations::on_started(member_id which) {
  started_[which] = run_.world.world.now();
}

void expectations::on_step(member_id at, const swim::packet*) {
  if (worst_health_.empty() || !run_.world.running(at)) return;
  const std::uint64_t health = run_.world.at(at).machine().local_health();
  for (auto& [which, worst] : worst_health_)
    if (run_.world.world.elapsed() >= scenario_.expectations[which].moment) {
      worst = std::max(worst, health);
    }
}

std::vector<expectation_result> expectations::conclude() {
  std::vector<expectation_result> result;
  for (item_id i = 0; i < scenario_.expectations.size(); ++i) {
    expectation_result found = evaluate(i);
    found.line = scenario_.expectations[i].line;
    found.text = to_text(scenario_.expectations[i]).substr(std::string_view("expect ").size());
    result.push_back(std::move(found));
  }
  return result;
}

expectation_result expectations::evaluate(item_id which) {
  const expectation& item = scenario_.expectations[which];
  switch (item.what) {
    case wanted::agree:
      return evaluate_agreement(item);
    case wanted::no_false_failures:
    case wanted::no_suspicions:
      return evaluate_absence(item);
    case wanted::no_failures_of:
      return evaluate_failures(item);
    case wanted::failed_everywhere:
    case wanted::left_everywhere:
    case wanted::joined_everywhere:
    case wanted::drained_everywhere:
    case wanted::serving_everywhere:
    case wanted::known_everywhere:
    case wanted::delivered_everywhere:
    case wanted::ready:
      return early_[which];
    case wanted::one_event_everywhere:
    case wanted::changes_at_most:
      return evaluate_events(item);
    case wanted::ring_versions_at_most:
    case wanted::disagreement_at_most:
    case wanted::entries_at_most:
    case wanted::packets_at_most:
    case wanted::bytes_at_most:
    case wanted::link_packets_at_most:
    case wanted::tcp_probes_at_most:
    case wanted::health_at_most:
    case wanted::dampings_at_most:
      return evaluate_amount(which);
    case wanted::isolated:
      return evaluate_isolation(item);
  }
  return {};
}

expectation_result expectations::evaluate_agreement(const expectation& item) const {
  const auto later = std::upper_bound(disturbances_.begin(), disturbances_.end(), item.moment);
  const base::duration next = later == disturbances_.end() ? scenario_.until + duration{1} : *later;
  const time_point from = moment(std::min(item.moment + item.within, next - duration{1}));
  expectation_result result;
  result.met = run_.history.agreed_throughout(from, moment(next));
  if (result.met) {
    // How long it really took: the start of the stretch of agreement that `from` lies in.
    time_point since = moment(item.moment);
    for (const auto& agreement_change : run_.history.agreement_changes())
      if (agreement_change.at <= from && agreement_change.agreed)
        since = std::max(since, agreement_change.at);
    result.detail = "agreed after " + to_string(since - moment(item.moment));
  } else if (run_.history.agreed_at(from)) {
    result.detail = "agreed in time, but not throughout";
  } else {
    for (const auto& agreement_change : run_.history.agreement_changes())
      if (agreement_change.agreed && agreement_change.at > from) {
        result.detail = "agreed only after " + to_string(agreement_change.at - moment(item.moment));
        return result;
      }
    result.detail = "no agreement by the end; distinct views now: " +
                    std::to_string(run_.from_events.distinct_views());
  }
  return result;
}

expectation_result expectations::evaluate_absence(const expectation& item) const {
  const time_point after = moment(item.moment);
  const auto& failures = run_.history.false_failures();
  if (item.what == wanted::no_suspicions) {
    const auto& times = run_.history.suspicions();
    const auto count =
        std::count_if(times.begin(), times.end(), [&](time_point at) { return at >= after; });
    return {0, {}, count == 0, std::to_string(count) + " suspicions"};
  }
  const auto is_after = [after](const false_failure& one) { return one.at >= after; };
  const auto count = std::count_if(failures.begin(), failures.end(), is_after);
  std::string detail = std::to_string(count) + " false failures";
  const auto first = std::find_if(failures.begin(), failures.end(), is_after);
  if (first != failures.end()) {
    detail += ", the first at " + to_string(first->at - world_begin) + ": " + about(first->target) +
              " at " + about(first->observer);
  }
  return {0, {}, count == 0, detail};
}

/// Among the listed members no failure is excused; at other observers the usual excuses apply.
expectation_result expectations::evaluate_failures(const expectation& item) const {
  const time_point after = moment(item.moment);
  const auto broken = [](member_id target, member_id by, time_point at) {
    const std::string when = to_string(at - world_begin);
    return expectation_result{
        0, {}, false, about(by) + " declared " + about(target) + " failed at " + when};
  };
  for (const auto& one : run_.history.noted()) {
    if (one.kind == event_kind::failed && one.at >= after && item.targets.contains(one.target) &&
        item.targets.contains(one.observer)) {
      return broken(one.target, one.observer, one.at);
    }
  }
  for (const auto& one : run_.history.false_failures()) {
    if (one.at >= after && item.targets.contains(one.target)) {
      return broken(one.target, one.observer, one.at);
    }
  }
  return {0, {}, true, "none of them failed"};
}

expectation_result expectations::evaluate_amount(item_id which) const {
  const expectation& item = scenario_.expectations[which];
  double seen = 0;
  auto limit = static_cast<double>(item.limit);
  const auto base = baselines_.find(which);
  const snapshot from = base == baselines_.end() ? snapshot{} : base->second;
  const auto& sent = run_.sent.so_far();
  const auto seconds = static_cast<double>(sent.member_seconds - from.sent.member_seconds);
  if (item.what == wanted::entries_at_most) {
    seen = static_cast<double>(run_.history.max_entries());
  } else if (item.what == wanted::health_at_most) {
    seen = static_cast<double>(worst_health_.at(which));
  } else if (item.what == wanted::dampings_at_most) {
    seen = static_cast<double>(run_.counted.all()["flap_dampings"]);
  } else if (item.what == wanted::disagreement_at_most) {
    seen = run_.rings.integral() - from.disagreement;
    limit = std::chrono::duration<double>(item.within).count();
  } else if (item.what == wanted::packets_at_most) {
    seen = seconds > 0 ? static_cast<double>(sent.packets - from.sent.packets) / seconds : 0;
  } else if (item.what == wanted::bytes_at_most) {
    seen = seconds > 0 ? static_cast<double>(sent.bytes - from.sent.bytes) / seconds : 0;
  } else if (item.what == wanted::link_packets_at_most) {
    seen = static_cast<double>(take_snapshot().on_links - from.on_links) /
           std::chrono::duration<double>(scenario_.until - item.moment).count();
  } else if (item.what == wanted::tcp_probes_at_most) {
    const snapshot now = take_snapshot();
    seen = 100.0 * static_cast<double>(now.tcp_probes - from.tcp_probes) /
           static_cast<double>(now.probes - from.probes);
  } else {
    distribution versions;
    for (member_id member = 1; member <= run_.world.size(); ++member) {
      if (!counts_view_of(member, moment(item.moment))) continue;
      const auto before = member < from.versions.size() ? from.versions[member] : 0;
      versions.add(run_.world.at(member).published().versions - before);
    }
    seen = static_cast<double>(versions.percentile(95));
  }
  return {0, {}, seen <= limit, with_places(seen)};
}

expectation_result expectations::evaluate_events(const expectation& item) const {
  const member_id count = run_.world.size();
  std::map<std::pair<member_id, member_id>, std::uint64_t> events;
  for (const auto& one : run_.history.noted()) {
    if (one.at < moment(item.moment) || one.observer == one.target) continue;
    if (one.kind == event_kind::suspected || one.kind == event_kind::recovered) continue;
    if (item.what == wanted::changes_at_most && one.kind == event_kind::updated) continue;
    ++events[{one.observer, one.target}];
  }
  std::uint64_t most = 0;
  for (const member_id target : item.targets.members(count)) {
    for (member_id at = 1; at <= count; ++at) {
      if (at == target || item.targets.contains(at) || !counts_view_of(at, moment(item.moment)))
        continue;
      const std::uint64_t seen = events[{at, target}];
      most = std::max(most, seen);
      if (item.what == wanted::one_event_everywhere ? seen != 1 : seen > item.limit) {
        return {0,
                {},
                false,
                about(at) + " had " + std::to_string(seen) + " events about " + about(target)};
      }
    }
  }
  return {0, {}, true, "at most " + std::to_string(most) + " events at one member"};
}

expectation_result expectations::evaluate_isolation(const expectation& item) const {
  for (const member_id member : item.targets.members(run_.world.size())) {
    const auto at = run_.history.isolated_at(member);
    if (!at || *at < moment(item.moment) || *at > moment(item.moment + item.within)) {
      return {0,
              {},
              false,
              about(member) + (at ? " reported isolation at " + to_string(*at - world_begin)
                                  : std::string(" never reported isolation"))};
    }
  }
  return {0, {}, true, {}};
}

/// Whether a member's view counts: it has run since then, and is neither stalled nor leaving. A
/// throttled member counts although it is paused most of the time.
bool expectations::counts_view_of(member_id which, time_point since) const {
  return run_.world.running(which) &&
         (!run_.world.hosts.is_stalled(which) || run_.world.is_throttled(which)) &&
         !run_.world.at(which).stopping() && started_[which] <= since;
}

void expectations::evaluate_now(item_id which) {
  const expectation& item = scenario_.expectations[which];
  if (item.what == wanted::delivered_everywhere) {
    early_[which] = evaluate_deliveries(which);
    return;
  }
  expectation_result result{0, {}, true, {}};
  std::uint64_t missed = 0;
  for (const member_id target : item.targets.members(run_.world.size())) {
    if (item.what == wanted::ready) {
      const bool is_ready =
          run_.world.running(target) && run_.world.at(target).published().is_ready();
      if (!is_ready && missed++ == 0) result.detail = about(target) + " is not ready";
      continue;
    }
    for (member_id at = 1; at <= run_.world.size(); ++at) {
      if (at == target || !counts_view_of(at, moment(item.moment))) continue;
      const std::string mismatch = missing(item, at, target);
      if (mismatch.empty()) continue;
      if (missed++ == 0) result.detail = about(at) + ": " + about(target) + " " + mismatch;
    }
  }
  result.met = missed == 0;
  if (missed > 1) result.detail += ", and " + std::to_string(missed - 1) + " more";
  early_[which] = result;
}

std::string expectations::missing(const expectation& item, member_id at, member_id target) const {
  const auto view_entry = run_.from_events.of(at, target);
  const std::string state = view_entry ? std::string(to_string(view_entry->state)) : "unknown";
  switch (item.what) {
    case wanted::failed_everywhere:
      return view_entry && view_entry->state == member_state::failed ? "" : "is " + state;
    case wanted::left_everywhere:
      return view_entry && view_entry->state == member_state::left ? "" : "is " + state;
    default:
      break;
  }
  if (!run_.world.running(target)) return "doesn't run";
  const auto& own = run_.world.pool.intern(run_.world.at(target).machine().self());
  if (!view_entry || !view_entry->present()) return "is " + state;
  if (view_entry->record->value->epoch != own.value->epoch) return "is listed with an older epoch";
  if (item.what == wanted::known_everywhere && view_entry->record->content != own.content) {
    return "is listed with outdated data";
  }
  const member_phase phase = view_entry->record->value->phase;
  if ((item.what == wanted::drained_everywhere && phase != member_phase::draining) ||
      (item.what == wanted::serving_everywhere && phase != member_phase::serving))
    return "is " + std::string(to_string(phase));
  return {};
}

expectation_result expectations::evaluate_deliveries(item_id which) const {
  const expectation& item = scenario_.expectations[which];
  const auto found = run_.history.deliveries().find(item.text);
  member_set origin;
  for (const auto& what : scenario_.actions)
    if (what.what == scenario_action::kind::broadcast && what.text == item.text)
      origin = what.targets;
  for (member_id at = 1; at <= run_.world.size(); ++at) {
    if (origin.contains(at) || !counts_view_of(at, moment(item.moment))) continue;
    const std::uint32_t times = found == run_.history.deliveries().end() ? 0 : found->second[at];
    if (times != 1) {
      return {
          0, {}, false, about(at) + " received the broadcast " + std::to_string(times) + " times"};
    }
  }
  return {0, {}, true, {}};
}

expectations::snapshot expectations::take_snapshot() const {
  snapshot result;
  result.disagreement = run_.rings.integral();
  result.sent = run_.sent.so_far();
  result.on_links = run_.world.network.counters().on_links;
  counts counted = run_.counted.all();
  result.probes = counted["probes"];
  result.tcp_probes = counted["stream_probes"];
  for (member_id member = 0; member <= run_.world.size(); ++member)
    result.versions.push_back(
        member != 0 && run_.world.running(member) ? run_.world.at(member).published().versions : 0);
  return result;
}

}  // namespace lifering::sim
