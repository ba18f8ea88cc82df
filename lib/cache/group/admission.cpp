#include "cache/group/admission.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

namespace lifering::cache_detail {
namespace {

/// For how many times reconnect_time() a crash counts. That is a minute by default.
constexpr int crash_memory = 12;

}  // namespace

void admission::consider(const view& theirs) {
  const auto is_in_reach = [&](const participant& each) { return routes_.reaches(each.id); };
  const bool reaches_most =
      2 * std::ranges::count_if(theirs.members, is_in_reach) > std::ssize(theirs.members);
  if (std::exchange(asks_, reaches_most) || !reaches_most) return;
  for (const participant& each : theirs.members)
    routes_.schedule_report(each.id);
}

bool admission::admits(session_id newcomer, const report& theirs) {
  if (!theirs.asks_admission) return false;
  note_crashes();
  const participant* record = theirs.current.find(newcomer);
  const bool is_looping = record != nullptr && crashes_.count(record->name) >= 2;
  const instant from = shared_.now + (is_looping ? shared_.reconnect_time() : duration{});
  applicant& known = applicants_.try_emplace(newcomer, applicant{from}).first->second;
  known.is_to_be_asked = !view_.settled() || shared_.now < known.admitted_from;
  return !known.is_to_be_asked;
}

void admission::advance() {
  note_crashes();
  std::erase_if(applicants_, [&](const auto& each) {
    return !routes_.reaches(each.first) || view_.contains(each.first);
  });
  if (!view_.settled()) return;
  for (auto& [id, each] : applicants_) {
    if (shared_.now >= each.admitted_from && std::exchange(each.is_to_be_asked, false))
      routes_.ask_for_report(id);
  }
}

void admission::note_crashes() {
  std::erase_if(crashes_, [&](const auto& each) {
    return shared_.now >= each.second + crash_memory * shared_.reconnect_time();
  });
  if (std::exchange(seen_round_, view_.current().round) == view_.current().round) return;
  for (auto& [id, name] : std::exchange(staying_, {})) {
    if (!view_.contains(id)) crashes_.emplace(std::move(name), shared_.now);
  }
  for (const participant& each : view_.current().members) {
    if (each.leaving) {
      crashes_.erase(each.name);  // A rollout often follows a crash loop, and must not wait.
    } else {
      staying_.emplace(each.id, each.name);
    }
  }
}

}  // namespace lifering::cache_detail
