#include "sim/crowd.hpp"

#include <variant>

namespace lifering::sim {

using namespace std::chrono_literals;

namespace {

// With a temporary in the constructor's initializer, g++ 12 falsely warns of an uninitialized
// value.
cluster_options options_of(member_id size, std::uint64_t seed, duration ring_coalescing_time) {
  cluster_options options;
  options.member_count = size;
  options.seed = seed;
  options.ring_coalescing_time = ring_coalescing_time;
  return options;
}

}  // namespace

crowd::crowd(member_id size, std::uint64_t seed, duration ring_coalescing_time)
    : all(options_of(size, seed, ring_coalescing_time)), random_(seed) {
  all.start_formed();
  all.watch(*this);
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
  std::uint64_t ring = 0;
  for (member_id which = 1; which <= all.size(); ++which)
    if (all.running(which)) ring += share_of(*all.at(which).lifecycle().self());
  for (member_id which = 1; which <= all.size(); ++which)
    if (all.running(which) && all.at(which).published().ring != ring) return false;
  return views_agree();
}

void crowd::on_event(member_id, const swim::member_changed& what) {
  const member_id target = id_of_name(what.record->name());
  if (what.kind == event_kind::failed && all.running(target) &&
      all.at(target).machine().self()->epoch == what.record->epoch)
    ++counted.false_failures;
}

void crowd::leave(member_id which, bool restarts) {
  if (restarts) restarting_.insert(which);
  leaving_since_.emplace(which, all.world.now());
  all.leave(which);
}

void crowd::roll(double rate, duration time, unsigned crash_every) {
  const time_point end = all.world.now() + time;
  for (unsigned count = 1; all.world.now() < end; ++count) {
    last_rolled_ = last_rolled_ == all.size() ? 2 : last_rolled_ + 1;
    if (!all.running(last_rolled_) || leaving_since_.contains(last_rolled_)) {
      // The rollout has come round to a member that is not back yet.
    } else if (crash_every != 0 && count % crash_every == 0) {
      restarting_.insert(last_rolled_);
      all.stop(last_rolled_, presence::port_closed);
    } else {
      leave(last_rolled_, true);
    }
    run(duration(random_.below(static_cast<std::uint64_t>(2e9 / rate))));
  }
  run_until([this] { return leaving() == 0; });
}

void crowd::on_left(member_id which, const cluster_detail::outcome& result) {
  counted.leaves.push_back(all.world.now() - leaving_since_.at(which));
  if (result.error) ++counted.leaves_timed_out;
  for (member_id peer = 1; peer <= all.size() && !result.error; ++peer) {
    if (!all.running(peer) || all.at(peer).stopping()) continue;
    const auto shown =
        cluster_detail::find_member(*all.at(peer).published().members, name_of(which));
    if (shown && share_of(*shown) != 0) ++counted.leaves_too_early;
  }
}

void crowd::on_stopped(member_id which) {
  leaving_since_.erase(which);
  if (restarting_.erase(which) > 0) all.world.after(2s, [this, which] { all.start(which, true); });
}

void crowd::on_sent(member_id, const swim::packet& what, std::size_t bytes, bool) {
  const auto* request = std::get_if<swim::sync_request>(&what.body);
  if (request != nullptr && !request->join) ++counted.whole_views;
  counted.bytes += bytes;
}

}  // namespace lifering::sim
