#include "cluster/monitor/condition.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "base/text.hpp"
#include "cluster/condition.pb.h"

namespace lifering::cluster_detail {
namespace {

/// Tests whether this process has run out of file descriptors. Such a process still gossips, but
/// accepts no TCP connection. To its peers that looks like a firewall, so it must report the cause
/// itself.
bool is_out_of_descriptors() {
  const int opened = ::eventfd(0, EFD_CLOEXEC);
  if (opened < 0) return errno == EMFILE || errno == ENFILE;
  ::close(opened);
  return false;
}

}  // namespace

std::optional<encryption_mode> encryption_of(const options& settings) {
  if (!settings.keyring || settings.keyring->ids().empty()) return std::nullopt;
  return settings.keyring->mode();
}

member_condition condition_of(const condition_inputs& inputs) {
  member_condition condition;
  std::string& text = condition.component_reports;
  text = inputs.routing_faults;
  condition.is_degraded = !text.empty();
  if (const auto& duplicate = inputs.lifecycle.waiting_duplicate) {
    condition.has_warning = true;
    if (!text.empty()) text += "; ";
    text += "a duplicate at " + duplicate->to_string() +
            ", which takes over the name when the member stops";
  }
  std::optional<std::chrono::steady_clock::time_point> lost_at;
  for (const auto& [name, report] : inputs.components) {
    condition.is_rebalancing |= !report.available || report.settled_in != inputs.phase;
    condition.is_degraded |= report.degraded;
    condition.has_warning |= report.warning;
    condition.lacks_room |= report.lacks_room;
    condition.unprotected_keys += report.unprotected_keys;
    lost_at = std::max(lost_at, report.lost_at);
    if (report.summary.empty()) continue;
    text += (text.empty() ? "" : "; ") + name + ": " + report.summary;
    if (!report.available) text += ", not serving";
    if (!report.waiting_for.empty()) text += ", waiting for " + base::name_list(report.waiting_for);
  }
  condition.is_on_schedule = condition.is_rebalancing && !inputs.has_overdue_component;
  const auto now = std::chrono::steady_clock::now();
  if (lost_at && now - *lost_at < member_condition::max_loss_age)
    condition.loss_age = std::chrono::floor<std::chrono::seconds>(now - *lost_at);
  condition.is_out_of_descriptors = is_out_of_descriptors();
  condition.is_unhealthy = inputs.lifecycle.is_unhealthy;
  condition.flap_damping_left = inputs.flap_damping_left;
  condition.is_stalled = inputs.time_in_call > member_condition::max_call_time;
  condition.quorum = inputs.settings.quorum.value_or(0);
  condition.is_below_quorum = inputs.lifecycle.awaits_quorum;
  condition.overrides_quorum = inputs.lifecycle.overrides_quorum;
  const auto mode = encryption_of(inputs.settings);
  condition.accepts_unencrypted = mode && *mode != encryption_mode::require;
  return condition;
}

void respond_with_condition(member_condition condition, const incoming_query& query) {
  std::string& text = condition.component_reports;
  if (const std::size_t size = condition.encode().size(); size > query.max_response_size)
    text.resize(text.size() - std::min(text.size(), size - query.max_response_size));
  query.respond(condition.encode()).or_throw();
}

}  // namespace lifering::cluster_detail

namespace lifering {

std::string member_condition::encode() const {
  cluster_detail::pb::Condition out;
  out.set_is_rebalancing(is_rebalancing);
  out.set_is_degraded(is_degraded);
  out.set_is_out_of_descriptors(is_out_of_descriptors);
  out.set_is_unhealthy(is_unhealthy);
  out.set_is_stalled(is_stalled);
  out.set_component_reports(component_reports);
  out.set_has_warning(has_warning);
  if (flap_damping_left)
    out.set_flap_damping_seconds_left(static_cast<std::uint32_t>(flap_damping_left->count()));
  if (quorum) out.set_quorum(*quorum);
  out.set_is_below_quorum(is_below_quorum);
  out.set_accepts_unencrypted(accepts_unencrypted);
  out.set_overrides_quorum(overrides_quorum);
  out.set_lacks_room(lacks_room);
  out.set_is_on_schedule(is_on_schedule);
  out.set_unprotected_keys(unprotected_keys);
  if (loss_age) out.set_loss_age_seconds(static_cast<std::uint32_t>(loss_age->count()));
  return out.SerializeAsString();
}

std::optional<member_condition> member_condition::decode(std::string_view bytes) {
  cluster_detail::pb::Condition in;
  if (!in.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return std::nullopt;
  member_condition condition{in.is_rebalancing(), in.is_degraded(), in.is_out_of_descriptors(),
                             in.is_unhealthy(),   in.is_stalled(),  in.component_reports(),
                             in.has_warning()};
  if (in.has_flap_damping_seconds_left())
    condition.flap_damping_left = std::chrono::seconds(in.flap_damping_seconds_left());
  if (in.has_quorum()) condition.quorum = in.quorum();
  condition.is_below_quorum = in.is_below_quorum();
  condition.accepts_unencrypted = in.accepts_unencrypted();
  condition.overrides_quorum = in.overrides_quorum();
  condition.lacks_room = in.lacks_room();
  condition.is_on_schedule = in.is_on_schedule();
  condition.unprotected_keys = in.unprotected_keys();
  if (in.has_loss_age_seconds()) condition.loss_age = std::chrono::seconds(in.loss_age_seconds());
  return condition;
}

}  // namespace lifering
