#include "swim/membership/stream_handler.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"

namespace lifering::swim {

// Opening streams.

stream_handler::stream_state* stream_handler::open(const endpoint& to, stream_purpose purpose,
                                                   completion done, base::duration deadline) {
  if (streams_.size() >= shared_.settings.limits.streams) return nullptr;
  streams_.push_back({stream_id{++last_stream_}, purpose, to, std::move(done), shared_.now});
  deadline = std::min<base::duration>(deadline, shared_.settings.timing.stream_timeout);
  shared_.out->push(open_stream{streams_.back().stream, to, deadline});
  return &streams_.back();
}

bool stream_handler::exchange(const endpoint& to, std::uint32_t addressee, completion done,
                              bool own_row_only) {
  stream_state* created = open(to, stream_purpose::exchange, std::move(done));
  if (created == nullptr) return false;
  created->epoch = shared_.self->epoch;
  ++shared_.counters.syncs_started;
  const bool join = addressee == 0;
  packet& request = shared_.frame(created->stream);
  request.from.addressee = addressee;
  request.body = sync_request{join, !shared_.epoch_confirmed};
  // While the members refuse us, we only fetch their view. If we sent our own row, they would
  // refuse this exchange too.
  if (join || !shared_.is_refused()) {
    send_view(created->stream, own_row_only);
  } else {
    shared_.frame(created->stream).body = view_rows{{}, true};
  }
  return true;
}

bool stream_handler::probe(const record& target, std::uint64_t sequence, completion done) {
  return send_ping(target, sequence, stream_purpose::probe, std::move(done));
}

bool stream_handler::verify(const record& target, std::uint64_t sequence) {
  return count(stream_purpose::verify) < verifications_max &&
         send_ping(target, sequence, stream_purpose::verify, nullptr);
}

bool stream_handler::send_ping(const record& target, std::uint64_t sequence, stream_purpose purpose,
                               completion done) {
  // The stream need not outlast its probe by much.
  const auto deadline = 3 * shared_.health.scale(shared_.probe_interval());
  stream_state* created = open(target.address, purpose, std::move(done), deadline);
  if (created == nullptr) return false;
  created->sequence = sequence;
  packet& sent = shared_.frame(created->stream);
  sent.set_ping(sequence, target.name(), target.epoch);
  // If the target is suspect or failed, the ping tells it so (Lifeguard's Buddy System). When UDP
  // is blocked, this is its only chance to refute.
  const row_id id = shared_.find_epoch(target.name(), target.epoch);
  if (id != no_row && !shared_.table.at(id).alive()) sent.updates.push_back(shared_.update_of(id));
  // A leave must reach the peers even if UDP does not.
  if (!shared_.running()) sent.updates.push_back(shared_.update_of(shared_.self_row));
  return true;
}

bool stream_handler::deliver(const record& to, const std::string& payload, completion done) {
  stream_state* created = open(to.address, stream_purpose::deliver, std::move(done));
  if (created == nullptr) return false;
  created->sequence = hash_bytes(to.name());
  shared_.frame(created->stream).body = user_message{created->sequence, payload};
  return true;
}

bool stream_handler::request(const endpoint& to, body content, base::duration deadline,
                             completion done) {
  stream_state* created = open(to, stream_purpose::request, std::move(done), deadline);
  if (created != nullptr) shared_.frame(created->stream).body = std::move(content);
  return created != nullptr;
}

void stream_handler::reply(stream_id stream, body content) {
  LIFERING_CHECK(is_accepted(stream));
  stream_state* current = find(stream);
  if (current == nullptr) return;
  shared_.frame(stream).body = std::move(content);
  close(*current);
}

void stream_handler::on_opened(stream_id stream) noexcept {
  if (stream_state* current = find(stream)) current->connected = true;
}

void stream_handler::on_accepted(stream_id stream, const endpoint& from) {
  LIFERING_CHECK(is_accepted(stream));
  // A quarter of the streams is reserved for our own joins, probes and messages.
  const std::size_t limit = shared_.settings.limits.streams;
  const bool has_room = streams_.size() < limit && count(stream_purpose::serve) < limit - limit / 4;
  streams_.push_back({stream, stream_purpose::serve, from});
  if (has_room && shared_.active()) return;
  ++shared_.counters.dropped_stream_limit;
  refuse(streams_.back(), {refusal_reason::busy, "too many streams are open"});
}

// Frames.

void stream_handler::on_frame(stream_id stream, const packet& content,
                              const judged_sender& sent_by) {
  stream_state* current = find(stream);
  LIFERING_CHECK(current != nullptr);
  if (current->purpose == stream_purpose::serve) return on_request(*current, content, sent_by);
  on_reply(*current, content, sent_by);
}

/// A frame on a stream that the peer opened.
void stream_handler::on_request(stream_state& current, const packet& content,
                                const judged_sender& sent_by) {
  const sender& from = content.from;
  if (from.placement != shared_.settings.placement) {
    refuse_join(current, from,
                {refusal_reason::wrong_placement,
                 "all members must place keys alike, and this cluster's placement is " +
                     shared_.settings.placement_name});
  } else if (sent_by.state == sender_state::invalid) {
    refuse(current, {refusal_reason::ourselves, "its address leads to ourselves"});
  } else if (sent_by.state == sender_state::misdirected) {
    ++shared_.counters.dropped_not_for_us;
    close(current);
  } else if (const auto* request = std::get_if<sync_request>(&content.body)) {
    if (current.stage != exchange_stage::opening) return;
    current.stage = exchange_stage::receiving;
    current.fresh = request->fresh;
    current.peer_name = from.name;
    ++shared_.counters.syncs_served;
    if (auto reason = admission_.check_request(from, *request))
      refuse_join(current, from, std::move(*reason));
  } else if (const auto* rows = std::get_if<view_rows>(&content.body);
             rows && current.stage != exchange_stage::opening) {
    on_rows(current, from, *rows);
  } else if (std::holds_alternative<ping>(content.body)) {
    serve_ping(current, content, sent_by);
  } else if (const auto* message = std::get_if<user_message>(&content.body)) {
    serve_message(current, sent_by, *message);
  } else {
    ++shared_.counters.dropped_unexpected_frame;
  }
}

/// A frame on a stream that we opened.
void stream_handler::on_reply(stream_state& current, const packet& content,
                              const judged_sender& sent_by) {
  const sender& from = content.from;
  const bool is_exchange = current.purpose == stream_purpose::exchange;
  if (const auto* refused = std::get_if<refusal>(&content.body)) {
    stream_outcome outcome{to_error(refused->reason), refused->detail};
    outcome.met_ourselves = shared_.is_self(from.name) && from.epoch == shared_.self->epoch;
    if (outcome.error == errc::wrong_placement)
      outcome.detail += "; ours is " + shared_.settings.placement_name;
    close(current, outcome);
  } else if (current.purpose == stream_purpose::request) {
    close(current, {.reply = &content});
  } else if (sent_by.state == sender_state::invalid) {
    close(current, {from.placement != shared_.settings.placement ? errc::wrong_placement
                                                                 : errc::unreachable});
  } else if (const auto* reply = std::get_if<sync_reply>(&content.body);
             reply && is_exchange && current.stage == exchange_stage::opening) {
    current.stage = exchange_stage::receiving;
    if (!shared_.epoch_confirmed && reply->remembered_epoch > shared_.self->epoch) {
      local_.raise_epoch(reply->remembered_epoch, true);
    }
  } else if (const auto* rows = std::get_if<view_rows>(&content.body);
             rows && current.stage == exchange_stage::receiving) {
    on_rows(current, from, *rows);
  } else if (const auto* answer = std::get_if<ack>(&content.body);
             answer && current.sequence != 0 && answer->sequence == current.sequence) {
    if (current.purpose == stream_purpose::verify) admission_.on_ack(current.sequence, from);
    close(current, {.not_a_member = answer->not_a_member});
  } else if (!std::holds_alternative<std::monostate>(content.body)) {
    ++shared_.counters.dropped_unexpected_frame;
  }
}

void stream_handler::serve_ping(stream_state& current, const packet& content,
                                const judged_sender& sent_by) {
  const ping& request = std::get<ping>(content.body);
  if (shared_.find_epoch(request.target, request.target_epoch) != shared_.self_row) {
    ++shared_.counters.dropped_not_for_us;
    // The ping was meant for an earlier epoch of our name, so we answer with our record. That may
    // have been impossible by datagram, where a reply to an unknown sender must not be larger than
    // its ping.
    if (local_.is_for_earlier_epoch(request))
      shared_.frame(current.stream).updates.push_back(shared_.update_of(shared_.self_row));
    return close(current);
  }
  packet& answer = shared_.frame(current.stream);
  answer.body = ack{request.sequence, sent_by.state != sender_state::member};
  answer.from.ring_incarnation = shared_.ring_incarnation_of(sent_by.row);
  // The sender pings over TCP, so our datagrams may not reach it. We therefore tell it here if our
  // table lists it as failed or replaced. If its ping carried an accusation, we add our own row as
  // the refutation.
  const row_id id =
      sent_by.state == sender_state::replaced ? shared_.table.find(sent_by.name) : sent_by.row;
  if (id != no_row && sent_by.state != sender_state::member) {
    answer.updates.push_back(shared_.update_of(id));
  }
  if (!content.updates.empty()) answer.updates.push_back(shared_.update_of(shared_.self_row));
  close(current);
}

void stream_handler::serve_message(stream_state& current, const judged_sender& sent_by,
                                   const user_message& message) {
  if (!sent_by.rights.is_served) {
    ++shared_.counters.dropped_bad_sender;
    return close(current);
  }
  // A message with another name's hash was meant for an earlier owner of our address.
  if (message.sequence != hash_bytes(shared_.self->name())) {
    ++shared_.counters.dropped_not_for_us;
    return close(current);
  }
  const auto& refuses = shared_.settings.refuses;
  if (const auto reason = refuses ? refuses(message.payload.size()) : std::nullopt) {
    return refuse(current, {*reason, *reason == refusal_reason::busy
                                         ? "the application is behind with its messages"
                                         : "the application takes no messages"});
  }
  shared_.out->push(
      user_received{std::string(sent_by.name), message.payload, message_kind::reliable});
  shared_.frame(current.stream).body = ack{message.sequence};
}

// Exchanges.

/// Our own row comes first, so that the peer's admission sees it before the rows that we vouch for.
void stream_handler::send_view(stream_id stream, bool own_row_only) {
  LIFERING_CHECK(shared_.self_row == 0);
  view_rows* batch = nullptr;
  std::size_t used = 0;
  const std::size_t rows = own_row_only || shared_.view_outdated ? 1 : shared_.table.id_limit();
  for (row_id id = 0; id < rows; ++id) {
    if (!shared_.table.at(id).subject) continue;
    view_row row = shared_.row_of(id);
    const std::size_t bytes = size_bound(row);
    if (batch == nullptr || used + bytes > shared_.settings.frame_budget) {
      packet& frame = shared_.frame(stream);
      batch = &frame.body.emplace<view_rows>();
      used = size_bound(frame);
    }
    batch->rows.push_back(std::move(row));
    used += bytes;
  }
  batch->last = true;
}

void stream_handler::on_rows(stream_state& current, const sender& from, const view_rows& rows) {
  admission_.merge_view(current.stream, current.peer, from, current.fresh, rows);
  if (rows.last && current.stage == exchange_stage::receiving)
    current.stage = exchange_stage::received;
  resume(current);
}

void stream_handler::resume_exchanges() {
  for (std::size_t i = streams_.size(); i-- > 0;)  // Backwards, since resume() erases.
    if (streams_[i].stage != exchange_stage::opening) resume(streams_[i]);
}

/// Takes the next step of an exchange, if the peer's view has arrived and admission has decided on
/// the peer.
void stream_handler::resume(stream_state& current) {
  const candidate* peer = admission_.candidate_on(current.stream);
  const bool is_refused = peer != nullptr && peer->stage == candidate::step::refused;
  if (is_refused && current.purpose == stream_purpose::serve) return refuse(current, peer->refusal);
  if (current.stage != exchange_stage::received || (peer != nullptr && peer->pending())) return;
  if (current.purpose == stream_purpose::serve) {
    if (!shared_.running())
      return refuse(current, {refusal_reason::busy, "this member is leaving"});
    current.stage = exchange_stage::answered;
    const row_id id = shared_.table.find(current.peer_name);
    shared_.frame(current.stream).body =
        sync_reply{id == no_row ? 0 : shared_.table.at(id).subject->epoch};
    return send_view(current.stream);
  }
  // We cannot admit the seed itself. The join still succeeds if its view has given us other
  // members.
  if (is_refused && shared_.peer_count() == 0) {
    return close(current,
                 {errc::unreachable, "the seed is misconfigured: " + peer->refusal.detail});
  }
  if (shared_.self->epoch != current.epoch) {
    shared_.frame(current.stream).body = view_rows{{shared_.row_of(shared_.self_row)}, true};
  }
  shared_.epoch_confirmed = true;
  shared_.view_outdated = false;
  close(current);
}

// Ending streams.

void stream_handler::refuse_join(stream_state& current, const sender& from, refusal answer) {
  if (answer.reason != refusal_reason::busy)
    shared_.out->push(
        join_refused{from.name, current.peer, answer.detail, to_error(answer.reason)});
  refuse(current, std::move(answer));
}

void stream_handler::refuse(stream_state& current, refusal answer) {
  packet& sent = shared_.frame(current.stream);
  // The record of the incumbent (the member that has the peer's name) makes the peer stop for good.
  // So we attach it only if the incumbent is known to be running: either it has just answered a
  // probe, or it is this member.
  const row_id incumbent =
      answer.reason == refusal_reason::name_in_use ? shared_.table.find(current.peer_name) : no_row;
  if (incumbent == shared_.self_row ||
      (incumbent != no_row && admission_.candidate_on(current.stream))) {
    sent.updates.push_back(shared_.update_of(incumbent));
  }
  if (answer.detail.size() > name_max) answer.detail.resize(name_max);
  sent.body = std::move(answer);
  close(current);
}

void stream_handler::on_ended(const stream_ended& input) {
  stream_state* current = find(input.stream);
  if (current == nullptr) return;
  const std::error_code error = input.error;
  if (current->purpose == stream_purpose::serve) {
    // The peer cannot read our refusal, but the header of any frame tells it our cluster id and
    // protocol version, which is all that it needs for its error message.
    if (error == errc::wrong_cluster) return refuse(*current, {refusal_reason::wrong_cluster, ""});
    if (error == errc::wrong_version) return refuse(*current, {refusal_reason::wrong_version, ""});
  } else if (!current->connected &&
             (error == errc::unreachable ||
              (error == errc::timed_out && current->purpose != stream_purpose::probe &&
               current->purpose != stream_purpose::request))) {
    // We could not connect. The member may be dead, or TCP may be blocked. We note the latter as a
    // guess, which the prober confirms if the member answers a ping by UDP.
    const row_id id = shared_.table.find_address(current->peer);
    if (id != no_row && shared_.table.at(id).alive() &&
        shared_.table.at(id).since <= current->opened) {
      shared_.note_blocked(id, transport_protocol::tcp, false);
      if (current->purpose != stream_purpose::probe) shared_.urgent_probes.push_back(id);
    }
  }
  // A peer that closes without an answer had no room for the stream.
  erase(*current, {.error = error ? error : std::error_code(errc::busy),
                   .detail = input.detail,
                   .had_no_route = input.had_no_route});
}

void stream_handler::close(stream_state& current, const stream_outcome& outcome) {
  shared_.out->push(close_stream{current.stream});
  erase(current, outcome);
}

void stream_handler::erase(stream_state& current, stream_outcome outcome) {
  outcome.connected = current.connected;
  admission_.on_stream_closed(current.stream);
  const completion done = std::move(current.done);
  if (&current != &streams_.back()) current = std::move(streams_.back());
  streams_.pop_back();
  if (done) done(outcome);
}

void stream_handler::stop() {
  while (!streams_.empty())
    close(streams_.back(), {errc::stopped});
}

stream_handler::stream_state* stream_handler::find(stream_id stream) noexcept {
  const auto found = std::ranges::find(streams_, stream, &stream_state::stream);
  return found == streams_.end() ? nullptr : &*found;
}

std::size_t stream_handler::count(stream_purpose purpose) const noexcept {
  return static_cast<std::size_t>(std::ranges::count(streams_, purpose, &stream_state::purpose));
}

std::size_t stream_handler::exchanges_awaited() const noexcept {
  return static_cast<std::size_t>(std::ranges::count_if(streams_, [](const stream_state& stream) {
    return stream.purpose == stream_purpose::exchange && stream.connected;
  }));
}

bool stream_handler::is_connected(std::uint64_t sequence) const noexcept {
  return std::ranges::any_of(streams_, [sequence](const stream_state& stream) {
    return stream.purpose == stream_purpose::probe && stream.sequence == sequence &&
           stream.connected;
  });
}

}  // namespace lifering::swim
