#include "simulator.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <utility>

namespace lifering_test::handoff {

using namespace std::chrono_literals;

simulator::process::process(simulator& world, std::size_t at)
    : slot(at),
      clock_offset(world.up_to(1h)),
      machine({.self = name_of(at),
               .objects = store,
               .last_id = world.random.next() >> 1,
               .bounds = {.transfer = 60, .chunk = 50, .in_transit = 200},
               .has_time = [&world] { return world.random.chance(9, 10); },
               .now = world.now + clock_offset}) {
  heard_at.fill(world.now);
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
      if (each->is_leaving || (each->has_map && !each->machine.status().is_settled)) return false;
      open += static_cast<std::size_t>(
          std::ranges::count_if(each->store.gates, &detail::gate::is_open));
    }
    return open == segments || (has_mapless && open < segments);
  };
  const instant deadline = now + limit;
  for (int calm = 0; calm < 8; calm = is_settled() ? calm + 1 : 0) {
    ensure(now < deadline || calm > 0, "a segment stays closed, or has two holders");
    run_for(100ms);
  }
}

// The application.

void simulator::request(process& at, std::size_t key) {
  const std::uint32_t segment = at.store.segment_of(key);
  detail::gate& entrance = at.store.gates[segment];
  if (now + at.clock_offset >= at.machine.open_until() || !entrance.enter()) {
    at.store.wanted = {segment};
    return;
  }
  for (const member& other : members) {
    const bool is_open = other && other.get() != &at && other->store.gates[segment].is_open();
    ensure(!is_open || writes.allows_loss, "a segment is open on two members");
  }
  std::string& object = at.store.objects[key];
  if (!checks_writes) return;
  const std::size_t version = writes.write({.key = key,
                                            .found = object.empty() ? 0 : std::stoul(object),
                                            .at = now,
                                            .lost_at = entrance.lost_at.load() - at.clock_offset,
                                            .side = at.side,
                                            .alarmed_at = at.alarmed_at,
                                            .must_prevail = prevails(at)});
  object = std::to_string(version) + std::string(key, ' ');
  if (at.store.locked || !random.chance(1, 30)) return;
  at.store.locked = key;
  post(members[at.slot], up_to(200ms), [](process& holder) { holder.store.locked.reset(); });
}

void simulator::request_everything() {
  for (const member& each : members) {
    for (std::size_t key = 0; each && now >= each->paused_until && key < keys; ++key)
      request(*each, key);
  }
}

// The machines and their queries.

void simulator::feed(const member& to, const std::function<void(detail::machine&)>& input) {
  if (to->is_leaving) post(to, 0ms, [this](process& leaver) { finish_leave(leaver); });
  if (!to->has_map) return;
  request(*to, random.below(keys));
  const std::uint64_t created = to->machine.counts().segments_created;
  to->machine.set_time(now + to->clock_offset);
  input(to->machine);
  for (const detail::call& query : to->machine.advance())
    send(to, query);
  to->machine.take_notices();
  segments_created += to->machine.counts().segments_created - created;
  request(*to, random.below(keys));
  const instant deadline = std::max(to->machine.next_deadline() - to->clock_offset, now);
  if (deadline < to->wakes_at) {
    to->wakes_at = deadline;
    post(to, deadline - now, [this, deadline](process& sleeper) {
      if (sleeper.wakes_at != deadline) return;
      sleeper.wakes_at = instant::max();
      feed(members[sleeper.slot], [](auto&) {});
    });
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
    const auto deliver = [=, this](process& target) {
      const bool is_blocked =
          blocks_queries[from->slot][slot] ||
          (blocks_tcp[from->slot][slot] && state->query.kind == detail::topic::chunk);
      const record& sender = target.known[from->slot];
      const bool has_failed = sender.is_gone && sender.epoch == from->known[from->slot].epoch;
      if (is_blocked || has_failed || now < cut_until[from->slot][slot]) return;
      std::optional<std::string> bytes;
      feed(members[slot], [&](auto& machine) {
        bytes = machine.respond(state->query.kind, name_of(from->slot), state->query.payload);
      });
      post(from, latency(), std::bind_front(on_response, name, bytes));
    };
    for (int copy = random.chance(1, 10) ? 0 : 1; copy < 2; ++copy) {
      after(latency() * (copy == 0 ? 3 : 1), [=, this] { post(members[slot], 0ms, deliver); });
    }
  }
}

// Changes.

void simulator::start(std::size_t slot, bool has_map) {
  const auto seed = std::ranges::find_if(members, [](const member& each) { return bool(each); });
  const auto joiner = std::make_shared<process>(*this, slot);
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
    if (was_paused || reaches(at->slot, slot)) at->heard_at[slot] = now;
    if (slot == at->slot) continue;
    if (!at->known[slot].is_gone) ++peers;
    if (!at->known[slot].is_gone && now - at->heard_at[slot] > 1s) unresponsive.push_back(slot);
    if (!members[slot] && now >= cut_until[at->slot][slot] && random.chance(1, 3))
      learn(at, slot, ended_[slot]);
    if (!reaches(at->slot, slot) || random.chance(1, 2)) continue;
    if (at->known[slot].is_gone) accuse(members[slot], at->known[slot]);
    learn(at, slot, members[slot]->known[slot]);
  }
  const bool is_isolated = peers >= 2 && unresponsive.size() == peers;
  if (std::exchange(at->is_isolated, is_isolated) != is_isolated) show_view(at);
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
    detail::view seen{.self = {own.epoch, own.incarnation, own.phase},
                      .is_isolated = to.is_isolated};
    auto owners = std::make_shared<std::array<std::string, segments>>();
    std::array<std::uint32_t, segments> best{};
    for (std::uint32_t slot = 0; slot < slots; ++slot) {
      const record& each = to.known[slot];
      if (each.is_gone) continue;
      if (slot != to.slot) seen.peers[name_of(slot)] = {each.epoch, each.incarnation, each.phase};
      if (each.phase != member_phase::serving) continue;
      const std::uint32_t salt =
          lifering::mix32(slot * 64 + static_cast<std::uint32_t>(each.weight) + 1);
      seen.ring_checksum += salt;
      for (std::uint32_t segment = 0; segment < segments; ++segment) {
        const std::uint32_t score = lifering::mix32(salt + segment) | 1;
        if (score > best[segment]) (*owners)[segment] = name_of(slot);
        best[segment] = std::max(best[segment], score);
      }
    }
    seen.owner_of = [owners](std::uint32_t segment) {
      return std::string_view((*owners)[segment]);
    };
    feed(members[to.slot], [&](auto& machine) { machine.observe(std::move(seen)); });
  });
}

}  // namespace lifering_test::handoff
