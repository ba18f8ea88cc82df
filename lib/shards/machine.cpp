#include "shards/machine.hpp"

#include <algorithm>

namespace lifering::shards::detail {

void machine::receive(session_id from, message incoming) {
  if (group_.ousted()) return;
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
  } else {
    shards_.learn(std::get<assignment>(body));
  }
}

std::optional<response> machine::try_read(shard_id shard, std::string_view key,
                                          std::string_view body) {
  return group_.ousted() ? std::nullopt : server_.try_read(shard, key, body);
}

void machine::advance() {
  if (group_.ousted()) return;
  if (shared_.now > deadline_ + tick) group_.forgive_stall(shared_.now - deadline_);
  if (group_.advance()) shards_.on_settled();
  shards_.advance();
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

// A peer's acknowledgement of our last hand-over follows its last request to us.
bool machine::can_end() const {
  if (router_.busy() || server_.busy() || !group_.all_acknowledged()) return false;
  const status state = describe();
  return group_.current().origin == 0 ||
         (state.balanced && (state.shards_held == 0 || group_.knows_all()));
}

void machine::end() {
  router_.abort();
  if (!group_.ousted()) group_.announce_leave(shards_.table());
}

status machine::describe() const {
  status result = shared_.counters;
  result.serving = group_.has_lease();
  result.nodes = group_.current().members.size();
  shards_.describe(result);
  return result;
}

}  // namespace lifering::shards::detail
