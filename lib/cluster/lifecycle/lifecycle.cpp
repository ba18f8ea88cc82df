#include "cluster/lifecycle/lifecycle.hpp"

#include <algorithm>
#include <utility>

#include "base/text.hpp"

namespace lifering::cluster_detail {
namespace {

base::duration time_left(base::time_point deadline, base::time_point now) {
  return std::max<base::duration>(deadline - now, std::chrono::milliseconds(1));
}

/// The error for join() and serve_when_joined() once a leave has begun.
outcome already_left_error() {
  return {errc::stopped,
          "this member is leaving or has left the cluster; create a new cluster object to rejoin"};
}

}  // namespace

end_event stopped_without_leaving() {
  return {.time = {},
          .cause = end_cause::stopped,
          .outcome = {errc::stopped, "the cluster object was stopped without a graceful leave"}};
}

// Starting.

swim::record_ptr life_cycle::prepare(swim::record_ptr configured, bool expects_join,
                                     base::time_point now) {
  stage_ = expects_join ? life_stage::joining : life_stage::running;
  seed_wait_end_ = now + max_seed_wait;
  role_.advance(now);  // Applies the warm-up, so that even the first gossiped weight is reduced.
  return role_.applied_to(std::move(configured));
}

void life_cycle::attach(const swim::protocol& protocol, present_members::list formed) {
  protocol_ = &protocol;
  self_ = protocol.self();
  is_starting_ = !protocol.is_established();
  gossiped_role_ = role::of(*self_);
  if (formed) {
    members_ = present_members(std::move(formed));
  } else {
    members_.apply(self_);
  }
}

void life_cycle::start() {
  if (!options_.seeds.empty() && !is_leaving()) join_in_background();
}

// Joining and serving.

void life_cycle::join_in_background() {
  const auto id = new_command();
  join(id, options_.seeds, default_timeout);
  background_join_ = id;
}

void life_cycle::join(swim::command_id call, std::vector<std::string> seeds,
                      base::duration timeout) {
  if (is_leaving()) return end_call(call, already_left_error());
  // The protocol runs only one join at a time, and fails a second one with `busy`. So we cancel the
  // background join. The protocol still remembers that join's seeds.
  if (const auto earlier = std::exchange(background_join_, std::nullopt))
    send(swim::cancel_command{*earlier});
  if (seed_wait_end_ != base::never) stage_ = life_stage::joining;
  gossip_role();  // The seeds must not learn an outdated phase or weight.
  effects_.emplace_back(life::join_began{});
  joins_.emplace(call, !seeds.empty());
  send(swim::join_command{call, std::move(seeds), timeout});
}

void life_cycle::on_join_completed(const swim::completed& done, bool had_seeds) {
  // This leaves out failed DNS lookups, which the I/O driver has logged already.
  effects_.emplace_back(life::join_ended{{done.error, done.detail, done.count}, had_seeds});
  if (done.error != errc::canceled && done.error != errc::busy)
    join_publication_ = publish_at_once();
  last_join_ = outcome::of(done);
  end_call(done.command, *last_join_);
}

void life_cycle::end_seed_wait() {
  seed_wait_end_ = base::never;
  if (stage_ == life_stage::joining) stage_ = life_stage::running;
}

void life_cycle::serve_when_joined(swim::command_id call) {
  if (is_leaving()) return end_call(call, already_left_error());
  serving_calls_.push_back(call);
  // Without seeds, start() has begun no join. We begin one now, to try the addresses in the peers
  // file or to found a cluster.
  if (joins_.empty() && !last_join_) join_in_background();
}

void life_cycle::serve_unless_refused(base::time_point now) {
  if (serving_calls_.empty() || !joins_.empty() || protocol_->is_claiming()) return;
  const bool is_foreign =
      last_join_->error == errc::wrong_cluster && connectivity_ != connectivity::joined;
  const std::error_code error = is_foreign ? last_join_->error : protocol_->rejection();
  if (!error && stage_ != life_stage::superseded) {
    role_.request(member_phase::serving);
    return end_serving_calls({});
  }
  // The join itself may have succeeded, through another member that is rejected too.
  refused_join_ = !error || error == last_join_->error
                      ? *last_join_
                      : outcome{error, "a seed has rejected this member: " + error.message()};
  end_serving_calls(*refused_join_);
  leave(new_command(), default_leave_timeout, now);
}

void life_cycle::end_serving_calls(const outcome& result) {
  for (const auto call : std::exchange(serving_calls_, {}))
    end_call(call, result);
}

void life_cycle::set_phase(swim::command_id call, member_phase phase) {
  role_.request(phase);
  if (phase == member_phase::serving && (protocol_->is_damped() || refusal_) && !is_leaving()) {
    send(swim::resume_command{call});
    return resuming_calls_.push_back(call);
  }
  if (phase == member_phase::draining)
    end_serving_calls(
        {errc::canceled,
         "the operation was canceled because this member was drained before a seed responded"});
  end_call(call);
}

/// A component that sees no peers may create the state of a new cluster once no seed can still
/// tell us of a running one. It must first see the members that the join has found.
void life_cycle::evaluate_bootstrap() {
  if (!role_.may_own_keys() || !joins_.empty() || protocol_->awaits_seed()) {
    bootstrap_publication_.reset();
  } else if (!bootstrap_publication_) {
    bootstrap_publication_ = publish_at_once();
  }
}

// Waiting for the peers and the components.

void life_cycle::agree(swim::command_id call, base::duration timeout, swim::confirmation wanted,
                       base::time_point now) {
  if (self_->state == member_state::left)
    return end_call(call, {errc::stopped, "this member has left"});
  agreements_.push_back({call, wanted, now + timeout, publish_at_once()});
}

void life_cycle::cancel(swim::command_id call) {
  std::erase_if(agreements_, [call](const agreement& each) { return each.call == call; });
  send(swim::cancel_command{call});
}

void life_cycle::advance_agreements(const component_reports& components, base::time_point now) {
  using step = agreement::step;
  for (agreement& each : agreements_) {
    if (each.at == step::publishing && is_published(each.publication)) {
      each.at = step::awaiting_peers;
      send(swim::agree_command{each.call, time_left(each.deadline, now), each.wanted});
    }
    if (each.at == step::handing_over &&
        (each.result.error || has_handed_over(components, each.deadline, now, each.result))) {
      each.at = step::ended;
      end_call(each.call, std::move(each.result));
    }
  }
  std::erase_if(agreements_, [](const agreement& each) { return each.at == step::ended; });
}

bool life_cycle::has_handed_over(const component_reports& components, base::time_point deadline,
                                 base::time_point now, outcome& result) const {
  const member_phase phase = role_.current().phase;
  if (!is_leaving() && phase != member_phase::draining) return true;
  // If we leave while we aren't in the member list, the components never learn of our new phase, so
  // it is enough that they have settled in any.
  const bool accepts_any_phase = is_leaving() && !self_->present();
  member_names busy;
  for (const auto& [name, report] : components) {
    const bool is_done =
        accepts_any_phase ? report.settled_in.has_value() : report.settled_in == phase;
    if (report.available && !is_done) busy.push_back(name);
  }
  if (busy.empty()) return true;
  if (now < deadline) return false;
  result.error = errc::timed_out;
  result.reason = "timed out waiting for " + base::name_list(busy) + " to complete the handoff";
  return true;
}

// Leaving.

void life_cycle::leave(swim::command_id call, base::duration timeout, base::time_point now) {
  if (stage_ >= life_stage::left) return end_call(call, {errc::stopped, "this member has left"});
  role_.begin_leave();
  end_serving_calls(already_left_error());
  leave_.calls.push_back(call);
  leave_.start = std::min(leave_.start, now);
  leave_.deadline = std::min(leave_.deadline, now + timeout);
  // A second leave_command only shortens the protocol's wait for acknowledgments.
  if (stage_ == life_stage::announcing) return send(swim::leave_command{new_command(), timeout});

  const auto hand_over_time = std::chrono::floor<std::chrono::milliseconds>(timeout - timeout / 4);
  if (now + hand_over_time >= leave_.hand_over_end) return;
  leave_.hand_over_end = now + hand_over_time;
  leave_.admission_end = std::min(leave_.admission_end, now + hand_over_time / 4);
  leave_.reports_end =
      leave_.hand_over_end + std::min<base::duration>(timeout / 8, std::chrono::seconds(1));
  effects_.emplace_back(life::hand_over{hand_over_time});
  leave_.linger_end = std::min(leave_.linger_end, leave_.hand_over_end);
  if (stage_ >= life_stage::handing_over) return;
  // If we are waiting for the peers already, we ask them again with the earlier deadline.
  stage_ = life_stage::giving_up_keys;
  leave_.publication = publish_at_once();
}

void life_cycle::advance_leave(const component_reports& components, base::time_point now) {
  // A member that we don't know yet may have admitted us. We must wait for its confirmation too, or
  // it would continue to send us requests.
  const bool is_half_joined = protocol_->is_being_admitted() && now < leave_.admission_end;
  if (is_half_joined && is_leaving() && stage_ < life_stage::announcing)
    stage_ = life_stage::giving_up_keys;
  if (stage_ == life_stage::giving_up_keys && is_published(leave_.publication) && !is_half_joined) {
    // Peers that don't count us as a member have nothing to confirm.
    stage_ = self_->present() ? life_stage::awaiting_peers : life_stage::handing_over;
    if (stage_ == life_stage::awaiting_peers) {
      leave_.command = new_command();
      send(swim::agree_command{leave_.command, time_left(leave_.hand_over_end, now),
                               swim::confirmation::own_record});
    }
  }
  if (stage_ == life_stage::handing_over && !leave_.confirmation_time)
    leave_.confirmation_time = now - leave_.start;
  if (stage_ == life_stage::handing_over &&
      has_handed_over(components, leave_.reports_end, now, leave_.hand_over)) {
    stage_ = life_stage::lingering;
    leave_.linger_end = std::min(now + linger_time(), leave_.hand_over_end);
  }
  if (stage_ == life_stage::lingering && now >= leave_.linger_end) {
    stage_ = life_stage::announcing;
    leave_.command = new_command();
    send(swim::leave_command{leave_.command, time_left(leave_.deadline, now)});
  }
  if (stage_ == life_stage::announcing && leave_.announcement) end_leave(components);
}

/// Proxies, ring_clients and redirected clients learn of a new ring later than the peers, and don't
/// confirm it, so we can only allow them some time. They get the ring from the peers, so that time
/// grows if the peers are slow. Waiting is pointless if we have published no address for requests,
/// or if there is no other member to which the clients could turn.
base::duration life_cycle::linger_time() const {
  const bool has_address =
      !self_->service().empty() || !self_->text(swim::text_field::services).empty();
  const bool has_peers = self_->present() && protocol_->present_members() > 1;
  if (!has_address || !has_peers) return {};
  return 2 * options_.protocol.probe_interval + *leave_.confirmation_time;
}

void life_cycle::end_leave(const component_reports& components) {
  outcome& result = leave_.result;
  result = {.count = leave_.announcement->count, .lagging = leave_.hand_over.lagging};
  const auto add_error = [&result](std::error_code error, const std::string& reason) {
    result.reason += (result.error ? ", and " : "") + reason;
    if (!result.error) result.error = error;
  };
  for (const auto& [name, report] : components)
    if (!report.handed_over) add_error(report.handed_over.error, report.handed_over.message);
  if (leave_.hand_over.error) add_error(leave_.hand_over.error, leave_.hand_over.reason);
  if (!result.lagging.empty()) {
    add_error(errc::timed_out, "timed out waiting for " + base::name_list(result.lagging) +
                                   " to confirm this member's removal from the ring");
  }
  if (const auto error = leave_.announcement->error)
    add_error(error,
              "not enough peers acknowledged this member's leave message before the deadline");
  stage_ = life_stage::left;
  publish_at_once();
  effects_.emplace_back(life::left{result});
  for (const auto call : leave_.calls)
    end_call(call, result);
}

end_event life_cycle::ending() const {
  if (stage_ == life_stage::superseded) {
    return {.time = {},
            .cause = end_cause::superseded,
            .outcome = {errc::name_in_use, "name conflict: another process is using the name " +
                                               base::quoted(options_.name)}};
  }
  if (stage_ != life_stage::left) return stopped_without_leaving();
  return {.time = {},
          .cause = refused_join_ ? end_cause::refused : end_cause::left,
          .outcome = refused_join_.value_or(leave_.result).as<void>()};
}

// The protocol's effects.

void life_cycle::on_effect(const swim::effect& effect) {
  if (const auto* change = std::get_if<swim::member_changed>(&effect)) {
    on_member_changed(*change);
  } else if (const auto* renewed = std::get_if<swim::member_renewed>(&effect)) {
    members_.apply(
        role_.applied_to(swim::with_state(renewed->subject, renewed->incarnation, renewed->state)));
  } else if (const auto* done = std::get_if<swim::completed>(&effect)) {
    on_completed(*done);
  } else if (const auto* bootstrap = std::get_if<swim::bootstrapped>(&effect)) {
    if (bootstrap->is_new_cluster && !role_.may_own_keys()) effects_.emplace_back(life::founded{});
    role_.set_joined();
  }
}

void life_cycle::on_member_changed(const swim::member_changed& change) {
  life::member_changed seen{change.kind, nullptr,
                            swim::with_state(change.subject, change.incarnation, change.state)};
  if (change.kind == event_kind::superseded) stage_ = life_stage::superseded;
  if (!is_notice(change.kind)) {
    seen.after = role_.applied_to(std::move(seen.after));
    seen.before = members_.apply(seen.after);
  }
  if (seen.after->name() == options_.name) {
    // Flap damping changes the gossiped phase without our command.
    if (change.kind == event_kind::updated) gossiped_role_ = role::of(*change.subject);
    // The application has been told of a new phase or weight before the protocol was.
    if (change.kind == event_kind::updated && seen.before &&
        swim::same_for_application(*seen.before, *seen.after))
      return;
    publish_at_once();
  }
  effects_.emplace_back(std::move(seen));
}

void life_cycle::on_completed(const swim::completed& done) {
  if (const auto join = joins_.extract(done.command)) return on_join_completed(done, join.mapped());
  if (std::erase(resuming_calls_, done.command) > 0) return end_call(done.command);
  if (done.command == leave_.command && stage_ == life_stage::awaiting_peers) {
    leave_.hand_over.lagging = done.names;
    stage_ = life_stage::handing_over;
  } else if (done.command == leave_.command && stage_ == life_stage::announcing) {
    leave_.announcement = done;
  }
  const auto waiting = std::ranges::find(agreements_, done.command, &agreement::call);
  if (waiting == agreements_.end()) return;
  waiting->result = outcome::of(done);
  waiting->at = agreement::step::handing_over;
}

// Publishing.

std::uint64_t life_cycle::publish_at_once() {
  wants_publication_ = true;
  return requested_ + 1;
}

void life_cycle::on_published(std::uint64_t number) {
  published_ = number;
  if (join_publication_ && published_ >= *join_publication_) end_seed_wait();
  follow_seniority();
}

bool life_cycle::is_published(std::uint64_t publication) const noexcept {
  return published_ >= std::max(publication, role_publication_);
}

void life_cycle::end_call(swim::command_id call, outcome result) {
  publish_at_once();
  effects_.emplace_back(life::call_ended{call, std::move(result)});
}

// The steps that follow every input.

std::vector<life::effect> life_cycle::advance(const component_reports& components,
                                              base::time_point now) {
  follow_connectivity();
  follow_seniority();
  if (now >= seed_wait_end_) end_seed_wait();
  serve_unless_refused(now);
  update_own_record(now);
  // A new phase or weight must be in our own ring before it is gossiped. Otherwise peers would send
  // us requests for keys that we don't yet know to be ours.
  if (published_ >= role_publication_) gossip_role();
  evaluate_bootstrap();
  advance_agreements(components, now);
  advance_leave(components, now);
  if (std::exchange(wants_publication_, false)) effects_.emplace_back(life::publish{++requested_});
  return std::exchange(effects_, {});
}

base::time_point life_cycle::next_deadline() const noexcept {
  base::time_point next = std::min(role_.next_deadline(), seed_wait_end_);
  if (stage_ == life_stage::giving_up_keys && is_published(leave_.publication))
    next = std::min(next, leave_.admission_end);
  if (stage_ == life_stage::handing_over) next = std::min(next, leave_.reports_end);
  if (stage_ == life_stage::lingering) next = std::min(next, leave_.linger_end);
  for (const agreement& each : agreements_)
    if (each.at == agreement::step::handing_over) next = std::min(next, each.deadline);
  return next;
}

void life_cycle::follow_connectivity() {
  const auto current = protocol_->connectivity();
  const bool is_alone = current == connectivity::alone;
  if (std::exchange(connectivity_, current) != current) {
    effects_.emplace_back(swim::connectivity_changed{current});
    connectivity_publication_ = publish_at_once();
  }
  if (is_alone) {
    const auto is_recent_failure = [this](const swim::view_row& gone) {
      return protocol_->is_unconfirmed_failure(gone.subject->name()) &&
             is_missing(gone, options_.protocol.missing_time);
    };
    has_recently_failed_peers_ = protocol_->tombstones() > 0 &&
                                 std::ranges::any_of(protocol_->unreplaced(), is_recent_failure);
  } else if (published_ >= connectivity_publication_) {
    // Not earlier, or the member would be ready with a ring that still lacks its peers.
    has_recently_failed_peers_ = false;
  }
}

void life_cycle::follow_seniority() {
  if (!protocol_->is_established()) {
    is_starting_ = true;
    refusal_ = protocol_->rejection();
    established_publication_.reset();
  } else if (is_starting_ && !established_publication_) {
    established_publication_ = publish_at_once();
  } else if (is_starting_ && published_ >= *established_publication_) {
    // Not earlier, or the member would be ready with a ring that still lacks its peers.
    is_starting_ = false;
    refusal_ = {};
  }
}

/// Our own entry in the member list can't follow the protocol's effects as the peers' entries do.
/// There is none when we refute a suspicion or leave, and our phase and weight change here first.
void life_cycle::update_own_record(base::time_point now) {
  if (role_.is_damped() != protocol_->is_damped() && !is_leaving()) {
    role_.set_damped(protocol_->is_damped());
    effects_.emplace_back(life::damping_changed{role_.is_damped()});
  }
  const own_role::changes changed = role_.advance(now);
  if (changed.health) effects_.emplace_back(life::health_changed{role_.is_unhealthy()});
  if (changed.role) role_publication_ = publish_at_once();
  swim::view_row row;
  const bool is_listed =
      stage_ != life_stage::superseded && protocol_->find_member(options_.name, row);
  const swim::record_ptr& gossiped = protocol_->self();
  auto self = role_.applied_to(swim::with_state(gossiped, gossiped->incarnation,
                                                is_listed ? row.state : member_state::left));
  if (*self == *self_) return;
  self_ = std::move(self);
  const auto before = members_.apply(self_);
  if (static_cast<bool>(before) != self_->present()) {
    publish_at_once();
  } else if (before && changed.role) {
    effects_.emplace_back(life::member_changed{event_kind::updated, before, self_});
  }
}

void life_cycle::gossip_role() {
  const role current = role_.current();
  if (std::exchange(gossiped_role_, current) == current) return;
  send(swim::update_command{.id = new_command(), .weight = current.weight, .phase = current.phase});
}

life_status life_cycle::status() const noexcept {
  return {.awaits_seeds = stage_ == life_stage::joining,
          .is_starting = is_starting_,
          .refusal = refusal_,
          .has_recently_failed_peers = has_recently_failed_peers_,
          .is_leaving = is_leaving(),
          .is_damped = role_.is_damped(),
          .is_warming_up = role_.is_warming_up(),
          .may_bootstrap = bootstrap_publication_ && published_ >= *bootstrap_publication_};
}

}  // namespace lifering::cluster_detail
