#include "cluster/role/own_role.hpp"

#include <algorithm>
#include <utility>

namespace lifering::cluster_detail {

own_role::own_role(const options& given)
    : name_(given.name),
      may_serve_alone_(given.serve_alone && given.bootstrap_expect == 0),
      health_(given.health),
      warm_up_(given.warm_up),
      requested_{given.phase, given.weight} {}

void own_role::start(bool has_seeds, base::time_point now) {
  seed_wait_end_ = now + seed_wait_max;
  awaits_seeds_ = has_seeds;
  advance(now);  // Our first record has the first step of a slow start already.
}

// Only the first join counts. A member that has been serving must not become unready because an
// operator, or a loop of the application, tries another seed.
void own_role::begin_join() {
  awaits_seeds_ = seed_wait_end_.has_value();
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
    result.weight = warm_up_.part_of(result.weight);
    if (is_leaving_ || health_.unhealthy()) result.phase = member_phase::draining;
  }
  // Peers take any other phase, also `draining`, for proof that the cluster has been founded.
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

bool own_role::consider_founding(bool protocol_awaits_seed) {
  const bool allowed = has_asked_seeds_ && may_own_keys() && !protocol_awaits_seed;
  if (std::exchange(would_found_, allowed) == allowed) return false;
  may_found_ = false;
  return allowed;
}

}  // namespace lifering::cluster_detail
