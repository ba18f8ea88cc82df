#include "cache/group/admission.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

namespace lifering::cache_detail {
namespace {

/// A crash is remembered for this many times reconnect_time(). With the default settings, the
/// product is one minute.
constexpr int crash_memory_factor = 12;

}  // namespace

void admission::on_foreign_view(const view& peer_view) {
  const auto is_in_reach = [&](const node_record& each) { return routes_.reaches(each.id); };
  const bool reaches_most =
      2 * std::ranges::count_if(peer_view.members, is_in_reach) > std::ssize(peer_view.members);
  if (std::exchange(requests_admission_, reaches_most) || !reaches_most) return;
  for (const node_record& each : peer_view.members)
    routes_.schedule_report(each.id);
}

bool admission::consider_join(node_id newcomer, const report& peer_report) {
  if (!peer_report.requests_admission) return false;
  note_crashes();
  const node_record* record = peer_report.current.find(newcomer);
  const bool is_crash_looping = record != nullptr && crashes_.count(record->name) >= 2;
  const instant from = context_.now + (is_crash_looping ? context_.reconnect_time() : duration{});
  applicant& known = applicants_.try_emplace(newcomer, applicant{from}).first->second;
  known.was_deferred = !view_.settled() || context_.now < known.admitted_from;
  return !known.was_deferred;
}

void admission::advance() {
  note_crashes();
  std::erase_if(applicants_, [&](const auto& each) {
    return !routes_.reaches(each.first) || view_.contains(each.first);
  });
  if (!view_.settled()) return;
  for (auto& [id, each] : applicants_) {
    if (context_.now >= each.admitted_from && std::exchange(each.was_deferred, false))
      routes_.request_report(id);
  }
}

void admission::note_crashes() {
  std::erase_if(crashes_, [&](const auto& each) {
    return context_.now >= each.second + crash_memory_factor * context_.reconnect_time();
  });
  if (std::exchange(seen_round_, view_.current().round) == view_.current().round) return;
  for (auto& [id, name] : std::exchange(non_leaving_members_, {})) {
    if (!view_.contains(id)) crashes_.emplace(std::move(name), context_.now);
  }
  for (const node_record& each : view_.current().members) {
    if (each.leaving) {
      // Forget the crashes of a member that leaves in an orderly way. A fixed version that is then
      // started under its name is admitted without delay.
      crashes_.erase(each.name);
    } else {
      non_leaving_members_.emplace(each.id, each.name);
    }
  }
}

}  // namespace lifering::cache_detail
