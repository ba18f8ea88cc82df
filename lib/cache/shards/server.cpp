#include "cache/shards/server.hpp"

#include <algorithm>

#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {
namespace {

/// The writes of one node wait while this much of them is on its way to the backups. That leaves
/// room in the channels for the writes of other nodes.
constexpr std::size_t replication_window = channel::backlog_max / 4;
/// A frame has room for this beside the largest response.
constexpr std::size_t rider_responses_max = 512 << 10;

}  // namespace

void server::on_request(session_id from, request asked) {
  if (queue_.size() + held_.size() >= shared_.settings.requests_max ||
      queued_bytes_ > shared_.request_bytes_max()) {
    return respond(from, {asked.id, outcome::busy});
  }
  const instant deadline = shared_.now + std::chrono::milliseconds{asked.timeout_ms};
  queued_bytes_ += asked.size();
  queue_.push_back({from, deadline, std::move(asked)});
}

bool server::withdraw(call_id id) {
  const auto found = std::ranges::find_if(queue_, [&](const queued_request& each) {
    return each.asked.id == id && each.from == group_.self();
  });
  if (found == queue_.end()) return false;
  queued_bytes_ -= found->asked.size();
  queue_.erase(found);
  return true;
}

void server::advance() {
  replicated_bytes_.clear();
  for (held_response& each : std::exchange(held_, {}))
    release_or_hold(std::move(each));
  std::erase_if(queue_, [&](const queued_request& next) {
    if (turn_is_full() || !serve(next)) return false;
    queued_bytes_ -= next.asked.size();
    return true;
  });
}

// Returns false if the request has to wait.
bool server::serve(const queued_request& next) {
  const request& asked = next.asked;
  const auto refuse = [&](outcome reason) {
    respond(next.from, {asked.id, reason});
    return true;
  };
  if (shared_.now > next.deadline) return refuse(outcome::unavailable);

  const assignment& current = shards_.table()[asked.shard];
  if (current.term < asked.term) return false;  // The assignment is on its way to us.
  const bool reads = asked.kind == operation::read;
  const bool owns = current.owner() == group_.self();
  if (!owns && !(reads && current.first_backup() == group_.self())) {
    group_.send(next.from, current);
    return refuse(outcome::moved);
  }
  group_.need_lease();
  if (!group_.has_lease())
    return !asked.waits_for_deadline && group_.lease_is_overdue() && refuse(outcome::unavailable);
  if (!owns && shards_.unreplicated(asked.shard, asked.key)) {
    group_.watch(current.owner());
    return group_.unresponsive(current.owner()) && refuse(outcome::unavailable);
  }
  const progress state = reads ? progress::ready : shards_.writable(asked.shard);
  if (state == progress::stalled && !asked.waits_for_deadline) return refuse(outcome::unavailable);
  if (state != progress::ready || group_.congested(next.from)) return false;
  if (!reads && replicated_bytes_[next.from] >= replication_window) return false;

  ++executed_;
  held_response held{next.from,
                     next.deadline,
                     asked.waits_for_deadline,
                     {},
                     execute(asked.kind, asked.shard, asked.key, asked.body)};
  held.answer.id = asked.id;
  if (!reads) {
    group_.note_write();
    if (asked.kind != operation::fill) changes_.add(group_.current().round, asked.shard, asked.key);
    const channel* backup = group_.channel_to(current.first_backup());
    const std::size_t backlog = backup != nullptr ? backup->backlog() : 0;
    held.acks = shards_.replicate(asked);
    if (backup != nullptr) held.replicated_bytes = backup->backlog() - backlog;
  } else if (const pending_acks* acks = shards_.unreplicated(asked.shard, asked.key)) {
    held.acks = *acks;
  }
  if (reads) held.answer.riders = answer_riders(asked.riders);
  if (!owns) ++shared_.counters.backup_reads;
  release_or_hold(std::move(held));
  return true;
}

entry_batch server::answer_riders(const entry_batch& riders) {
  entry_batch answers;
  std::size_t count = 0;
  for (const auto& [key, body] : riders.unpack()) {
    if (key.empty() || !body || ++count > request::riders_max) break;
    ++executed_;
    const auto answer = try_read(shard_of(key, shared_.settings), key, *body);
    if (!answer || answer->result != outcome::done) {
      answers.add({});
    } else if (answers.bytes.size() + answer->body.size() <= rider_responses_max) {
      answers.add({.key = {}, .value = answer->body});
    } else {
      break;
    }
  }
  return answers;
}

void server::release_or_hold(held_response held) {
  if (const progress state = shards_.check(held.acks); state != progress::ready) {
    const bool gives_up =
        held.waits_for_deadline ? shared_.now > held.deadline : state == progress::stalled;
    if (!gives_up) {
      // What waits for a silent backup must not keep the node's writes from healthy ones.
      if (state == progress::waiting) replicated_bytes_[held.to] += held.replicated_bytes;
      return held_.push_back(std::move(held));
    }
    held.answer = {held.answer.id, outcome::unknown};
  }
  respond(held.to, std::move(held.answer));
}

std::optional<response> server::try_read(shard_id shard, std::string_view key,
                                         std::string_view body) {
  if (shards_.owners()[shard] != group_.self()) return std::nullopt;
  group_.need_lease();
  if (!group_.has_lease() || (shards_.busy() && shards_.unreplicated(shard, key) != nullptr)) {
    return std::nullopt;
  }
  return execute(operation::read, shard, key, body);
}

response server::execute(operation kind, shard_id shard, std::string_view key,
                         std::string_view body) {
  if (kind == operation::clear) {
    key.empty() ? shared_.entries.clear(shard, body)
                : shared_.entries.restore(shard, key, std::nullopt);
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

}  // namespace lifering::cache_detail
