#include "sim/checks/promises.hpp"

#include <algorithm>
#include <cctype>
#include <iterator>

#include "base/integer_log.hpp"
#include "sim/language/quantity.hpp"

namespace lifering::sim {
namespace {

using namespace std::chrono_literals;

constexpr duration look_interval = 500ms;

// The shares of all packets that the network may lose, for the promises that the page names.
constexpr ppm little_loss = 10'000;
constexpr ppm much_loss = 100'000;

bool owns_keys(const swim::record_ptr& subject) {
  return share_of(*subject) != 0;
}

}  // namespace

std::string counter_of(promise which) {
  std::string name = "promise " + std::string(promise_names[static_cast<std::size_t>(which)]);
  for (char& letter : name)
    letter = letter == ' ' ? '_' : static_cast<char>(std::tolower(letter));
  return name;
}

duration stretched(duration stated, const swim::config& machine, member_id member_count) {
  const protocol_options usual;
  const protocol_options& given = machine.timing;
  const auto suspicion = [](const protocol_options& of) {
    return of.probe_interval * of.suspicion_multiplier * of.suspicion_stretch;
  };
  const std::int64_t thousandths =
      std::max<std::int64_t>({1000, 1000 * given.probe_interval / usual.probe_interval,
                              1000 * suspicion(given) / suspicion(usual),
                              1000 * given.tolerated_outage / usual.tolerated_outage});
  return stated / 1000 * thousandths / 2000 *
         std::max(base::log10_thousandths(member_count), 2000U);
}

promises::promises(cluster& of, const views& from_events, tally& counts)
    : cluster_(of),
      from_events_(from_events),
      counts_(counts),
      members_(of.size() + std::size_t{1}),
      seeds_(of.options().seeds.members(of.size())) {
  cluster_.world.after(look_interval, [this] { look_regularly(); });
}

// What has really happened.

void promises::broken(promise which, member_id at, const std::string& how) {
  cluster_.broken.add(at, std::string(promise_names[static_cast<std::size_t>(which)]) + ": " + how);
}

duration promises::time(duration stated) const {
  return stretched(stated, cluster_.options().profile.machine, cluster_.size());
}

bool promises::is_network_good(ppm loss_max) const {
  const network_options& network = cluster_.network.options();
  return network.loss <= loss_max && network.bandwidth == 0 && !cluster_.network.has_links() &&
         2 * network.latency_max < cluster_.options().profile.machine.timing.probe_timeout;
}

bool promises::runs(const swim::record& subject) const {
  const member_id which = id_of_name(subject.name());
  return cluster_.running(which) &&
         swim::salt_of(cluster_.at(which).machine().self()->epoch) == swim::salt_of(subject.epoch);
}

bool promises::can_answer(member_id to, member_id from) const {
  if (cluster_.hosts.at(cluster_.hosts.address(to)) == presence::silent) return false;
  return std::ranges::any_of(std::array{protocol::datagrams, protocol::streams}, [&](auto by) {
    return !is_lost(cluster_.faults.path(from, to, by)) &&
           !is_lost(cluster_.faults.path(to, from, by));
  });
}

void promises::on_command() {
  last_change_ = now();
  settled_since_ = base::never;
  if (outage_) outage_->has_planned_changes = true;
}

void promises::on_cut_ended() {
  for (member_id at = 1; at <= cluster_.size(); ++at)
    if (cluster_.running(at) && members_[at].unanswered_since != base::never) no_takeover(at);
}

void promises::on_started(member_id which) {
  const auto may_run = [&](member_id seed) {
    return seed != which && cluster_.running(seed) &&
           cluster_.faults.path(which, seed, protocol::streams) != passage::refused;
  };
  members_[which] = {.started = now(),
                     .was_first = cluster_.options().seeds.contains(which) &&
                                  std::ranges::none_of(seeds_, may_run)};
  if (cluster_.is_misconfigured(which)) planned_since_ = base::never;
  on_command();
}

void promises::on_stopping(member_id which) {
  if (cluster_.at(which).life().stage() >= life_stage::left) return on_command();
  if (!outage_ && has_one_ring()) outage_ = {now(), now()};
  planned_since_ = settled_since_ = base::never;
  last_change_ = now();
  if (!outage_) return;
  outage_->last_stop = now();
  outage_->stopped.push_back(cluster_.at(which).machine().self());
}

void promises::on_stopped(member_id which) {
  if (cluster_.hosts.at(cluster_.hosts.address(which)) == presence::silent) {
    has_vanished_ = true;
    if (outage_) outage_->has_vanished = true;
  }
  for (member_id at = 1; at <= cluster_.size(); ++at) {
    if (members_[at].refused_by == which) members_[at].refused_by = 0;
    if (cluster_.running(at)) no_request_lost(at);
  }
}

void promises::on_event(member_id at, const swim::member_changed& what) {
  const member_id subject = id_of_name(what.subject->name());
  if (subject == 0 || subject > cluster_.size()) return;
  if (what.kind == event_kind::joined && subject != at) members_[at].has_had_peers = true;
  if (!runs(*what.subject)) return;
  if (what.kind == event_kind::suspected && !why_healthy(at, subject).empty())
    applies(promise::healthy_members_stay);
  const bool is_accusation = what.kind == event_kind::suspected || what.kind == event_kind::failed;
  if (is_accusation && members_[at].unanswered_since == base::never)
    members_[subject].last_accused = now();
  if (what.kind != event_kind::failed) return;
  // A member that has left the ring by itself is judged by its own event.
  if (subject != at && cluster_.at(subject).machine().out_of_ring()) return;
  // A member that wakes reads what has waited in its socket, however long ago that was true.
  if (std::exchange(members_[subject].has_failed, true) &&
      cluster_.faults.was_stalled(now(), at, 1s))
    return;
  no_takeover(at, subject);
  healthy_members_stay(at, subject);
}

void promises::on_published(member_id at) {
  if (cluster_.at(at).published().is_ready()) members_[at].has_been_ready = true;
  no_request_lost(at);
  refused_means_unready(at);
}

void promises::look_regularly() {
  cluster_.world.after(look_interval, [this] { look_regularly(); });
  keys_move();
  one_ring();
  for (member_id at = 1; at <= cluster_.size(); ++at) {
    if (!cluster_.running(at)) continue;
    no_takeover(at);
    damping_yields(at);
    refused_means_unready(at);
  }
}

duration promises::settled_for() const {
  return outage_ ? duration::zero() : now() - std::min(now(), settled_since_);
}

// One ring.

bool promises::has_one_ring() const {
  if (!from_events_.agreed()) return false;
  for (member_id at = 1; at <= cluster_.size(); ++at) {
    if (!cluster_.running(at)) continue;
    const simulated_member& member = cluster_.at(at);
    // The view is the true one, so this ring has only running members.
    if (member.published().ring != from_events_.share(at)) return false;
    if (member.published().ring == 0 && owns_keys(member.life().self())) return false;
  }
  return true;
}

void promises::one_ring() {
  const time_point calm_since = std::max(cluster_.faults.calm_since(), last_change_);
  if (calm_since != base::never && has_one_ring()) {
    if (had_one_ring_ <= calm_since) applies(promise::one_ring);
    had_one_ring_ = now();
    bool is_final = true;
    for (member_id at = 1; at <= cluster_.size(); ++at)
      if (cluster_.running(at) && cluster_.at(at).machine().out_of_ring()) is_final = false;
    settled_since_ = is_final ? std::min(settled_since_, now()) : base::never;
    if (planned_since_ == base::never || planned_since_ <= cluster_.faults.calm_since())
      planned_since_ = now() - calm_since >= excuse_time ? now() : base::never;
    return;
  }
  settled_since_ = base::never;
  const bool has_seed = std::ranges::any_of(seeds_, [&](auto at) { return cluster_.running(at); });
  if (calm_since == base::never || !has_seed || cluster_.has_misconfigured()) return;
  if (has_vanished_ && from_events_.live() < 2) return;
  if (now() - std::max(calm_since, had_one_ring_) <= time(promised::one_ring)) return;
  had_one_ring_ = now();
  broken(promise::one_ring, 0,
         std::to_string(from_events_.distinct_views()) + " member lists and " +
             std::to_string(from_events_.distinct_rings()) + " rings, although all is calm since " +
             to_string(calm_since - world_begin));
}

// Keys move.

void promises::keys_move() {
  if (!outage_) return;
  if (cluster_.faults.calm_since() > outage_->began - excuse_time || !is_network_good(little_loss))
    return outage_.reset();
  const bool is_simple =
      !outage_->has_planned_changes && (outage_->stopped.size() == 1 || !outage_->has_vanished);
  const duration allowed = time(!is_simple              ? promised::several_changes
                                : outage_->has_vanished ? promised::vanished_host
                                                        : promised::crash);
  const time_point due = outage_->last_stop + allowed;
  if (now() + look_interval <= due) return;
  if (now() < due) return cluster_.world.at(due, [this] { keys_move(); });
  const outage ended = *std::exchange(outage_, std::nullopt);
  std::vector<member_id> survivors;
  for (member_id at = 1; at <= cluster_.size(); ++at) {
    if (cluster_.running(at) && members_[at].started < ended.began && !cluster_.at(at).stopping())
      survivors.push_back(at);
  }
  // A last survivor can't tell the loss of several hosts from the loss of its own network.
  if (!is_simple && ended.has_vanished && survivors.size() < 2) return;
  // A few survivors need long to probe many silent peers.
  if (ended.has_vanished && 3 * survivors.size() < ended.stopped.size()) return;
  applies(promise::keys_move);
  for (const member_id at : survivors) {
    for (const swim::record_ptr& gone : ended.stopped) {
      const auto shown =
          cluster_detail::find_member(*cluster_.at(at).published().members, gone->name());
      if (!shown || shown->epoch != gone->epoch || !owns_keys(shown)) continue;
      return broken(promise::keys_move, at,
                    std::string(gone->name()) + " still has keys after " + to_string(allowed));
    }
  }
}

// No takeover.

void promises::no_takeover(member_id at) {
  process& own = members_[at];
  const simulated_member& member = cluster_.at(at);
  bool is_answered = cluster_.options().profile.machine.take_all_when_isolated ||
                     cluster_.faults.was_rejected(now(), at);
  for (member_id peer = 1; peer <= cluster_.size() && !is_answered; ++peer)
    is_answered = peer != at && can_answer(peer, at);
  if (is_answered) {
    own.unanswered_since = base::never;
    return;
  }
  const record_list& shown = *member.published().members;
  const auto is_peer = [&](const swim::record_ptr& each) {
    return each->name() != member.options().name;
  };
  if (own.unanswered_since == base::never) {
    own.unanswered_since = now();
    // A peer that was cut off first may have had a witness against it, whom we no longer hear.
    for (member_id peer = 1; peer <= cluster_.size(); ++peer)
      if (members_[peer].unanswered_since < now()) members_[peer].last_accused = now();
    own.had_two_peers = std::ranges::count_if(shown, [&](const auto& each) {
                          return is_peer(each) && runs(*each);
                        }) >= 2;
    if (own.had_two_peers) applies(promise::no_takeover);
  }
  const duration allowed = time(promised::unready_when_cut_off);
  if (!own.had_two_peers || member.options().serve_alone || !member.published().is_ready() ||
      std::ranges::none_of(shown, is_peer) || now() - own.unanswered_since <= allowed ||
      cluster_.faults.was_sick(now(), at, allowed))
    return;
  // A peer that wakes up answers the pings that reached it before the cut.
  for (member_id peer = 1; peer <= cluster_.size(); ++peer)
    if (cluster_.faults.was_stalled(now(), peer, allowed)) return;
  own.had_two_peers = false;
  broken(promise::no_takeover, at,
         "it is ready, although no peer has answered it for " + to_string(allowed));
}

void promises::no_takeover(member_id at, member_id failed) {
  const faults& past = cluster_.faults;
  const process& own = members_[at];
  if (at != failed && own.unanswered_since != base::never && own.had_two_peers) {
    if (cluster_.at(at).machine().peers().empty())
      broken(promise::no_takeover, at,
             "it has dropped all its peers, although none has answered it");
    // It may rightly conclude what it has found earlier, or what it hears from the others.
    if (members_[failed].last_accused < own.unanswered_since - excuse_time)
      return broken(promise::no_takeover, at,
                    "no peer answers it, and it has declared " + name_of(failed) + " failed");
  }
  // A member whose answers are only scarce takes no keys of a healthy peer either.
  if (at == failed || !past.is_only_sick(now(), at) || past.was_rejected(now(), at) ||
      !is_network_good(much_loss) || cluster_.options().profile.machine.take_all_when_isolated)
    return;
  // After a long stall, it reads the old news of a peer that was sick meanwhile.
  if (past.was_stalled(now(), at, excuse_time) && past.was_sick(now(), failed, 2 * excuse_time))
    return;
  const bool has_other_peer =
      std::ranges::any_of(*cluster_.at(at).published().members, [&](const swim::record_ptr& each) {
        const member_id peer = id_of_name(each->name());
        return peer != at && peer != failed && runs(*each) && !cluster_.at(peer).stopping();
      });
  if (has_other_peer && !past.was_calm(now()))
    broken(promise::no_takeover, at,
           "it alone is sick, and has declared " + name_of(failed) + " failed");
}

// Healthy members stay.

std::string promises::why_healthy(member_id at, member_id subject) const {
  const faults& past = cluster_.faults;
  if (!is_network_good(much_loss)) return {};
  if (past.was_calm(now())) return "without any fault";
  if (past.is_on_one_side(now(), at, subject)) return "on its own side of a partition";
  for (member_id sick = 1; sick <= cluster_.size(); ++sick) {
    if (sick != at && sick != subject && past.is_only_sick(now(), sick))
      return "although only " + name_of(sick) + " is sick";
  }
  return {};
}

void promises::healthy_members_stay(member_id at, member_id failed) {
  // The successor of a vanished process steps out while others take its name to be still in use.
  if (at == failed && has_vanished_ && now() - members_[at].started < excuse_time) return;
  if (const std::string why = why_healthy(at, failed); !why.empty())
    broken(promise::healthy_members_stay, at, name_of(failed) + " has left the ring " + why);
}

// Damping yields.

void promises::damping_yields(member_id at) {
  process& own = members_[at];
  const simulated_member& member = cluster_.at(at);
  const bool is_damped = member.machine().is_damped();
  if (is_damped) applies(promise::damping_yields);
  if (!is_damped || member.published().ring != 0 || !owns_keys(member.life().self()) ||
      cluster_.hosts.is_stalled(at)) {
    own.without_ring_since = base::never;
    return;
  }
  own.without_ring_since = std::min(own.without_ring_since, now());
  if (now() - own.without_ring_since < time(promised::damping_yields)) return;
  own.without_ring_since = base::never;
  broken(promise::damping_yields, at, "it holds itself down, although no other member takes keys");
}

// No request lost.

/// A request is lost if the member that gets it has an empty ring, or forwards it to a process that
/// has ended. Every member of a ring owns some keys, so no keys need to be drawn.
void promises::no_request_lost(member_id at) {
  const simulated_member& member = cluster_.at(at);
  if (!members_[at].has_been_ready || member.stopping()) return;
  if (planned_since_ == base::never || planned_since_ <= cluster_.faults.calm_since() ||
      !is_network_good(little_loss))
    return;
  applies(promise::no_request_lost);
  for (const swim::record_ptr& each : *member.published().members) {
    if (!owns_keys(each) || runs(*each)) continue;
    planned_since_ = base::never;
    return broken(promise::no_request_lost, at,
                  "it forwards requests to " + std::string(each->name()) + ", which has ended");
  }
  if (member.published().ring != 0) return;
  for (const swim::record_ptr& each : *member.published().members) {
    if (!runs(*each)) continue;
    const simulated_member& peer = cluster_.at(id_of_name(each->name()));
    if (peer.published().ready_since > now() - time(1s) || !owns_keys(peer.life().self())) continue;
    planned_since_ = base::never;
    return broken(
        promise::no_request_lost, at,
        "its ring is empty, although " + std::string(each->name()) + " has long been ready");
  }
}

// Refused means unready.

bool promises::is_refusing(member_id seed, member_id at) const {
  const faults& past = cluster_.faults;
  return seed != at && cluster_.running(seed) &&
         (cluster_.is_misconfigured(seed) || cluster_.is_misconfigured(at)) &&
         past.path(at, seed, protocol::streams) == passage::open &&
         !is_lost(past.path(seed, at, protocol::streams)) && !past.was_sick(now(), seed, 1s) &&
         !past.was_sick(now(), at, 1s);
}

void promises::refused_means_unready(member_id at) {
  process& own = members_[at];
  if (own.has_had_peers || !is_network_good(little_loss)) return;
  // Once it has been refused, only the end of that seed excuses it, or what looks like its end.
  const bool is_lasting =
      now() >= own.unready_from && own.refused_by != 0 &&
      cluster_.faults.path(at, own.refused_by, protocol::streams) != passage::refused;
  if (own.refused_by == 0 || (!is_lasting && !is_refusing(own.refused_by, at))) {
    std::vector<member_id> refusing;
    std::ranges::copy_if(seeds_, std::back_inserter(refusing),
                         [&](auto seed) { return is_refusing(seed, at); });
    own.refused_by = refusing.size() >= (own.was_first ? 2 : 1) ? refusing.front() : 0;
    own.unready_from = now() + time(promised::unready_when_refused);
  }
  if (own.refused_by == 0 || now() < own.unready_from) return;
  applies(promise::refused_means_unready);
  if (!cluster_.at(at).published().is_ready()) return;
  broken(promise::refused_means_unready, at,
         "it is ready, although " + name_of(std::exchange(own.refused_by, 0)) + " refuses it");
}

}  // namespace lifering::sim
