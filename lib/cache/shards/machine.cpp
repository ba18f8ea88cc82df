#include "cache/shards/machine.hpp"

#include <algorithm>
#include <utility>

#include "base/text.hpp"
#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {
namespace {

participant with_settings(participant self, const cache_node_options& settings) {
  self.replicas = static_cast<std::uint8_t>(settings.replicas);
  self.lease_ms = static_cast<std::uint16_t>(settings.lease.count());
  return self;
}

}  // namespace

machine::machine(context shared, participant self, inheritance before)
    : shared_(shared),
      group_(shared_, with_settings(std::move(self), shared.settings)),
      leaving_(before.leaving) {
  router_.erasures() = std::move(before.erasures);
  if (before.used_since) group_.founder().note_use(*before.used_since);
  group_.founder().forbid_until(before.no_founding_until);
}

void machine::observe(gossip_view told) {
  gossip_ = std::move(told);
  if (!group_.must_rejoin()) group_.observe(gossip_, leaving_);
}

void machine::submit(request asked) {
  note_use();
  router_.submit(std::move(asked));
}

void machine::submit_many(call_id id, read_list reads) {
  note_use();
  router_.submit_many(id, std::move(reads));
}

void machine::leave() {
  if (std::exchange(leaving_, true)) return;
  note_use();
  group_.observe(gossip_, leaving_);
}

void machine::receive(session_id from, message incoming) {
  if (group_.must_rejoin()) return;
  if (incoming.sequence != 0) return handle(from, std::move(incoming));
  if (auto* asked = std::get_if<request>(&incoming.body)) {  // It comes from a forwarder.
    const bool takes_it = !closed_ && (group_.contains(from) || group_.was_removed(from));
    return takes_it ? router_.submit_for(from, std::move(*asked))
                    : shared_.out.send_back(from, {asked->id, outcome::unavailable});
  }
  const auto* envelope = std::get_if<relayed>(&incoming.body);
  if (envelope == nullptr) return handle(from, std::move(incoming));
  if (!group_.on_relayed(from, *envelope)) return;
  std::string_view bytes = envelope->bytes;
  if (auto content = decode(bytes, shared_.settings)) handle(envelope->from, std::move(*content));
}

void machine::handle(session_id from, message incoming) {
  payload& body = incoming.body;
  if (const auto* theirs = std::get_if<report>(&body)) {
    if (!group_.merge(from, *theirs)) return;
    follow_branch();
    for (const assignment& each : theirs->assignments)
      shards_.learn(each);
  } else if (!group_.accept(from, incoming)) {
    return;
  } else if (auto* asked = std::get_if<request>(&body)) {
    server_.on_request(from, std::move(*asked));
  } else if (auto* answer = std::get_if<response>(&body)) {
    router_.on_response(from, std::move(*answer));
  } else if (const auto* change = std::get_if<update>(&body)) {
    shards_.on_update(*change);
  } else if (const auto* begin = std::get_if<begin_copy>(&body)) {
    shards_.on_begin_copy(*begin);
  } else if (const auto* notice = std::get_if<relayed>(&body)) {
    group_.on_relayed(from, *notice);
  } else {
    shards_.learn(std::get<assignment>(body));
  }
}

std::optional<response> machine::try_read(shard_id shard, std::string_view key,
                                          std::string_view body) {
  return closed_ || group_.must_rejoin() ? std::nullopt : server_.try_read(shard, key, body);
}

void machine::advance() {
  if (group_.must_rejoin()) return;
  if (shared_.now > deadline_ + tick) group_.forgive_stall(shared_.now - deadline_);
  if (group_.advance()) shards_.on_settled();
  follow_branch();
  shards_.advance();
  server_.begin_turn();
  for (bool answered = true; answered;) {
    router_.advance();
    server_.advance();
    auto responses = server_.take_own_responses();
    answered = !responses.empty();
    for (response& each : responses)
      router_.on_response(group_.self(), std::move(each));
  }
  closed_ = closed_ || (leaving_ && describe().balanced);
  if (closed_) {  // Pings bring the acknowledgements that the leave waits for.
    for (const participant& each : group_.current().members)
      group_.watch(each.id);
  }
  group_.flush([this] { return shards_.to_report(); });

  deadline_ = group_.next_deadline();
  if (router_.busy() || server_.busy() || shards_.busy() || leaving_) {
    deadline_ = std::min(deadline_, shared_.now + tick);
  }
}

// A minority that proceeds without a quorum has missed the majority's changes so far. Its callers
// have been loading every value meanwhile, so dropping the old ones adds nothing to the load.
//
// Its nodes do so at different moments, each perhaps under a branch of its own. So writes wait
// until all agree, or a later clearing would make an owner differ from its backups.
void machine::follow_branch() {
  if (std::exchange(branch_, group_.current().branch) != branch_ &&
      shared_.source == entry_source::loader) {
    clear_store();
    shards_.pause_writes_until_settled();
  }
}

void machine::clear_store() {
  for (shard_id id = 0; id < shared_.shard_count(); ++id)
    shared_.entries.clear(id);
}

bool machine::is_balanced() const {
  const cache_node_stats state = describe();
  return state.balanced && state.serving && group_.knows_all();
}

// Whether each of our shards has another holder, which is staying and which gossip reaches.
bool machine::others_hold_all() const {
  const auto stays = [this](session_id id) {
    const participant* holder = group_.current().find(id);
    return holder != nullptr && !holder->leaving && gossip_.addresses.contains(holder->address);
  };
  return !gossip_.isolated && std::ranges::all_of(table(), [&](const assignment& each) {
    return std::ranges::count(each.holders, group_.self()) == 0 ||
           std::ranges::any_of(each.holders, stays);
  });
}

// A peer sends us no request after it has acknowledged our last hand-over. So once everything is
// acknowledged, no request is on its way here.
bool machine::has_left() const {
  // A node that has lost its connections, as when its sidecar ends first, can hand nothing over.
  // Staying would only keep the other holders from taking over.
  if (leaving_ && group_.stuck_for(shared_.settings.lease) && others_hold_all()) return true;
  if (!leaving_ || router_.busy() || server_.busy() || !group_.all_acknowledged()) return false;
  const cache_node_stats state = describe();
  return group_.current().origin == 0 ||
         (state.balanced && (state.shards_held == 0 || group_.knows_all()));
}

inheritance machine::end() {
  router_.abort();
  if (!group_.must_rejoin()) {
    group_.announce_leave(shards_.to_report());
    return {};
  }
  clear_store();
  ++shared_.counters.resets;
  key_log erasures = std::move(router_.erasures());
  if (const auto round = group_.last_common_round())
    erasures.merge(server_.changes().after(*round));
  // The group that has won exists, even if gossip lists none of its nodes at the moment.
  return {.erasures = std::move(erasures),
          .used_since = group_.founder().used_since(),
          .no_founding_until = shared_.now + shared_.settings.partition_timeout,
          .leaving = leaving_};
}

std::optional<condition> machine::report_condition() const {
  const founding& founder = group_.founder();
  const std::string_view difference = founder.incompatibility();
  if (!founder.used_since() && group_.current().origin == 0 && difference.empty()) return {};
  const cache_node_stats state = describe();
  condition made{.available = state.serving,
                 .settled = state.balanced && !leaving_,  // A leave ends with the node.
                 .summary = std::to_string(state.shards_moving) + " shards moving"};
  if (!state.balanced) made.waiting_for = shards_.waiting_for();
  if (!difference.empty()) made.summary = difference;
  if (shared_.source == entry_source::clients) return made;
  made.unresponsive = group_.unresponsive_names();
  made.degraded = !made.unresponsive.empty();
  for (const std::string& name : made.unresponsive)
    made.summary += ", no answer from " + base::quoted(name);
  if (!state.serving) {
    made.available = made.degraded = true;
    made.summary += ", loading without caching";
    // A drain or a leave must not wait for entries that we don't have or can't hand over.
    made.settled = !difference.empty() || group_.stuck_for(shared_.reconnect_time()) ||
                   (group_.current().origin == 0 && gossip_.weight == 0);
  }
  return made;
}

cache_node_stats machine::describe() const {
  cache_node_stats result = shared_.counters;
  result.serving = group_.can_serve();
  result.nodes = group_.current().members.size();
  shards_.describe(result);
  result.balanced = result.balanced && !router_.erasing();
  return result;
}

}  // namespace lifering::cache_detail
