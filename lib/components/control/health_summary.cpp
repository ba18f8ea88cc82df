#include "control/health_summary.hpp"

#include <algorithm>
#include <cctype>
#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <string_view>

#include "base/text.hpp"

namespace lifering::control {
namespace {

std::string capitalized(std::string text) {
  text[0] = static_cast<char>(std::toupper(static_cast<unsigned char>(text[0])));
  return text;
}

void warn_of_state_at_risk(health_report& health) {
  std::vector<std::string> losses;
  std::vector<std::string> unprotected;
  for (const auto& [name, condition] : health.conditions) {
    if (condition.loss_age) {
      const auto seconds = condition.loss_age->count();
      const std::string age =
          seconds < 60 ? std::to_string(seconds) + " s" : std::to_string(seconds / 60) + " min";
      losses.push_back(base::quoted_name(name) + " (" + age + " ago)");
    }
    if (condition.unprotected_keys > 0)
      unprotected.push_back(base::quoted_name(name) + " (" +
                            base::with_noun(condition.unprotected_keys, "key") + ')');
  }
  if (!losses.empty())
    health.warnings.push_back(
        {"State may have been lost.", "state may have been lost on " + base::list(losses)});
  if (!unprotected.empty())
    health.warnings.push_back(
        {"Some state has no backup.", "state has no backup on " + base::list(unprotected)});
}

/// Warns if two members that own keys could both keep their quorum in a partition. That is no
/// fault, since a rollout's surge can cause it, and a rollout is the remedy.
void warn_of_outgrown_quorum(health_report& health) {
  std::size_t present = 0;
  std::vector<unsigned> quorums;
  for (const member& each : health.members) {
    if (each.weight.owns_nothing()) continue;
    ++present;
    const auto found = health.conditions.find(each.name);
    if (found != health.conditions.end() && found->second.quorum)
      quorums.push_back(std::max(*found->second.quorum, 1U));
  }
  std::ranges::sort(quorums);
  // A quorum of 1 only lets a member start alone.
  if (quorums.size() < 2 || quorums.back() == 1 || quorums[0] + quorums[1] > present) return;
  const std::string cause = quorums[0] == 1
                                ? "some members have no quorum"
                                : "a quorum of " + std::to_string(quorums[0]) +
                                      " is no majority of " + base::with_noun(present, "member");
  health.warnings.push_back(
      {"The quorum is too low.", "both sides of a partition could serve, because " + cause +
                                     "; unless this is a rollout, set the quorum to " +
                                     std::to_string(present / 2 + 1) + " on all members"});
}

/// Quotes a few of the members that report a warning, and no report twice. The longest reports come
/// first, so that a warning which all members share doesn't hide one member's additional warning.
void quote_warnings(health_report& health) {
  constexpr std::size_t max_reports = 3;
  std::multimap<std::size_t, std::string, std::greater<>> by_length;
  std::set<std::string_view> seen;
  for (const auto& [name, condition] : health.conditions) {
    const std::string& report = condition.component_reports;
    if (condition.has_warning && seen.insert(report).second)
      by_length.emplace(report.size(),
                        base::quoted_name(name) + " reports " + base::in_one_line(report));
  }
  std::size_t count = 0;
  for (const auto& [length, quote] : by_length)
    if (++count <= max_reports) health.warnings.push_back({"A member reports a warning.", quote});
}

std::string joined_texts(const auto& items) {
  std::string text;
  for (const auto& each : items)
    text += (text.empty() ? "" : "; ") + each.text;
  return text + '.';
}

/// Writes the headline, and the first sentences of the summary.
void write_verdict(health_report& health) {
  const std::string count = std::to_string(health.members.size());
  const std::string present =
      " (" + base::with_noun(health.members.size(), "member") + " present): ";
  warn_of_state_at_risk(health);
  if (!health.faults.empty()) {
    health.headline = capitalized(health.headline);
    health.summary = "Unhealthy" + present + joined_texts(health.faults);
    // The other warnings may be mere effects of the faults.
    if (health.warnings.empty()) return;
    health.headline += ' ' + health.warnings.front().headline;
    health.summary += ' ' + capitalized(joined_texts(health.warnings));
    return;
  }
  warn_of_outgrown_quorum(health);
  quote_warnings(health);
  if (!health.warnings.empty()) {
    health.headline = health.warnings.front().headline;
    health.summary = "Warning" + present + joined_texts(health.warnings);
  } else if (!health.unheard.empty()) {
    const std::string heard = std::to_string(health.members.size() - health.unheard.size());
    health.summary = health.headline = "No faults found on " + heard + " of " + count + " members.";
  } else {
    health.headline = (count == "2" ? "Both" : "All " + count) + " members agree.";
    health.summary = "Healthy: all " + count + " members respond and agree on the ring (checksum " +
                     health.fingerprint + ").";
  }
  if (!health.unheard.empty())
    health.summary += " No health report from: " + base::name_list(health.unheard) + '.';
}

}  // namespace

void summarize(health_report& health, const std::vector<std::string>& notes) {
  write_verdict(health);
  std::string& text = health.summary;
  if (const std::size_t lost = health.lost.size(); lost > 0) {
    if (health.faults.empty())
      health.headline +=
          ' ' + std::to_string(lost) + (lost == 1 ? " is missing." : " are missing.");
    text += " Failed and not replaced: " + base::name_list(health.lost) + '.';
  }
  std::map<std::string, member_names> not_serving;
  for (const member& each : health.members) {
    if (each.phase == member_phase::serving) continue;
    const bool lacks_quorum = std::ranges::binary_search(health.below_quorum, each.name);
    not_serving[lacks_quorum ? "no quorum" : std::string(to_string(each.phase))].push_back(
        each.name);
  }
  for (const auto& [reason, names] : not_serving)
    text += " Not serving: " + base::name_list(names) + " (" + reason + ").";
  if (!health.moving.empty()) text += " Moving data: " + base::name_list(health.moving) + '.';
  for (const std::string& sentence : notes)
    text += ' ' + sentence;
  for (const std::string& sentence : health.advice)
    text += ' ' + sentence;
}

}  // namespace lifering::control
