#include "shards/ownership/keeper.hpp"

#include <algorithm>

namespace lifering::shards::detail {
namespace {

constexpr duration acquire_retry_interval = std::chrono::seconds{1};

/// The name of the shard's owner, if that is another node and it answers us.
const std::string* reachable_owner(shard_id id, machine& node) {
  group& members = node.members();
  const session_id owner = node.table()[id].owner();
  const channel* link = members.channel_to(owner);
  if (link == nullptr || !link->is_open() || members.silent(owner)) return nullptr;
  return &std::ranges::find(members.current().members, owner, &participant::id)->name;
}

}  // namespace

bool holding::valid(instant now) const noexcept {
  instant end = *lease;
  while (now >= end) {
    if (lease->compare_exchange_weak(end, instant{})) return false;
  }
  return !ended;
}

keeper::keeper(const options& settings, timing limits, listener& out)
    : settings_(settings),
      limits_(limits),
      out_(out),
      shards_(std::size_t{1} << settings.shard_bits) {}

holding_ptr keeper::try_enter(std::string_view key, instant now) {
  shard& home = shard_for(key);
  const std::lock_guard lock(home.mutex);
  const auto found = home.keys.find(key);
  if (found == home.keys.end()) return nullptr;
  key_state& state = found->second;
  if (!state.open || !state.open->valid(now)) return nullptr;
  state.used = true;
  ++state.open->guards;
  return state.open;
}

// A node that the shard is about to reach waits for it. If it forwarded the request, the owner
// would only send it back.
const std::string* keeper::holder_of(std::string_view key, machine& node) const {
  const shard_id id = shard_of(key, settings_);
  return node.shards().is_arriving(id) ? nullptr : reachable_owner(id, node);
}

const std::string* keeper::last_holder_of(std::string_view key) const {
  const std::string& name = last_holders_.at(shard_of(key, settings_));
  return name.empty() ? nullptr : &name;
}

// Finds or adds the key, and has the next advance() look at it.
keeper::key_state& keeper::touch(std::string_view key) {
  shard& home = shard_for(key);
  const std::lock_guard lock(home.mutex);
  const auto position = home.keys.try_emplace(std::string(key)).first;
  busy_.emplace(position->first, position);
  return position->second;
}

void keeper::enter(call_id id, std::string_view key, instant deadline) {
  touch(key).waiters.push_back({id, deadline});
}

void keeper::keep_active(std::string_view key) {
  touch(key).kept = true;
}

void keeper::deactivate(std::string_view key, instant now) {
  key_state& state = touch(key);
  state.kept = false;
  if (state.held && !state.release_by) state.release_by = now + limits_.release_timeout;
}

void keeper::start(handler_kind kind, key_state& state) {
  state.at = kind == handler_kind::acquire   ? stage::acquiring
             : kind == handler_kind::release ? stage::releasing
                                             : stage::losing;
  if (kind == handler_kind::lose) {
    state.held->ended = true;
    ++counters_.lost;
  }
  out_.run(kind, state.held);
}

void keeper::finished(const holding& held, const result<>& outcome, instant now) {
  key_state& state = touch(held.key);
  const bool valid = held.valid(now);
  if (state.at == stage::acquiring && outcome) {
    ++counters_.acquired;
    if (!valid) return start(handler_kind::lose, state);
    state.at = stage::active;
    state.used_at = now;
    return;
  }
  if (state.at == stage::releasing) {
    if (!outcome || !valid) return start(handler_kind::lose, state);
    ++counters_.released;
  } else if (state.at == stage::acquiring && valid) {
    state.retry_at = now + acquire_retry_interval;
    for (const waiter& each : std::exchange(state.waiters, {}))
      out_.refuse(each.id, outcome);
  }
  state.held->ended = true;
  state.held = nullptr;
  state.at = stage::none;
  state.release_by = state.lost_at = std::nullopt;
  --counters_.active;
}

// A lost key holds up its shard until `lose` has finished, but not for longer than it would have
// had after the end of the lease.
bool keeper::is_given_up(const key_state& state, instant now) const {
  return !state.held || (state.lost_at && now >= *state.lost_at + 2 * margin());
}

bool keeper::may_hand_over(shard_id id, instant now) {
  shards_[id].asked = true;
  return std::ranges::all_of(shards_[id].keys,
                             [&](const auto& each) { return is_given_up(each.second, now); });
}

bool keeper::holds_nothing(instant now) const {
  return std::ranges::all_of(shards_, [&](const shard& home) {
    return std::ranges::all_of(home.keys,
                               [&](const auto& each) { return is_given_up(each.second, now); });
  });
}

// Returns false if there has been a break, which ends all holdings.
bool keeper::renew_lease(instant until, instant now) {
  if (lease_) {
    instant end = *lease_;
    if (now < end && now < until && lease_->compare_exchange_strong(end, until)) return true;
    *std::exchange(lease_, nullptr) = instant{};
    return false;
  }
  if (now < until) lease_ = std::make_shared<lease_end>(until);
  return true;
}

instant keeper::advance(machine& node, instant now, bool closing) {
  group& members = node.members();
  // We stop a little before the lease does, so that `lose` has time to run.
  const instant until = members.ousted() ? instant{} : members.unchallenged_until() - margin();
  const bool unbroken = renew_lease(until, now);
  for (shard_id id = 0; id < shards_.size(); ++id) {
    shard& home = shards_[id];
    const bool moving = std::exchange(home.asked, false);
    const bool serves = lease_ && !closing && !moving && node.table()[id].owner() == members.self();
    if (std::exchange(home.serves, serves) == serves && unbroken) continue;
    for (auto each = home.keys.begin(); each != home.keys.end(); ++each)
      busy_.emplace(each->first, each);
  }
  find_idle_keys(now);

  for (auto each = busy_.begin(); each != busy_.end();) {
    const auto position = each->second;
    auto& [key, state] = *position;
    if (step(key, state, node, now)) {
      ++each;
      continue;
    }
    each = busy_.erase(each);
    if (state.held || state.kept) continue;
    shard& home = shard_for(key);
    const std::lock_guard lock(home.mutex);
    home.keys.erase(position);
  }
  if (!busy_.empty() || !unbroken) return now + tick;
  return std::min(lease_ ? until : instant::max(), next_idle_search_);
}

void keeper::find_idle_keys(instant now) {
  if (limits_.idle_timeout == duration{}) next_idle_search_ = instant::max();
  if (now < next_idle_search_) return;
  next_idle_search_ = now + limits_.idle_timeout / 8;
  for (shard& home : shards_) {
    const std::lock_guard lock(home.mutex);
    for (auto each = home.keys.begin(); each != home.keys.end(); ++each) {
      key_state& state = each->second;
      if (!state.open || state.kept) continue;
      // A guard that lives now may end just after this search, so it counts for the next one too.
      if (std::exchange(state.used, state.open->guards != 0) || state.used) state.used_at = now;
      if (now < state.used_at + limits_.idle_timeout) continue;
      state.open = nullptr;
      state.release_by = now + limits_.release_timeout;
      busy_.emplace(each->first, each);
    }
  }
}

// Returns whether the key waits for something.
bool keeper::step(const std::string& key, key_state& state, machine& node, instant now) {
  shard& home = shard_for(key);
  if (state.held) step_holding(home, state, now);
  const bool wanted = !state.waiters.empty() || (state.kept && now >= state.retry_at);
  if (!state.held && home.serves && wanted) {
    state.held = std::make_shared<holding>(key, lease_);
    ++counters_.active;
    node.members().note_write();
    start(handler_kind::acquire, state);
  }
  answer_waiters(key, state, node, now);  // Last, so that even a timeout of 0 starts `acquire`.
  if (state.held) return state.at != stage::active || !state.waiters.empty();
  return !state.waiters.empty() || (state.kept && home.serves);
}

void keeper::step_holding(shard& home, key_state& state, instant now) {
  holding& held = *state.held;
  if (!home.serves && !state.release_by) state.release_by = now + limits_.release_timeout;
  if (state.release_by && now >= *state.release_by && held.valid(now)) {
    held.ended = true;
    out_.overdue(held.key);
  }
  if (!state.lost_at && !held.valid(now)) state.lost_at = now;

  if (state.at == stage::active) {
    // Requests that have waited for `acquire` get in even if the key has to go again by now.
    if (!state.lost_at) {
      for (const waiter& each : std::exchange(state.waiters, {})) {
        ++held.guards;
        out_.admit(each.id, state.held);
      }
    }
    if (state.release_by || state.lost_at) state.at = stage::closing;
    const std::lock_guard lock(home.mutex);
    state.open = state.at == stage::active ? state.held : nullptr;
    state.used = true;
  }
  if (state.at != stage::closing) return;
  if (state.lost_at) return start(handler_kind::lose, state);
  if (held.guards == 0) start(handler_kind::release, state);
}

void keeper::answer_waiters(const std::string& key, key_state& state, machine& node, instant now) {
  if (state.waiters.empty()) return;
  const std::string* holder = holder_of(key, node);
  std::erase_if(state.waiters, [&](const waiter& each) {
    if (holder != nullptr && out_.forward(each.id, *holder)) return true;
    if (now < each.deadline) return false;
    if (!lease_) {
      out_.refuse(each.id, {errc::unreachable, "this member has no majority of its group"});
    } else if (state.at == stage::acquiring || shard_for(key).serves) {
      out_.refuse(each.id, {errc::timed_out, "the key has not been acquired yet"});
    } else {
      out_.refuse(each.id, {errc::timed_out, "the key is moving, or its holder doesn't answer"});
    }
    return true;
  });
}

void keeper::end(machine& node) {
  for (shard_id id = 0; id < shards_.size(); ++id) {
    const std::string* owner = reachable_owner(id, node);
    last_holders_.push_back(owner != nullptr ? *owner : "");
  }
  for (const auto& [key, position] : busy_) {
    const std::string* holder = last_holder_of(key);
    for (const waiter& each : std::exchange(position->second.waiters, {})) {
      if (holder == nullptr || !out_.forward(each.id, *holder))
        out_.refuse(each.id, {errc::stopped, "this member has left its group"});
    }
  }
}

}  // namespace lifering::shards::detail
