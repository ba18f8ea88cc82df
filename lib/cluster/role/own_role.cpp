#include "cluster/role/own_role.hpp"

#include <algorithm>
#include <utility>

namespace lifering::cluster_detail {

own_role::own_role(const options& config)
    : name_(config.name),
      may_serve_alone_(config.serve_alone && config.bootstrap_expect == 0),
      health_(config.health),
      warm_up_(config.warm_up),
      requested_{config.phase, config.weight} {}

void own_role::start(bool has_seeds, base::time_point now) {
  seed_wait_end_ = now + seed_wait_max;
  awaits_seeds_ = has_seeds;
  advance(now);  // Applies the warm-up, so that even the first gossiped weight is reduced.
}

void own_role::end_join() {
  seed_wait_end_.reset();
  awaits_seeds_ = false;
}

own_role::changes own_role::advance(base::time_point now) {
  if (seed_wait_end_ && now >= *seed_wait_end_) end_join();
  const bool has_new_health = health_.advance(now);
  warm_up_.advance(wanted().phase == member_phase::serving, now);
  is_warming_up_ = warm_up_.next_deadline() != base::never;
  const role before = std::exchange(current_, wanted());
  return {.role = current_ != before, .health = has_new_health};
}

base::time_point own_role::next_deadline() const noexcept {
  return std::min(
      {health_.next_deadline(), warm_up_.next_deadline(), seed_wait_end_.value_or(base::never)});
}

role own_role::wanted() const {
  role result = requested_;
  if (result.phase == member_phase::serving) {
    result.weight = warm_up_.scaled(result.weight);
    if (is_leaving_ || health_.unhealthy()) result.phase = member_phase::draining;
  }
  // Until the member may own keys, it announces `joining`, whatever was requested. Its peers would
  // take any other phase, even `draining`, as proof that the cluster has already been founded.
  if (!may_own_keys()) result.phase = member_phase::joining;
  return result;
}

swim::record_ptr own_role::applied_to(swim::record_ptr record) const {
  if (record->name() != name_ || role::of(*record) == current_) return record;
  auto fields = swim::fields_of(*record);
  fields.phase = current_.phase;
  fields.weight = current_.weight;
  return swim::make_record(fields);
}

bool own_role::evaluate_bootstrap(bool protocol_awaits_seed) {
  const bool allowed = has_asked_seeds_ && may_own_keys() && !protocol_awaits_seed;
  if (std::exchange(may_bootstrap_once_published_, allowed) == allowed) return false;
  may_bootstrap_ = false;
  return allowed;
}

}  // namespace lifering::cluster_detail
