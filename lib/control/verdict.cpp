#include "control/verdict.hpp"

#include <algorithm>
#include <cctype>
#include <iterator>
#include <set>
#include <sstream>

#include "base/integer_log.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// A sentence for each ring that has far too few segments for its members. That is no fault, but
/// the shares are uneven, and only a new cluster or group can have another number.
std::vector<std::string> advise_on_rings(const placement_options& placement,
                                         const member_list& members) {
  std::vector<std::string> sentences;
  const auto advise = [&sentences](const std::string& ring, const std::string& parts, unsigned bits,
                                   std::size_t count, const char* option, unsigned good_bits) {
    if (good_bits <= bits) return;
    sentences.push_back(ring + " has " + std::to_string(1u << bits) + ' ' + parts + " for " +
                        std::to_string(count) + " members, so their shares are uneven. " + option +
                        " = " + std::to_string(good_bits) +
                        " would suit them; see \"Large clusters\" in the guide.");
  };
  std::size_t serving = 0;
  std::map<std::pair<std::string, unsigned>, std::size_t> holders;
  for (const member& each : members) {
    if (each.takes_keys()) ++serving;
    for (const auto& [ring, claims] : each.claims)
      if (claims.segment_bits != 0 && each.takes_keys(ring)) ++holders[{ring, claims.segment_bits}];
  }
  if (placement.kind == placement_kind::slots && (1u << placement.segments) < 100 * serving) {
    advise("The ring", "segments", placement.segments, serving, "placement.segments",
           std::min(base::ceil_log2(250 * serving), 22u));
  }
  for (const auto& [group, count] : holders) {
    if ((1u << group.second) >= 10 * count) continue;
    advise("The group " + base::quoted(group.first), "shards", group.second, count, "shard_bits",
           std::min(base::ceil_log2(100 * count), 16u));
  }
  return sentences;
}

/// The members that we or any peer miss, by their state. No single member can tell alone: it may
/// have started after the failure, or may not have heard from the failed member for so long that it
/// takes an earlier newcomer for the replacement.
std::map<member_state, member_names> missed_members(const cluster& asker, const survey& heard,
                                                    absence counted) {
  std::set<std::string> marks;
  for (const auto& each : absent_members(asker, counted))
    marks.insert(missing_mark(each));
  for (const auto& [name, answer] : heard.answers) {
    if (answer.missing.empty() || name == asker.name()) continue;
    std::istringstream words(answer.missing);
    marks.insert(std::istream_iterator<std::string>(words), {});
  }
  std::map<member_state, member_names> missed;
  for (const auto& each : monitor(asker).tombstones())
    if (marks.contains(missing_mark(each))) missed[each.state].push_back(each.name);
  return missed;
}

void add_fault(verdict& to, const char* cause, member_names members, const std::string& phrase,
               const std::string& detail = {}) {
  if (to.faults.empty()) to.headline = phrase + '.';
  for (const std::string& name : members)
    to.unhealthy.try_emplace(name, cause);
  to.faults.push_back(
      {cause, std::move(members), phrase + (detail.empty() ? "" : " (" + detail + ')')});
}

/// Adds a fault whose phrase begins with the names of its members, if there are any.
void add_fault_of(verdict& to, const char* cause, const member_names& members, const char* of_one,
                  const char* of_several, const std::string& detail = {}) {
  if (members.empty()) return;
  add_fault(to, cause, members,
            base::name_list(members) + (members.size() == 1 ? of_one : of_several), detail);
  if (to.faults.size() == 1 && members.size() > 3)
    to.headline = std::to_string(members.size()) + " members" + of_several + '.';
}

/// Adds the faults that members report about themselves. Ours are read now, not from the survey.
void add_conditions(verdict& to, const cluster& asker, const survey& heard) {
  const member_answer ours = own_condition(asker);
  const auto add = [&](char mark, const char* cause, const char* of_one, const char* of_several) {
    constexpr std::size_t reports_max = 3;
    member_names names;
    std::set<std::string_view> quoted;
    std::string reports;
    for (const member& each : to.members) {
      const auto said = heard.answers.find(each.name);
      if (said == heard.answers.end() && each.name != asker.name()) continue;
      const member_answer& answer = each.name == asker.name() ? ours : said->second;
      if (answer.marks.find(mark) == std::string::npos) continue;
      names.push_back(each.name);
      // A report is quoted once, with its member's first fault.
      if (quoted.size() == reports_max || answer.services.empty() ||
          to.unhealthy.contains(each.name) || !quoted.insert(answer.services).second)
        continue;
      reports += (reports.empty() ? "" : "; ") + base::quoted(each.name) + " reports " +
                 base::in_one_line(answer.services);
    }
    add_fault_of(to, cause, names, of_one, of_several, reports);
  };
  add(member_answer::exhausted, "exhausted",
      " is out of file descriptors, so raise its limit or restart it",
      " are out of file descriptors, so raise their limits or restart them");
  add(member_answer::degraded, "degraded", " has a degraded service", " have degraded services");
  add(member_answer::unsettled, "unsettled", " is moving data or can't serve it",
      " are moving data or can't serve it");
}

/// Adds the faults that a survey has found between members, as far as those are still present.
void add_disagreements(verdict& to, const survey& heard) {
  member_names differing = heard.differing;
  std::erase_if(differing, [&to](const std::string& name) { return !to.members.find(name); });
  add_fault_of(to, "differing", differing, " has another view than this member",
               " have other views than this member",
               heard.is_changing ? "while the cluster keeps changing" : "");
  const auto& path = heard.blocked;
  if (!path || !to.members.find(path->from) || !to.members.find(path->to)) return;
  add_fault(to, "blocked", {path->to, path->from},
            path->protocol + " is blocked between " + base::quoted(path->from) + " and " +
                base::quoted(path->to));
}

/// Writes the headline and the summary.
void describe(verdict& made, const survey& heard) {
  const std::string count = std::to_string(made.members.size());
  std::string& text = made.summary;
  if (!made.faults.empty()) {
    made.headline[0] = static_cast<char>(std::toupper(made.headline[0]));
    text = "Unhealthy, with " + count + " present";
    for (const fault& each : made.faults)
      text += (&each == made.faults.data() ? ": " : "; ") + each.text;
    text += '.';
  } else if (heard.members.empty()) {
    made.headline = text = "No fault is known, but the members have yet to answer.";
  } else {
    made.headline = (count == "2" ? "Both" : "All " + count) + " members agree.";
    text = "Healthy: all " + count + " members answer, and agree on the ring " + made.fingerprint +
           (made.ring.empty() ? "" : " of " + base::quoted(made.ring)) + '.';
  }
  std::map<member_phase, member_names> idle;
  for (const member& each : made.members)
    if (each.phase != member_phase::serving) idle[each.phase].push_back(each.name);
  for (const auto& [phase, names] : idle)
    text += " Not serving: " + base::name_list(names) + " (" + std::string(to_string(phase)) + ").";
  for (const std::string& sentence : heard.balancer)
    text += ' ' + sentence;
  for (const std::string& sentence : made.advice)
    text += ' ' + sentence;
}

}  // namespace

verdict judge(cluster& asker, const survey& heard, const member_list& members, absence counted) {
  const options& settings = monitor(asker).settings();
  verdict made;
  made.members = members;
  made.ring = default_ring_of(asker);
  const ring_snapshot ring = routing(asker, made.ring).snapshot();
  made.fingerprint = fingerprint_text(ring.fingerprint());
  made.advice = advise_on_rings(settings.placement, members);

  const std::string out_of_touch = extension(asker).reason_out_of_touch();
  const bool is_out_of_touch = !out_of_touch.empty() && out_of_touch != "alone";
  const std::string join_problem = base::in_one_line(heard.join_problem);
  if (is_out_of_touch)
    add_fault(made, "out_of_touch", {asker.name()}, "this member is " + out_of_touch, join_problem);

  for (const auto& [name, remaining] : extension(asker).hold_downs())
    add_fault(made, "held_down", {name},
              base::quoted(name) + " is " + describe_hold_down(remaining));
  auto missed = missed_members(asker, heard, counted);
  made.left = missed[member_state::left];
  add_fault_of(made, "failed", missed[member_state::failed], " has failed", " have failed");
  member_names silent = heard.silent;
  std::erase_if(silent, [&](const std::string& name) {
    return !members.find(name) || made.unhealthy.contains(name);
  });
  add_fault_of(made, "silent", silent, " does not answer", " do not answer");
  add_conditions(made, asker, heard);
  add_disagreements(made, heard);

  // Members are counted here instead of testing for connectivity::alone. A seed reports `alone`
  // until its first probe is answered, although others have already joined it.
  if (!is_out_of_touch && members.size() < 2)
    add_fault(made, "alone", {asker.name()}, "this member is alone", join_problem);
  std::size_t weighted = 0;
  member_names waiting;
  for (const member& each : members) {
    if (each.weight.owns_nothing()) continue;
    ++weighted;
    if (each.phase == member_phase::joining) waiting.push_back(each.name);
  }
  if (weighted < settings.bootstrap_expect) {
    add_fault(made, "bootstrap", waiting,
              "only " + std::to_string(weighted) + " of the " +
                  std::to_string(settings.bootstrap_expect) +
                  " members that bootstrap_expect names are present");
  }
  if (ring.size() == 0) add_fault(made, "no_owners", {}, "no member owns keys");
  describe(made, heard);
  return made;
}

member_names verdict::with(std::string_view cause) const {
  member_names names;
  for (const fault& each : faults)
    if (each.cause == cause) names.insert(names.end(), each.members.begin(), each.members.end());
  return names;
}

std::string describe_hold_down(std::chrono::milliseconds remaining) {
  return "held down for another " +
         std::to_string(std::chrono::ceil<std::chrono::seconds>(remaining).count()) +
         " s, because it has failed repeatedly";
}

}  // namespace lifering::control
