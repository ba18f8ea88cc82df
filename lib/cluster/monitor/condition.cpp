#include "cluster/monitor/condition.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "base/text.hpp"
#include "cluster/engine.hpp"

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

member_condition condition_of(engine& impl) {
  member_condition condition;
  const auto flag_if = [&condition](bool applies, char flag) {
    if (applies && !condition.has(flag)) condition.flags += flag;
  };
  const member_phase phase = impl.state().self->phase;
  std::string& text = condition.component_reports;
  for (const auto& [name, report] : impl.components().reports()) {
    flag_if(!report.available || report.settled_in != phase, member_condition::rebalancing_flag);
    flag_if(report.degraded, member_condition::degraded_flag);
    if (report.summary.empty()) continue;
    text += (text.empty() ? "" : "; ") + name + ": " + report.summary;
    if (!report.available) text += ", not serving";
    if (!report.waiting_for.empty()) text += ", waiting for " + base::name_list(report.waiting_for);
  }
  flag_if(is_out_of_descriptors(), member_condition::no_descriptors_flag);
  flag_if(impl.observed().is_unhealthy(), member_condition::unhealthy_flag);
  flag_if(std::max(impl.dispatcher().time_in_call(), impl.callbacks()->time_in_call()) >
              member_condition::call_time_max,
          member_condition::stalled_flag);
  return condition;
}

void answer_condition(engine& impl, const incoming_query& query) {
  const auto [flags, reports] = condition_of(impl);
  query.respond((flags + '\n' + reports).substr(0, query.answer_max));
}

}  // namespace lifering::cluster_detail
