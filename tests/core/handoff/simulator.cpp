#include "simulator.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <utility>

namespace lifering_test::handoff {

using namespace std::chrono_literals;

simulator::process::process(simulator& world, std::size_t at, bool keeps_backups)
    : slot(at),
      clock_offset(world.up_to(1h)),
      wall_error(world.random.chance(1, 4) ? world.up_to(20s) : world.up_to(2ms)),
      has_backups(keeps_backups),
      machine({.self = name_of(at),
               .objects = store,
               .last_id = world.random.next() >> 1,
               .has_backups = has_backups,
               .bounds = {.batch = 100, .min_window = 300, .max_window = 3000, .backlog = 4000},
               .has_time = [&world] { return world.random.chance(9, 10); },
               .now = world.now + clock_offset}) {
  heard_at.fill(world.now);
  store.merge = [this, &world](const std::string& kept, const std::string& other) -> std::string {
    store.was_misused |=
        world.checks_writes && world.writes.has_common_past(std::stoul(kept), std::stoul(other));
    throw std::runtime_error("the checker knows no version with two parents");
  };
}

simulator::simulator(std::uint64_t seed)
    : random(seed), slowness_(5ms + up_to(150ms)), slow_share_(1 + random.below(4)) {}

milliseconds simulator::up_to(milliseconds limit) {
  return milliseconds(random.below(static_cast<std::uint64_t>(limit.count()) + 1));
}

milliseconds simulator::latency() {
  return up_to(random.chance(1, slow_share_) ? slowness_ : 2ms);
}

// Time.

void simulator::after(milliseconds delay, std::function<void()> event) {
  events_.emplace(now + delay, std::move(event));
}

void simulator::post(const member& to, milliseconds delay, std::function<void(process&)> input) {
  if (!to) return;
  after(delay, [this, to, input = std::move(input)] {
    if (members[to->slot] != to) return;
    now < to->paused_until ? post(to, to->paused_until - now + up_to(3ms), input) : input(*to);
  });
}

void simulator::run_for(milliseconds time) {
  const instant end = now + time;
  while (!events_.empty() && events_.begin()->first <= end) {
    const auto next = events_.extract(events_.begin());
    now = next.key();
    next.mapped()();
  }
  now = end;
}

void simulator::settle(milliseconds limit) {
  const auto is_settled = [this] {
    std::size_t open = 0;
    bool has_mapless = false;
    for (const member& each : members) {
      if (!each) continue;
      for (std::size_t slot = 0; slot < slots; ++slot) {
        const record& seen = each->known[slot];
        if (members[slot] ? seen != members[slot]->known[slot] : !seen.is_gone) return false;
      }
      has_mapless = has_mapless || !each->has_map;
      const bool may_settle = each->has_map && !each->is_in_last_of_three_zones;
      if (each->is_leaving || (may_settle && !each->machine.status().is_settled)) return false;
      for (const detail::gate& entrance : each->store.gates)
        open += entrance.is_open ? 1U : 0U;
    }
    return has_mapless ? open <= segments : open == segments && has_all_backups();
  };
  const instant deadline = now + limit;
  for (int calm = 0; calm < 5; calm = is_settled() ? calm + 1 : 0) {
    ensure(now < deadline || calm > 0,
           "a segment stays closed, or has two holders or not one backup");
    run_for(100ms);
  }
}

bool simulator::has_all_backups() const {
  std::size_t owners = 0;
  std::size_t objects = 0;
  std::size_t kept = 0;
  std::size_t unprotected = 0;
  for (const member& each : members) {
    if (!each) continue;
    if (!each->has_backups || each->store.unsavable || each->is_in_last_of_three_zones) return true;
    owners += each->known[each->slot].phase == member_phase::serving ? 1U : 0U;
    objects += each->store.size();
    kept += each->machine.status().kept_objects;
    unprotected += each->machine.status().unprotected_segments;
  }
  // A few changes are always on their way.
  return owners < 2 || (unprotected == 0 && kept <= objects + 2 && objects <= kept + 2);
}

// The application.

void simulator::request(process& at, std::size_t key, bool must_write) {
  const std::uint32_t segment = at.store.segment_of(key);
  const detail::gate& entrance = at.store.gates[segment];
  if (now + at.clock_offset >= at.machine.open_until() || !entrance.is_open) {
    at.store.wanted = {segment};
    return;
  }
  if (at.store.is_locked(key)) return;
  for (const member& other : members) {
    const bool is_open = other && other.get() != &at && other->store.gates[segment].is_open;
    ensure(!is_open || writes.allows_loss, "a segment is open on two members");
  }
  const bool is_unsure = entrance.is_unsure || at.machine.is_deserted();
  const history::lock held{.key = key,
                           .found = std::stoul(at.store.find(key).value_or("0")),
                           .at = now,
                           .lost_at = is_unsure ? now : entrance.lost_at.load() - at.clock_offset,
                           .side = at.side,
                           .alarmed_at = at.alarmed_at};
  std::size_t version = checks_writes ? writes.read(held) : 0;
  const bool erases = !must_write && random.chance(1, 8);
  at.store.lock(key);
  if ((must_write || random.chance(3, 4)) && (!checks_writes || writes.may_write(held, erases))) {
    version = checks_writes ? writes.write(held, version, erases) : ++locks_;
    at.store.write(key, erases ? std::nullopt
                               : std::optional(std::to_string(version) + std::string(key, ' ')));
  } else if (held.found == 0 && writes.is_split) {
    version = 0;  // This side may lack a copy, so the absence is no proof of an erasure.
  }
  if (must_write || !random.chance(1, 15)) return end_lock(at, key, version);
  post(members[at.slot], up_to(200ms),
       [=, this](process& holder) { end_lock(holder, key, version); });
}

void simulator::end_lock(process& at, std::size_t key, std::size_t version) {
  detail::commit waiting{.deadline = now + at.clock_offset + 10s,
                         .done = [=, this](const lifering::result<>& outcome) {
                           ++(outcome ? commits : failed_commits);
                           if (outcome && checks_writes) writes.commit(key, version);
                         }};
  at.store.wall_time = static_cast<std::uint64_t>((now + at.wall_error).count()) * 1000;
  const bool commits_it = at.has_backups && key != at.store.unsavable && random.chance(2, 3);
  at.store.unlock(key, commits_it ? &waiting : nullptr);
  wake(at, now + (random.chance(1, 8) ? up_to(10ms) : 0ms));
}

void simulator::request_everything(bool must_write) {
  for (const member& each : members) {
    for (std::size_t key = 0; each && now >= each->paused_until && key < keys; ++key)
      request(*each, key, must_write);
  }
}

// The machines, their queries and their connections.

void simulator::feed(const member& to, const std::function<void(detail::machine&)>& input) {
  if (to->is_leaving) post(to, 0ms, [this](process& leaver) { finish_leave(leaver); });
  if (!to->has_map) return;
  if (random.chance(1, 5)) request(*to, random.below(keys));
  const detail::counters before = to->machine.counts();
  to->store.wall_time = static_cast<std::uint64_t>((now + to->wall_error).count()) * 1000;
  to->machine.set_time(now + to->clock_offset, to->store.wall_time);
  input(to->machine);
  if (random.chance(1, 10)) request(*to, random.below(keys));
  to->machine.advance();
  for (const detail::call& query : to->machine.take_calls())
    send(to, query);
  for (detail::link_action& action : to->machine.take_actions())
    carry_out(to, std::move(action));
  for (const auto& completion : to->machine.take_completions())
    completion();
  to->machine.take_notices();
  ensure(!to->store.was_misused,
         "an object was replaced under a lock, or merged with its own past");
  segments_created += to->machine.counts().segments_created - before.segments_created;
  segments_promoted += to->machine.counts().segments_promoted - before.segments_promoted;
  wake(*to, std::max(to->machine.next_deadline() - to->clock_offset, now));
}

void simulator::wake(process& sleeper, instant deadline) {
  if (deadline >= sleeper.wakes_at) return;
  sleeper.wakes_at = deadline;
  post(members[sleeper.slot], deadline - now, [this, deadline](process& woken) {
    if (woken.wakes_at != deadline) return;
    woken.wakes_at = instant::max();
    feed(members[woken.slot], [](auto&) {});
  });
}

void simulator::carry_out(const member& from, detail::link_action action) {
  using verb = detail::link_action::verb;
  if (action.what == verb::dial) {
    const std::size_t slot = std::stoul(action.bytes);
    from->connections[action.link] = std::make_shared<connection>(
        connection{{from, members[slot]}, {from->slot, slot}, {action.link, 0}, action.tag});
    return;
  }
  const auto found = from->connections.find(action.link);
  if (found == from->connections.end()) return;
  const std::shared_ptr<connection> link = found->second;
  const std::size_t other = link->slot[0] == from->slot ? 1 : 0;
  if (action.what == verb::send) return transmit(link, other, std::move(action.bytes));
  from->connections.erase(found);
  if (random.chance(1, 2)) link->frames[other].clear();
  transmit(link, other, std::nullopt);
}

void simulator::transmit(const std::shared_ptr<connection>& link, std::size_t to,
                         std::optional<std::string> frame) {
  link->frames[to].push_back(std::move(frame));
  if (link->frames[to].size() == 1) after(latency(), [=, this] { deliver(link, to); });
}

void simulator::deliver(const std::shared_ptr<connection>& link, std::size_t to) {
  auto& frames = link->frames[to];
  if (frames.empty()) return;
  const std::size_t from = link->slot[1 - to];
  const std::size_t slot = link->slot[to];
  const member target = link->ends[to].lock();
  const bool is_new = link->id[to] == 0;
  const bool is_there =
      target && members[slot] == target &&
      (is_new ? target->machine.tag() == link->tag : target->connections.contains(link->id[to]));
  if (now < cut_until[from][slot] || blocks_tcp[from][slot] || blocks_queries[from][slot] ||
      (is_there && now < target->paused_until))
    return after(100ms + up_to(400ms), [=, this] { deliver(link, to); });
  if (!is_there) {
    // A host that has lost power resets nothing.
    if (frames.back() && (members[slot] || random.chance(1, 2)))
      transmit(link, 1 - to, std::nullopt);
    return frames.clear();
  }
  feed(target, [&](detail::machine& machine) {
    if (is_new) target->connections[link->id[to] = machine.on_accepted()] = link;
    do {
      const std::optional<std::string> next = std::move(frames.front());
      frames.pop_front();
      next ? machine.on_frame(link->id[to], *next) : machine.on_closed(link->id[to]);
      if (!next) target->connections.erase(link->id[to]), frames.clear();
    } while (!frames.empty() && random.chance(2, 3));
    if (!frames.empty()) after(up_to(2ms), [=, this] { deliver(link, to); });
  });
}

void simulator::break_connection(std::size_t slot) {
  const auto& all = members[slot]->connections;
  if (all.empty()) return;
  const auto link =
      std::next(all.begin(), static_cast<std::ptrdiff_t>(random.below(all.size())))->second;
  for (const std::size_t to : {0U, 1U}) {
    link->frames[to].clear();
    transmit(link, to, std::nullopt);
  }
}

void simulator::send(const member& from, const detail::call& query) {
  struct progress {
    detail::call query;
    lifering::query_result result{};
    bool has_ended = false;
  };
  const auto state = std::make_shared<progress>(progress{query});
  const auto end = [this, state](process& requester) {
    if (std::exchange(state->has_ended, true)) return;
    lifering::query_result& result = state->result;
    for (const std::string& name : state->query.to) {
      if (!result.responses.contains(name) && std::ranges::count(result.declined, name) == 0)
        result.unresponsive.push_back(name);
    }
    feed(members[requester.slot],
         [&](auto& machine) { machine.on_result(state->query.id, result); });
  };
  const auto on_response = [state, end](const std::string& name, std::optional<std::string> bytes,
                                        process& requester) {
    lifering::query_result& result = state->result;
    if (state->has_ended || result.responses.contains(name) ||
        std::ranges::count(result.declined, name) > 0)
      return;
    bytes ? void(result.responses.emplace(name, *bytes)) : result.declined.push_back(name);
    if (result.responses.size() + result.declined.size() == state->query.to.size()) end(requester);
  };
  // A query that times out may still arrive. Several such queries in a row would be a fault.
  const bool times_out = from->recent_losses < 2 && random.chance(1, 25);
  if (times_out) {
    ++from->recent_losses;
    post(from, 20s, [](process& requester) { --requester.recent_losses; });
  }
  post(from, times_out ? up_to(slowness_) : query.timeout, end);

  for (const std::string& name : query.to) {
    const std::size_t slot = std::stoul(name);
    const auto arrive = [=, this](process& target) {
      const record& sender = target.known[from->slot];
      const bool has_failed = sender.is_gone && sender.epoch == from->known[from->slot].epoch;
      if (blocks_queries[from->slot][slot] || has_failed || now < cut_until[from->slot][slot])
        return;
      std::optional<std::string> bytes;
      feed(members[slot], [&](auto& machine) {
        bytes = machine.respond(state->query.kind, name_of(from->slot), state->query.payload);
      });
      if (now >= cut_until[slot][from->slot])
        post(from, latency(), std::bind_front(on_response, name, bytes));
    };
    for (int copy = random.chance(1, 10) ? 0 : 1; copy < 2; ++copy) {
      after(latency() * (copy == 0 ? 3 : 1), [=, this] { post(members[slot], 0ms, arrive); });
    }
  }
}

// Changes.

void simulator::start(std::size_t slot, bool has_map) {
  const auto seed = std::ranges::find_if(members, [](const member& each) { return bool(each); });
  const auto joiner = std::make_shared<process>(*this, slot, has_backups());
  joiner->has_map = has_map;
  const record own{.epoch = ++last_epoch_, .is_gone = false};
  if (seed != members.end()) {
    joiner->known = (*seed)->known;
    joiner->side = (*seed)->side;
    learn(*seed, slot, own);
  }
  joiner->known[slot] = own;
  members[slot] = joiner;
  announce(slot);
  gossip(joiner);
}

void simulator::update(std::size_t slot, member_phase phase, std::uint64_t weight) {
  record& own = members[slot]->known[slot];
  own = {own.epoch, own.incarnation + 1, false, phase, weight};
  announce(slot);
}

void simulator::leave(std::size_t slot) {
  const member leaver = members[slot];
  update(slot, member_phase::draining, leaver->known[slot].weight);
  // The driver reads the view before it learns of the leave.
  post(leaver, slowness_ + 1ms, [this, leaver](process&) {
    leaver->is_leaving = true;
    feed(leaver, [&](auto& machine) { machine.on_leave(now + leaver->clock_offset + 1min); });
  });
}

void simulator::finish_leave(const process& leaver) {
  const detail::progress state = leaver.machine.status();
  if (leaver.has_map && !state.is_settled) return;
  lost_in_leaves += state.lost_in_drain;
  const std::size_t slot = leaver.slot;
  crash(slot);
  for (const member& each : members) {
    post(each, 4 * latency(), [this, slot, last = ended_[slot]](process& peer) {
      learn(members[peer.slot], slot, last);
    });
  }
}

void simulator::crash(std::size_t slot) {
  const bool closes_sockets = members[slot]->is_leaving || random.chance(1, 2);
  for (const auto& [id, link] : std::exchange(members[slot]->connections, {})) {
    const std::size_t other = link->slot[0] == slot ? 1 : 0;
    if (random.chance(1, 2)) link->frames[other].clear();
    if (closes_sockets) transmit(link, other, std::nullopt);
  }
  ended_[slot] = std::exchange(members[slot], nullptr)->known[slot];
  ended_[slot].is_gone = true;
}

void simulator::report_failed(std::size_t slot) {
  record failure = members[slot]->known[slot];
  failure.is_gone = true;
  for (const member& each : members) {
    if (each && each->slot != slot) learn(each, slot, failure);
  }
}

// Gossip.

bool simulator::reaches(std::size_t from, std::size_t to) const {
  return members[to] && now >= members[to]->paused_until && now >= cut_until[from][to];
}

void simulator::announce(std::size_t slot) {
  show_view(members[slot]);
  for (const member& each : members) {
    post(each, 4 * latency(), [this, slot, news = members[slot]->known[slot]](process& peer) {
      if (now >= cut_until[slot][peer.slot]) learn(members[peer.slot], slot, news);
    });
  }
}

/// Probes all peers, and exchanges their own records with them.
void simulator::gossip(const member& at) {
  const bool was_paused = now - at->heard_at[at->slot] > 1s;
  std::size_t peers = 0;
  std::vector<std::size_t> unresponsive;
  for (std::size_t slot = 0; slot < slots; ++slot) {
    if (was_paused || (reaches(at->slot, slot) && now >= cut_until[slot][at->slot]))
      at->heard_at[slot] = now;
    if (slot == at->slot) continue;
    if (!at->known[slot].is_gone) ++peers;
    if (!at->known[slot].is_gone && now - at->heard_at[slot] > 1s) unresponsive.push_back(slot);
    if (!members[slot] && now >= cut_until[at->slot][slot] && random.chance(1, 3))
      learn(at, slot, ended_[slot]);
    if (!reaches(at->slot, slot) || random.chance(1, 2)) continue;
    if (at->known[slot].is_gone) accuse(members[slot], at->known[slot]);
    if (now >= cut_until[slot][at->slot]) learn(at, slot, members[slot]->known[slot]);
  }
  const bool is_isolated = peers >= 2 && unresponsive.size() == peers;
  const bool has_news = at->is_isolated != is_isolated || at->suspects != unresponsive;
  at->is_isolated = is_isolated;
  at->suspects = unresponsive;
  if (has_news) show_view(at);
  for (const std::size_t slot : unresponsive) {
    record failure = at->known[slot];
    failure.is_gone = true;
    if (!is_isolated && now - at->heard_at[slot] > 2500ms && random.chance(1, 2))
      learn(at, slot, failure);
  }
  post(at, 100ms + up_to(300ms), [this](process& again) { gossip(members[again.slot]); });
}

void simulator::learn(const member& at, std::size_t slot, const record& news) {
  if (slot == at->slot || news <= at->known[slot]) return;
  at->known[slot] = news;
  at->heard_at[slot] = now;
  show_view(at);
}

void simulator::accuse(const member& at, const record& failure) {
  const record own = at->known[at->slot];
  // A member that has moved on to another incarnation may never hear of its failure.
  if (failure.epoch != own.epoch || failure.incarnation != own.incarnation) return;
  feed(at, [&](auto& machine) {
    machine.on_declared_failed();
    at->alarmed_at = now;
  });
  update(at->slot, own.phase, own.weight);
}

void simulator::show_view(const member& at) {
  post(at, random.chance(1, 8) ? up_to(slowness_) : 0ms, [this](process& to) {
    const record& own = to.known[to.slot];
    detail::view seen{.self = {own.epoch, own.incarnation, own.phase, false, zone_of(to.slot)},
                      .is_isolated = to.is_isolated};
    std::vector<std::pair<std::uint32_t, std::size_t>> ring;  // Each member's salt and slot.
    for (std::uint32_t slot = 0; slot < slots; ++slot) {
      const record& each = to.known[slot];
      if (each.is_gone && each.epoch != 0 && each.phase != member_phase::draining)
        seen.failed_zones.insert(zone_of(slot));
      if (each.is_gone) continue;
      if (slot != to.slot) {
        seen.peers[name_of(slot)] = {each.epoch, each.incarnation, each.phase,
                                     std::ranges::contains(to.suspects, slot), zone_of(slot)};
      }
      if (each.phase != member_phase::serving) continue;
      ring.emplace_back(lifering::mix32(slot * 64 + static_cast<std::uint32_t>(each.weight) + 1),
                        slot);
      seen.ring_checksum += ring.back().first;
      seen.has_other_zone |= zone_of(slot) != seen.self.zone;
    }
    to.is_in_last_of_three_zones =
        seen.failed_zones.size() - seen.failed_zones.count(seen.self.zone) >= 2 &&
        std::ranges::all_of(seen.peers,
                            [&](const auto& each) { return each.second.zone == seen.self.zone; });
    static constexpr std::string_view digits = "0123456789";
    const auto lists = std::make_shared<std::array<std::vector<std::string_view>, segments>>();
    for (std::uint32_t segment = 0; segment < segments; ++segment) {
      std::ranges::sort(
          ring, {}, [segment](const auto& each) { return lifering::mix32(each.first + segment); });
      for (const auto& [salt, slot] : ring)
        (*lists)[segment].push_back(digits.substr(slot, 1));
    }
    seen.owner_of = [lists](std::uint32_t segment) {
      return (*lists)[segment].empty() ? "" : (*lists)[segment][0];
    };
    seen.successors_of = [lists](std::uint32_t segment, std::size_t count) {
      std::vector<std::string_view> first = (*lists)[segment];
      first.resize(std::min(first.size(), count));
      return first;
    };
    feed(members[to.slot], [&](auto& machine) { machine.observe(std::move(seen)); });
  });
}

}  // namespace lifering_test::handoff
