// What the protocol tells the engine: effects become batches for the publisher, and the protocol's
// state is copied for other threads.
#include <algorithm>
#include <chrono>
#include <utility>

#include "cluster/engine.hpp"

namespace lifering::cluster_detail {

using std::chrono::system_clock;

void engine::on_effects(std::span<const swim::effect> effects) {
  std::vector<message> messages;
  for (const auto& effect : effects) {
    if (const auto* change = std::get_if<swim::member_changed>(&effect)) {
      on_member_changed(*change);
    } else if (const auto* same = std::get_if<swim::member_renewed>(&effect)) {
      roster_.apply(with_own_role(swim::believed(same->subject, same->incarnation, same->state)));
    } else if (const auto* done = std::get_if<swim::completed>(&effect)) {
      if (const auto entry = continuations_.extract(done->command)) entry.mapped()(*done);
    } else if (const auto* received = std::get_if<swim::user_received>(&effect)) {
      messages.push_back({received->from, received->kind, received->payload, system_clock::now()});
    } else if (const auto* refusal = std::get_if<swim::join_refused>(&effect)) {
      status_log_.join_refused(*refusal, steady_now());
      driver_->rejections().add(refusal->reason, refusal->address, refusal->is_advertised,
                                refusal->name);
    } else if (const auto* query = std::get_if<swim::query_received>(&effect)) {
      on_query(*query);
    } else if (const auto* ended = std::get_if<swim::query_ended>(&effect)) {
      refresh_peers();  // Each reply has brought its sender's fingerprint.
      complete(ended->command, {.error = ended->error, .replies = ended->result});
    } else if (const auto* inspected = std::get_if<swim::inspection_ended>(&effect)) {
      on_inspection_ended(*inspected);
    }
  }
  commit();
  for (auto& each : messages)
    dispatcher_->push(std::move(each));
  refresh_measurements();
  if (superseded_) begin_stop();
}

void engine::on_member_changed(const swim::member_changed& effect) {
  member_change change{effect.kind, system_clock::now(), nullptr,
                       swim::believed(effect.subject, effect.incarnation, effect.state)};
  if (effect.kind == event_kind::evicted) ++evictions_;  // Before the log sink, which may be slow.
  status_log_.member_changed(effect.kind, *change.after);
  // An eviction doesn't wait for the publisher: the application may be serving stale data.
  if (effect.kind == event_kind::evicted) return dispatcher_->push({std::move(change)});
  if (effect.kind == event_kind::superseded) superseded_ = true;
  if (!is_notice(effect.kind)) {
    change.after = with_own_role(std::move(change.after));
    change.before = roster_.apply(change.after);
    if (change.before && change.after->present())
      status_log_.member_updated(*change.before, *change.after);
  }
  if (change.after->name() == options_.name) {
    if (announcing_role_ && effect.kind == event_kind::updated) return;
    batch_.urgent = true;
  }
  batch_.changes.push_back(std::move(change));
}

void engine::commit() {
  collect_connectivity();
  collect_own_record();
  batch next = std::exchange(batch_, {});
  next.members = roster_.publish();
  next.ring_changes = roster_.take_ring_changes();
  if (next.members == state_.members && next.can_wait()) return;
  {
    const std::lock_guard lock(mutex_);
    state_.members = next.members;
  }
  publisher_->submit(std::move(next));
}

void engine::collect_connectivity() {
  const auto current = driver_->protocol().connectivity();
  if (std::exchange(collected_connectivity_, current) == current) return;
  if (current == connectivity::joined) has_joined_ = true;
  batch_.connectivity_events.push_back({0, system_clock::now(), current});
  batch_.urgent = true;
}

/// Brings our entry in the roster up to date. The protocol reports no effect when we refute a
/// suspicion, leave or rejoin; and a new role goes into our own ring before it is gossiped.
void engine::collect_own_record() {
  const auto old_role = std::exchange(role_, effective_role());
  if (role_ != old_role) {
    batch_.when_published.push_back(
        [this, value = role_] { post([value](engine& e) { e.announce(value); }); });
  }
  const auto& protocol = driver_->protocol();
  swim::view_row row;
  const bool is_listed = !superseded_ && protocol.find_member(options_.name, row);
  const auto self = with_own_role(swim::believed(protocol.self(), protocol.self()->incarnation,
                                                 is_listed ? row.state : member_state::left));
  if (*self == *state_.self) return;
  const auto before = roster_.apply(self);
  if (static_cast<bool>(before) != self->present()) {
    batch_.urgent = true;
  } else if (before && role_ != old_role) {
    status_log_.member_updated(*before, *self);
    batch_.changes.push_back({event_kind::updated, system_clock::now(), before, self});
  }
  const std::lock_guard lock(mutex_);
  state_.self = self;
}

// --- Copies for other threads ---

void engine::tick() {
  using namespace std::chrono_literals;
  const auto now = steady_now();
  const auto& protocol = driver_->protocol();
  refresh_tombstones();
  refresh_measurements();
  refresh_peers();
  publisher_->expire_history();
  if (state_.self->state != member_state::left) {
    status_log_.connectivity(protocol.connectivity(), state_.self->address, protocol.seed_reports(),
                             now);
    status_log_.blocked_paths(protocol.blocked_paths(), state_.self->address, now);
  }
  if (peers_file_)
    peers_file_->save(peers_file::choose(*state_.members, options_.name, tombstones_));
  // Once a second, on a multiple of 100 ms, so that members on one machine wake it together.
  schedule(timers_->tick, base::round_up(now + 950ms, 100ms), [](engine& e) { e.tick(); });
}

void engine::refresh_measurements() {
  const auto& protocol = driver_->protocol();
  if (tombstones_.size() != protocol.tombstones()) refresh_tombstones();
  const std::lock_guard lock(mutex_);
  measurements_.protocol = protocol.stats();
  measurements_.protocol_gauges = protocol.gauges();
  measurements_.transport = driver_->count();
  measurements_.transport_gauges = driver_->gauges();
  measurements_.view_digest = protocol.view_digest();
  measurements_.local_health = protocol.local_health();
  measurements_.unhealthy = health_.unhealthy();
  rejections_ = driver_->rejections().entries();
}

void engine::refresh_tombstones() {
  std::vector<swim::view_row> rows;
  const auto collect = [&](const swim::record_ptr& subject, std::uint64_t incarnation,
                           member_state state) {
    const bool gone = state == member_state::failed || state == member_state::left;
    if (gone && subject->name() != options_.name) rows.push_back({subject, incarnation, state});
  };
  if (driver_->protocol().tombstones() > 0) driver_->protocol().for_each_member(collect);
  const std::lock_guard lock(mutex_);
  tombstones_ = std::move(rows);
}

void engine::refresh_peers() {
  auto peers = driver_->protocol().peers();
  const bool all_agree =
      !peers.empty() && std::all_of(peers.begin(), peers.end(), [](const auto& peer) {
        return peer.agreement == swim::peer_agreement::agrees;
      });
  const std::lock_guard lock(mutex_);
  if (!all_agree || peers_ring_version_ != announced_ring_version_) agreed_since_ = base::never;
  if (all_agree) agreed_since_ = std::min(agreed_since_, steady_now());
  peers_ = std::move(peers);
  peers_ring_version_ = announced_ring_version_;
}

engine::published_state engine::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

std::vector<member> engine::tombstones() const {
  std::unique_lock lock(mutex_);
  const auto rows = tombstones_;
  lock.unlock();
  std::vector<member> result;
  for (const auto& row : rows)
    result.push_back(swim::to_member(*swim::believed(row.subject, row.incarnation, row.state)));
  std::ranges::sort(result, {}, &member::name);
  return result;
}

ring_agreement engine::agreement() const {
  using namespace std::chrono;
  const auto ring = publisher_->ring();
  const auto members = publisher_->records();
  ring_agreement result;
  result.fingerprint = ring.fingerprint();
  for (const auto& each : *members) {
    if (each->name() != options_.name) result.peers.push_back({std::string(each->name())});
  }
  const std::lock_guard lock(mutex_);
  const auto now = steady_now();
  for (const auto& report : peers_) {
    const auto name = report.record->name();
    const auto peer =
        std::ranges::lower_bound(result.peers, name, std::less<>(), &peer_status::name);
    if (peer == result.peers.end() || peer->name != name) continue;
    if (report.heard) peer->heard_ago = duration_cast<milliseconds>(now - *report.heard);
    if (report.round_trip) peer->round_trip = duration_cast<microseconds>(*report.round_trip);
    if (report.heard) peer->fingerprint = report.fingerprint;
    if (report.agreement == swim::peer_agreement::unknown || peers_ring_version_ != ring.version())
      continue;
    peer->agrees = report.agreement == swim::peer_agreement::agrees;
    ++(*peer->agrees ? result.agreeing : result.differing);
  }
  result.unheard = result.peers.size() - result.agreeing - result.differing;
  if (result.all_agree())
    result.agreed_for = duration_cast<milliseconds>(now - std::min(now, agreed_since_));
  return result;
}

measurements engine::measure() const {
  std::unique_lock lock(mutex_);
  measurements result = measurements_;
  for (const auto& row : tombstones_)
    ++(row.state == member_state::left ? result.left : result.failed);
  lock.unlock();
  const auto members = publisher_->records();
  for (const auto& each : *members)
    ++(each->state == member_state::suspect ? result.suspect : result.alive);
  result.events = dispatcher_->count();
  result.publications = publisher_->count();
  result.connectivity = publisher_->connectivity();
  result.evictions = evictions_;
  return result;
}

}  // namespace lifering::cluster_detail
