#include "sim/crowd.hpp"

#include <utility>
#include <variant>

namespace lifering::sim {
namespace {

using namespace std::chrono_literals;

constexpr duration confirmation_timeout = 18750ms;  // Three quarters of default_leave_timeout.

bool serves(const swim::record_ptr& subject) {
  return subject && subject->phase == member_phase::serving;
}

/// What the record adds to the fingerprint of a ring.
std::uint64_t term_of(const swim::record_ptr& subject) {
  return serves(subject) ? swim::hash_name_and_epoch(subject->name(), 0) : 0;
}

}  // namespace

crowd::crowd(member_id size, std::uint64_t seed, duration ring_gather)
    : all(options_for(size, seed)),
      ring_gather_(ring_gather),
      random_(seed),
      engines_(size + 1),
      formed_(size + 1) {
  all.start_formed();
  std::uint64_t fingerprint = 0;
  for (member_id which = 1; which <= size; ++which) {
    formed_[which] = all.at(which).machine().self();
    fingerprint += term_of(formed_[which]);
  }
  for (member_id which = 1; which <= size; ++which) {
    engines_[which].fingerprint = fingerprint;
    publish(which);
  }
  all.watch(*this);
}

cluster_options crowd::options_for(member_id size, std::uint64_t seed) {
  const auto adjust = [this](member_id at, swim::config& settings) {
    settings.record_in_rings = [this, at](std::string_view name) {
      const auto old = published(at, id_of_name(name));
      const auto latest = in_view(at, id_of_name(name));
      // A refutation brings no event, and changes no ring.
      const bool differs =
          old && latest && (old->epoch != latest->epoch || old->phase != latest->phase);
      return differs ? old : latest;
    };
  };
  return {.member_count = size, .seed = seed, .profile = *find_profile("lan"), .adjust = adjust};
}

std::optional<duration> crowd::run_until(const std::function<bool()>& condition) {
  const time_point began = all.world.now();
  while (all.world.now() < began + 1min) {
    run(20ms);
    if (condition()) return all.world.now() - began;
  }
  return std::nullopt;
}

bool crowd::views_agree() const {
  const swim::protocol& seed = all.at(1).machine();
  std::size_t running = 0;
  for (member_id which = 1; which <= all.size(); ++which) {
    if (!all.running(which)) continue;
    ++running;
    if (all.at(which).machine().view_digest() != seed.view_digest()) return false;
  }
  return running == seed.present_members();
}

bool crowd::rings_agree() const {
  for (member_id which = 1; which <= all.size(); ++which)
    if (all.running(which) && !engines_[which].unpublished.empty()) return false;
  return views_agree();
}

// Rings.

swim::record_ptr crowd::published(member_id at, member_id subject) const {
  const engine& of = engines_[at];
  if (const auto found = of.published.find(subject); found != of.published.end())
    return found->second;
  return of.is_newcomer ? nullptr : formed_[subject];
}

swim::record_ptr crowd::in_view(member_id at, member_id subject) const {
  swim::view_row row;
  const bool is_known = all.at(at).machine().find_member(name_of(subject), row);
  return is_known && row.present() ? row.subject : nullptr;
}

void crowd::publish(member_id at) {
  engine& of = engines_[at];
  for (const auto& [subject, record] : std::exchange(of.unpublished, {})) {
    of.fingerprint += term_of(record) - term_of(published(at, subject));
    of.published[subject] = record;
  }
  of.may_publish = all.world.now() + ring_gather_;
  all.at(at).machine().set_ring_fingerprint(of.fingerprint);
}

void crowd::on_event(member_id at, const swim::member_changed& what) {
  const member_id subject = id_of_name(what.subject->name());
  if (what.kind == event_kind::failed && all.running(subject) &&
      all.at(subject).machine().self()->epoch == what.subject->epoch)
    ++counted.false_failures;
  engines_[at].unpublished[subject] = in_view(at, subject);
}

void crowd::on_step(member_id at, const swim::packet*) {
  engine& of = engines_[at];
  if (of.unpublished.empty() || of.is_due) return;
  if (all.world.now() >= of.may_publish) return publish(at);
  of.is_due = true;
  all.world.at(of.may_publish, [this, at] {
    if (std::exchange(engines_[at].is_due, false) && all.running(at)) publish(at);
  });
}

// Leaves and restarts.

void crowd::leave(member_id which, bool restarts) {
  simulated_member& member = all.at(which);
  swim::update_command drain{};
  drain.id = member.next_command();
  drain.phase = member_phase::draining;
  member.handle(drain);
  publish(which);
  engine& of = engines_[which];
  of.leave = member.next_command();
  of.leave_began = all.world.now();
  of.restarts = restarts;
  ++leaving_;
  member.handle(
      swim::agree_command{*of.leave, confirmation_timeout, swim::confirmation::own_record});
}

void crowd::roll(double rate, duration time, unsigned crash_every) {
  const time_point end = all.world.now() + time;
  for (unsigned count = 1; all.world.now() < end; ++count) {
    last_rolled_ = last_rolled_ == all.size() ? 2 : last_rolled_ + 1;
    if (!all.running(last_rolled_) || engines_[last_rolled_].leave) {
      // The rollout has come round to a member that is not back yet.
    } else if (crash_every != 0 && count % crash_every == 0) {
      engines_[last_rolled_].restarts = true;
      all.stop(last_rolled_, presence::refusing);
    } else {
      leave(last_rolled_, true);
    }
    run(duration(random_.below(static_cast<std::uint64_t>(2e9 / rate))));
  }
  run_until([this] { return leaving_ == 0; });
}

void crowd::on_completed(member_id at, const swim::completed& what) {
  if (what.command != engines_[at].leave) return;
  counted.leaves.push_back(all.world.now() - engines_[at].leave_began);
  if (what.error) ++counted.leaves_timed_out;
  for (member_id peer = 1; peer <= all.size() && !what.error; ++peer) {
    if (all.running(peer) && (serves(published(peer, at)) || serves(in_view(peer, at))))
      ++counted.leaves_too_early;
  }
  all.world.after(1ms, [this, at] { all.leave(at); });
}

void crowd::on_stopped(member_id which) {
  if (std::exchange(engines_[which].leave, std::nullopt)) --leaving_;
  if (engines_[which].restarts) all.world.after(2s, [this, which] { all.start(which, true); });
}

void crowd::on_started(member_id which) {
  engines_[which] = {};
  engines_[which].is_newcomer = true;
  engines_[which].unpublished[which] = all.at(which).machine().self();
  publish(which);
}

void crowd::on_sent(member_id, const swim::packet& what, std::size_t bytes, bool) {
  const auto* request = std::get_if<swim::sync_request>(&what.body);
  if (request != nullptr && !request->join) ++counted.whole_views;
  counted.bytes += bytes;
}

}  // namespace lifering::sim
