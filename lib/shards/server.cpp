#include "shards/server.hpp"

namespace lifering::shards::detail {

void server::on_request(session_id from, request asked) {
  if (queue_.size() + held_.size() >= shared_.settings.requests_max ||
      queued_bytes_ > waiting_bytes_max) {
    return respond(from, {asked.id, outcome::busy});
  }
  const instant deadline = shared_.now + std::chrono::milliseconds{asked.timeout_ms};
  queued_bytes_ += asked.size();
  queue_.push_back({from, deadline, std::move(asked)});
}

void server::advance() {
  std::erase_if(queue_, [&](const queued_request& next) {
    if (!serve(next)) return false;
    queued_bytes_ -= next.asked.size();
    return true;
  });
  for (held_response& each : std::exchange(held_, {})) {
    if (!release(each)) held_.push_back(std::move(each));
  }
}

// Returns false if the request has to wait.
bool server::serve(const queued_request& next) {
  const request& asked = next.asked;
  const auto refuse = [&](outcome reason) {
    respond(next.from, {asked.id, reason});
    return true;
  };
  if (shared_.now > next.deadline) return refuse(outcome::unknown);

  const assignment& current = shards_.table()[asked.shard];
  if (current.term < asked.term) return false;  // The assignment is on its way to us.
  const bool reads = asked.kind == operation::read;
  const bool owns = current.owner() == group_.self();
  if (!owns && !(reads && current.first_backup() == group_.self())) {
    group_.send(next.from, current);
    return refuse(outcome::moved);
  }
  if (!group_.has_lease()) return group_.cut_off() && refuse(outcome::unavailable);
  if (!owns && shards_.unreplicated(asked.shard, asked.key)) {
    group_.watch(current.owner());
    return group_.silent(current.owner()) && refuse(outcome::unavailable);
  }
  const progress state = reads ? progress::ready : shards_.writable(asked.shard);
  if (state == progress::stalled) return refuse(outcome::unavailable);
  if (state == progress::waiting || group_.congested(next.from)) return false;

  held_response held{next.from, {}, execute(asked.kind, asked.shard, asked.key, asked.body)};
  held.answer.id = asked.id;
  if (!reads) {
    held.marks = shards_.replicate(asked.shard, asked.key);
  } else if (const barrier* marks = shards_.unreplicated(asked.shard, asked.key)) {
    held.marks = *marks;
  }
  if (!owns) ++shared_.counters.backup_reads;
  if (!release(held)) held_.push_back(std::move(held));
  return true;
}

bool server::release(held_response& held) {
  const progress state = shards_.check(held.marks);
  if (state == progress::waiting) return false;
  if (state == progress::stalled) held.answer = {held.answer.id, outcome::unknown};
  respond(held.to, std::move(held.answer));
  return true;
}

std::optional<response> server::try_read(shard_id shard, std::string_view key,
                                         std::string_view body) {
  if (shards_.table()[shard].owner() != group_.self() || !group_.has_lease() ||
      shards_.unreplicated(shard, key) != nullptr) {
    return std::nullopt;
  }
  return execute(operation::read, shard, key, body);
}

response server::execute(operation kind, shard_id shard, std::string_view key,
                         std::string_view body) {
  if (kind == operation::clear) {
    shared_.entries.clear(shard);
    return {};
  }
  try {
    std::string answer = kind == operation::read ? shared_.entries.read(shard, key, body)
                                                 : shared_.entries.write(shard, key, body);
    if (answer.size() > value_size_max) return {.result = outcome::too_large};
    return {.body = std::move(answer)};
  } catch (...) {
    return {.result = outcome::threw};
  }
}

void server::respond(session_id to, response answer) {
  if (to == group_.self()) {
    own_responses_.push_back(std::move(answer));
  } else {
    group_.send(to, std::move(answer));
  }
}

}  // namespace lifering::shards::detail
