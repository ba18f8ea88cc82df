#include "handoff/driver/reporter.hpp"

#include <algorithm>
#include <cmath>
#include <utility>

#include "base/text.hpp"

namespace lifering::handoff_detail {
namespace {

std::string what_happened(const notice& event) {
  const std::string subject = base::quoted(event.subject);
  const std::string reason = base::in_one_line(event.reason);
  switch (event.kind) {
    case notice::cause::no_holder:
      return "begins " + base::with_noun(event.count, "segment") +
             " empty, because no member has them.";
    case notice::cause::no_copy:
      return "begins " + base::with_noun(event.count, "segment") +
             " empty, because their holder has failed, and no backup is in reach.";
    case notice::cause::promoted:
      return "continues " + base::with_noun(event.count, "segment") + " from their backups.";
    case notice::cause::bad_object:
      return "lost the object of " + subject + ": " + reason;
    case notice::cause::unsaved:
      return "has no backup of the object of " + subject + ": " + reason;
    case notice::cause::undelivered:
      return "lost " + base::with_noun(event.count, "object") + " for " + subject + ", because " +
             reason + '.';
    case notice::cause::exception:
      return "caught an exception for the key " + subject + " in " + reason;
    default:
      return "dropped " + base::with_noun(event.count, "object") +
             ", because two members had served the same keys.";
  }
}

}  // namespace

void reporter::log(const notice& event, instant now) {
  using enum notice::cause;
  const base::unique_lock lock(mutex_);
  const bool is_lost_segment = event.kind == no_copy || (event.kind == no_holder && has_served_);
  if (is_lost_segment) lost_segments_ += event.count;
  if (is_lost_segment || event.kind == bad_object || event.kind == undelivered ||
      event.kind == duplicates)
    lost_at_ = std::chrono::steady_clock::now();
  if (event.kind != no_holder && event.kind != no_copy && event.kind != promoted)
    return write(event, now);
  if (segments_.empty()) log_at_ = now + milliseconds(1000);
  segments_[event.kind] += event.count;
}

void reporter::write(const notice& event, instant now) {
  const bool is_normal =
      event.kind == notice::cause::no_holder || event.kind == notice::cause::promoted;
  // Runbook: "The handoff map"
  log_(event.kind, is_normal ? log_level::info : log_level::warning, base::time_point(now),
       [&] { return "The handoff map " + base::quoted(name_) + ' ' + what_happened(event); });
}

void reporter::observe(const ring_snapshot& ring, std::string_view self) {
  double total = 0;
  double largest = 0;
  for (const ring_node* const each : ring.nodes()) {
    total += each->weight.thousandths();
    if (each->name != self) largest = std::max<double>(largest, each->weight.thousandths());
  }
  const base::unique_lock lock(mutex_);
  is_on_ring_ = ring.find(self) != nullptr;
  growth_ = total > largest ? total / (total - largest) : 1;
}

void reporter::set_counts(const counters& counts) {
  const base::unique_lock lock(mutex_);
  counts_ = counts;
}

double reporter::spare_capacity() const {
  return static_cast<double>(capacity_) - std::ceil(static_cast<double>(objects_.size()) * growth_);
}

component_report reporter::summarize(const progress& state, member_phase phase, instant now) {
  const base::unique_lock lock(mutex_);
  state_ = state;
  if (state.is_settled || now >= log_at_) {
    for (const auto& [kind, count] : std::exchange(segments_, {}))
      write({kind, count}, now);
  }
  const bool is_full = objects_.size() >= capacity_;
  const bool has_peers = growth_ > 1;
  component_report report{
      .summary = std::to_string(objects_.size()) + " keys" + (is_full ? ", full" : ""),
      .warning = is_full,
      .lacks_room = has_peers && spare_capacity() <= 0,
      .unprotected_keys = state.is_settled ? state.unprotected_objects : 0,
      .lost_at = lost_at_};
  has_served_ |= state.is_settled && is_on_ring_;
  if (!has_backups_) report.summary += ", no backups";
  if (state.unprotected_objects > 0)
    report.summary += ", " + std::to_string(state.unprotected_objects) + " without a backup";
  if (state.is_settled) {
    report.settled_in = phase;
  } else if (state.is_in_last_zone) {
    report.summary += ", commits fail until another zone returns or you run lifering force-leave";
  } else {
    report.summary += ", moving";
  }
  if (state.lost_in_drain > 0) {
    report.handoff_result =
        failure(errc::keys_lost, "the handoff map " + base::quoted(name_) + " lost " +
                                     base::with_noun(state.lost_in_drain, "object"));
  }
  return report;
}

handoff_map_stats reporter::stats() const {
  const base::unique_lock lock(mutex_);
  return {objects_.size(), counts_.sent, counts_.received, counts_.lost,
          state_.unprotected_objects};
}

void reporter::add_metrics(std::vector<metric>& all) const {
  const auto add = [&](const char* name, bool is_counter, auto value, const char* help) {
    all.push_back({name, help, {{"map", name_}}, is_counter, static_cast<double>(value)});
  };
  const base::unique_lock lock(mutex_);
  add("handoff_entries", false, objects_.size(), "Number of keys in this handoff map.");
  add("handoff_capacity", false, capacity_, "Number of keys at which this map rejects new ones.");
  add("handoff_spare_capacity", false, spare_capacity(),
      "Number of further keys for which this map would have room if its largest peer stopped.");
  add("handoff_objects_unprotected", false, state_.unprotected_objects,
      "Number of keys here that have no backup.");
  add("handoff_segments_unprotected", false, state_.unprotected_segments,
      "Number of ring segments here that have no backup.");
  add("handoff_backups", false, state_.kept_objects,
      "Number of objects that this member keeps for other members.");
  add("handoff_objects_sent", true, counts_.sent, "Objects handed to other members.");
  add("handoff_objects_received", true, counts_.received, "Objects handed to this member.");
  add("handoff_objects_lost", true, counts_.lost, "Objects that this member had to drop.");
  add("handoff_segments_created", true, counts_.segments_created,
      "Ring segments that began empty, because the cluster was new or all their copies had "
      "failed.");
  add("handoff_segments_lost", true, lost_segments_,
      "Ring segments that began empty because all their copies had failed.");
  add("handoff_segments_promoted", true, counts_.segments_promoted,
      "Ring segments that continued from a backup.");
}

}  // namespace lifering::handoff_detail
