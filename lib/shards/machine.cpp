#include "shards/machine.hpp"

#include <algorithm>

#include "shards/codec.hpp"

namespace lifering::shards::detail {

machine::machine(context shared, participant self, key_log undone)
    : shared_(shared), group_(shared_, std::move(self)) {
  router_.erasures() = std::move(undone);
}

void machine::receive(session_id from, message incoming) {
  if (group_.must_rejoin()) return;
  const auto* envelope = std::get_if<relayed>(&incoming.body);
  if (envelope == nullptr || incoming.sequence != 0) return handle(from, std::move(incoming));
  if (!group_.on_relayed(from, *envelope)) return;
  std::string_view bytes = envelope->bytes;
  if (auto content = decode(bytes, shared_.settings)) handle(envelope->from, std::move(*content));
}

void machine::handle(session_id from, message incoming) {
  payload& body = incoming.body;
  if (const auto* theirs = std::get_if<report>(&body)) {
    if (!group_.merge(from, *theirs)) return;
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
  return group_.must_rejoin() ? std::nullopt : server_.try_read(shard, key, body);
}

void machine::advance() {
  if (group_.must_rejoin()) return;
  if (shared_.now > deadline_ + tick) group_.forgive_stall(shared_.now - deadline_);
  if (group_.advance()) shards_.on_settled();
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
  group_.flush(shards_.table());

  deadline_ = group_.next_deadline();
  if (router_.busy() || server_.busy() || shards_.busy()) {
    deadline_ = std::min(deadline_, shared_.now + tick);
  }
}

// A peer sends us no request after it has acknowledged our last hand-over. So once everything is
// acknowledged, no request is on its way here.
bool machine::can_end() const {
  if (router_.busy() || server_.busy() || !group_.all_acknowledged()) return false;
  const status state = describe();
  return group_.current().origin == 0 ||
         (state.balanced && (state.shards_held == 0 || group_.knows_all()));
}

void machine::end() {
  router_.abort();
  if (!group_.must_rejoin()) group_.announce_leave(shards_.table());
}

key_log machine::take_undone_writes() {
  key_log undone = std::move(router_.erasures());
  if (group_.lost_as_minority()) undone.merge(server_.writes_without_quorum());
  return undone;
}

status machine::describe() const {
  status result = shared_.counters;
  result.serving = group_.can_serve();
  result.nodes = group_.current().members.size();
  shards_.describe(result);
  result.balanced = result.balanced && !router_.erasing();
  return result;
}

}  // namespace lifering::shards::detail
