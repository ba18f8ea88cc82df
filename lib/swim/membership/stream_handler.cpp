#include "swim/membership/stream_handler.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"

namespace lifering::swim {

// Opening streams.

stream_handler::session* stream_handler::open(const endpoint& to, purpose what, completion done,
                                              base::duration deadline) {
  if (sessions_.size() >= shared_.settings.limits.streams) return nullptr;
  sessions_.push_back({stream_id{++last_stream_}, what, to, std::move(done), shared_.now});
  deadline = std::min<base::duration>(deadline, shared_.settings.timing.stream_timeout);
  shared_.out->push(open_stream{sessions_.back().stream, to, deadline});
  return &sessions_.back();
}

bool stream_handler::exchange(const endpoint& with, std::uint32_t addressee, completion done,
                              bool own_row_only) {
  session* made = open(with, purpose::exchange, std::move(done));
  if (made == nullptr) return false;
  made->epoch = shared_.self->epoch;
  ++shared_.counters.syncs_started;
  const bool join = addressee == 0;
  packet& request = shared_.frame(made->stream);
  request.from.addressee = addressee;
  request.body = sync_request{join, !shared_.epoch_confirmed};
  // While the members refuse us, we only fetch their view. If we sent our own row, they would
  // refuse this exchange too.
  if (join || !shared_.is_refused()) {
    send_view(made->stream, own_row_only);
  } else {
    shared_.frame(made->stream).body = view_rows{{}, true};
  }
  return true;
}

bool stream_handler::probe(const record& target, std::uint64_t sequence, completion done) {
  return send_ping(target, sequence, purpose::probe, std::move(done));
}

bool stream_handler::verify(const record& target, std::uint64_t sequence) {
  return count(purpose::verify) < verifications_max &&
         send_ping(target, sequence, purpose::verify, nullptr);
}

bool stream_handler::send_ping(const record& target, std::uint64_t sequence, purpose what,
                               completion done) {
  // The stream need not outlast its probe by much.
  const auto deadline = 3 * shared_.health.scale(shared_.probe_interval());
  session* made = open(target.address, what, std::move(done), deadline);
  if (made == nullptr) return false;
  made->sequence = sequence;
  packet& sent = shared_.frame(made->stream);
  sent.set_ping(sequence, target.name(), target.epoch);
  // If the target is suspect or failed, the ping tells it so (Lifeguard's Buddy System). When UDP
  // is blocked, this is its only chance to refute.
  const row_id id = shared_.find_instance(target.name(), target.epoch);
  if (id != no_row && !shared_.table.at(id).alive()) sent.updates.push_back(shared_.update_of(id));
  // A leave must reach the peers even if UDP does not.
  if (!shared_.running()) sent.updates.push_back(shared_.update_of(shared_.self_row));
  return true;
}

bool stream_handler::deliver(const record& to, const std::string& payload, completion done) {
  session* made = open(to.address, purpose::deliver, std::move(done));
  if (made == nullptr) return false;
  made->sequence = hash_bytes(to.name());
  shared_.frame(made->stream).body = user_message{made->sequence, payload};
  return true;
}

bool stream_handler::request(const endpoint& to, body content, base::duration deadline,
                             completion done) {
  session* made = open(to, purpose::request, std::move(done), deadline);
  if (made != nullptr) shared_.frame(made->stream).body = std::move(content);
  return made != nullptr;
}

void stream_handler::reply(stream_id stream, body content) {
  LIFERING_CHECK(is_accepted(stream));
  session* at = find(stream);
  if (at == nullptr) return;
  shared_.frame(stream).body = std::move(content);
  close(*at);
}

void stream_handler::on_opened(stream_id stream) noexcept {
  if (session* at = find(stream)) at->connected = true;
}

void stream_handler::on_accepted(stream_id stream, const endpoint& from) {
  LIFERING_CHECK(is_accepted(stream));
  // A quarter of the streams is reserved for our own joins, probes and messages.
  const std::size_t limit = shared_.settings.limits.streams;
  const bool has_room = sessions_.size() < limit && count(purpose::serve) < limit - limit / 4;
  sessions_.push_back({stream, purpose::serve, from});
  if (has_room && shared_.active()) return;
  ++shared_.counters.dropped_stream_limit;
  refuse(sessions_.back(), {refusal_reason::busy, "too many streams are open"});
}

// Frames.

void stream_handler::on_frame(stream_id stream, const packet& content, const judged_sender& by) {
  session* at = find(stream);
  LIFERING_CHECK(at != nullptr);
  if (at->what == purpose::serve) return on_request(*at, content, by);
  on_reply(*at, content, by);
}

/// A frame on a stream that the peer opened.
void stream_handler::on_request(session& at, const packet& content, const judged_sender& by) {
  const sender& from = content.from;
  if (from.placement != shared_.settings.placement) {
    refuse_join(at, from,
                {refusal_reason::wrong_placement,
                 "all members must place keys alike, and this cluster's placement is " +
                     shared_.settings.placement_name});
  } else if (by.state == sender_state::invalid) {
    refuse(at, {refusal_reason::ourselves, "its address leads to ourselves"});
  } else if (by.state == sender_state::misdirected) {
    ++shared_.counters.dropped_not_for_us;
    close(at);
  } else if (const auto* request = std::get_if<sync_request>(&content.body)) {
    if (at.reached != stage::opening) return;
    at.reached = stage::receiving;
    at.fresh = request->fresh;
    at.peer_name = from.name;
    ++shared_.counters.syncs_served;
    if (auto why = admission_.check_request(from, *request)) refuse_join(at, from, std::move(*why));
  } else if (const auto* rows = std::get_if<view_rows>(&content.body);
             rows && at.reached != stage::opening) {
    on_rows(at, from, *rows);
  } else if (std::holds_alternative<ping>(content.body)) {
    serve_ping(at, content, by);
  } else if (const auto* message = std::get_if<user_message>(&content.body)) {
    serve_message(at, by, *message);
  } else {
    ++shared_.counters.dropped_unexpected_frame;
  }
}

/// A frame on a stream that we opened.
void stream_handler::on_reply(session& at, const packet& content, const judged_sender& by) {
  const sender& from = content.from;
  const bool is_exchange = at.what == purpose::exchange;
  if (const auto* refused = std::get_if<refusal>(&content.body)) {
    stream_outcome how{to_error(refused->reason), refused->detail};
    how.met_ourselves = shared_.is_self(from.name) && from.epoch == shared_.self->epoch;
    if (how.error == errc::wrong_placement)
      how.detail += "; ours is " + shared_.settings.placement_name;
    close(at, how);
  } else if (at.what == purpose::request) {
    close(at, {.reply = &content});
  } else if (by.state == sender_state::invalid) {
    close(at, {from.placement != shared_.settings.placement ? errc::wrong_placement
                                                            : errc::unreachable});
  } else if (const auto* reply = std::get_if<sync_reply>(&content.body);
             reply && is_exchange && at.reached == stage::opening) {
    at.reached = stage::receiving;
    if (!shared_.epoch_confirmed && reply->remembered_epoch > shared_.self->epoch) {
      local_.raise_epoch(reply->remembered_epoch, true);
    }
  } else if (const auto* rows = std::get_if<view_rows>(&content.body);
             rows && at.reached == stage::receiving) {
    on_rows(at, from, *rows);
  } else if (const auto* answer = std::get_if<ack>(&content.body);
             answer && at.sequence != 0 && answer->sequence == at.sequence) {
    if (at.what == purpose::verify) admission_.on_ack(at.sequence, from);
    close(at, {.not_a_member = answer->not_a_member});
  } else if (!std::holds_alternative<std::monostate>(content.body)) {
    ++shared_.counters.dropped_unexpected_frame;
  }
}

void stream_handler::serve_ping(session& at, const packet& content, const judged_sender& by) {
  const ping& request = std::get<ping>(content.body);
  if (shared_.find_instance(request.target, request.target_epoch) != shared_.self_row) {
    ++shared_.counters.dropped_not_for_us;
    // The ping was meant for an earlier instance of our name, so we answer with our record. That
    // may have been impossible by datagram, where a reply to an unknown sender must not be larger
    // than its ping.
    if (local_.succeeds_target(request))
      shared_.frame(at.stream).updates.push_back(shared_.update_of(shared_.self_row));
    return close(at);
  }
  packet& answer = shared_.frame(at.stream);
  answer.body = ack{request.sequence, by.state != sender_state::member};
  answer.from.ring_incarnation = shared_.ring_incarnation_of(by.row);
  // The sender pings over TCP, so our datagrams may not reach it. We therefore tell it here if we
  // hold it as failed or replaced. If its ping carried an accusation, we add our own row as the
  // refutation.
  const row_id id = by.state == sender_state::replaced ? shared_.table.find(by.name) : by.row;
  if (id != no_row && by.state != sender_state::member) {
    answer.updates.push_back(shared_.update_of(id));
  }
  if (!content.updates.empty()) answer.updates.push_back(shared_.update_of(shared_.self_row));
  close(at);
}

void stream_handler::serve_message(session& at, const judged_sender& by,
                                   const user_message& message) {
  if (!by.rights.served) {
    ++shared_.counters.dropped_bad_sender;
    return close(at);
  }
  // A message with another name's hash was meant for an earlier owner of our address.
  if (message.sequence != hash_bytes(shared_.self->name())) {
    ++shared_.counters.dropped_not_for_us;
    return close(at);
  }
  const auto& refuses = shared_.settings.refuses;
  if (const auto reason = refuses ? refuses(message.payload.size()) : std::nullopt) {
    return refuse(at, {*reason, *reason == refusal_reason::busy
                                    ? "the application is behind with its messages"
                                    : "the application takes no messages"});
  }
  shared_.out->push(user_received{std::string(by.name), message.payload, message_kind::reliable});
  shared_.frame(at.stream).body = ack{message.sequence};
}

// Exchanges.

/// Our own row comes first, so that the peer's admission sees it before the rows that we vouch for.
void stream_handler::send_view(stream_id stream, bool own_row_only) {
  LIFERING_CHECK(shared_.self_row == 0);
  view_rows* part = nullptr;
  std::size_t used = 0;
  const std::size_t rows = own_row_only || shared_.view_outdated ? 1 : shared_.table.id_limit();
  for (row_id id = 0; id < rows; ++id) {
    if (!shared_.table.at(id).subject) continue;
    view_row row = shared_.row_of(id);
    const std::size_t bytes = size_bound(row);
    if (part == nullptr || used + bytes > shared_.settings.frame_budget) {
      packet& frame = shared_.frame(stream);
      part = &frame.body.emplace<view_rows>();
      used = size_bound(frame);
    }
    part->rows.push_back(std::move(row));
    used += bytes;
  }
  part->last = true;
}

void stream_handler::on_rows(session& at, const sender& from, const view_rows& rows) {
  admission_.take(at.stream, at.peer, from, at.fresh, rows);
  if (rows.last && at.reached == stage::receiving) at.reached = stage::received;
  resume(at);
}

void stream_handler::resume_exchanges() {
  for (std::size_t i = sessions_.size(); i-- > 0;)  // Backwards, since resume() erases.
    if (sessions_[i].reached != stage::opening) resume(sessions_[i]);
}

/// Takes the next step of an exchange, if the peer's view has arrived and admission has decided on
/// the peer.
void stream_handler::resume(session& at) {
  const candidate* peer = admission_.candidate_on(at.stream);
  const bool is_refused = peer != nullptr && peer->at == candidate::step::refused;
  if (is_refused && at.what == purpose::serve) return refuse(at, peer->refusal);
  if (at.reached != stage::received || (peer != nullptr && peer->pending())) return;
  if (at.what == purpose::serve) {
    if (!shared_.running()) return refuse(at, {refusal_reason::busy, "this member is leaving"});
    at.reached = stage::answered;
    const row_id id = shared_.table.find(at.peer_name);
    shared_.frame(at.stream).body =
        sync_reply{id == no_row ? 0 : shared_.table.at(id).subject->epoch};
    return send_view(at.stream);
  }
  // We cannot admit the seed itself. The join still succeeds if its view has given us other
  // members.
  if (is_refused && shared_.others() == 0) {
    return close(at, {errc::unreachable, "the seed is misconfigured: " + peer->refusal.detail});
  }
  if (shared_.self->epoch != at.epoch) {
    shared_.frame(at.stream).body = view_rows{{shared_.row_of(shared_.self_row)}, true};
  }
  shared_.epoch_confirmed = true;
  shared_.view_outdated = false;
  close(at);
}

// Ending streams.

void stream_handler::refuse_join(session& at, const sender& from, refusal why) {
  if (why.reason != refusal_reason::busy)
    shared_.out->push(join_refused{from.name, at.peer, why.detail, to_error(why.reason)});
  refuse(at, std::move(why));
}

void stream_handler::refuse(session& at, refusal why) {
  packet& sent = shared_.frame(at.stream);
  // The record of the name's holder makes the peer stop for good. So we attach it only if the
  // holder is known to be running: either it has just answered a probe, or it is this member.
  const row_id holder =
      why.reason == refusal_reason::name_in_use ? shared_.table.find(at.peer_name) : no_row;
  if (holder == shared_.self_row || (holder != no_row && admission_.candidate_on(at.stream))) {
    sent.updates.push_back(shared_.update_of(holder));
  }
  if (why.detail.size() > name_max) why.detail.resize(name_max);
  sent.body = std::move(why);
  close(at);
}

void stream_handler::on_ended(const stream_ended& input) {
  session* at = find(input.stream);
  if (at == nullptr) return;
  const std::error_code error = input.error;
  if (at->what == purpose::serve) {
    // The peer cannot read our refusal, but the header of any frame tells it our cluster id and
    // protocol version, which is all that it needs for its error message.
    if (error == errc::wrong_cluster) return refuse(*at, {refusal_reason::wrong_cluster, ""});
    if (error == errc::wrong_version) return refuse(*at, {refusal_reason::wrong_version, ""});
  } else if (!at->connected && (error == errc::unreachable ||
                                (error == errc::timed_out && at->what != purpose::probe &&
                                 at->what != purpose::request))) {
    // We could not connect. The member may be dead, or TCP may be blocked. We note the latter as a
    // guess, which the prober confirms if the member answers a ping by UDP.
    const row_id id = shared_.table.find_address(at->peer);
    if (id != no_row && shared_.table.at(id).alive() && shared_.table.at(id).since <= at->opened) {
      shared_.note_blocked(id, transport_protocol::tcp, false);
      if (at->what != purpose::probe) shared_.urgent_probes.push_back(id);
    }
  }
  // A peer that closes without an answer had no room for the stream.
  erase(*at, {.error = error ? error : std::error_code(errc::busy),
              .detail = input.detail,
              .had_no_route = input.had_no_route});
}

void stream_handler::close(session& at, const stream_outcome& how) {
  shared_.out->push(close_stream{at.stream});
  erase(at, how);
}

void stream_handler::erase(session& at, stream_outcome how) {
  how.connected = at.connected;
  admission_.on_stream_closed(at.stream);
  const completion done = std::move(at.done);
  if (&at != &sessions_.back()) at = std::move(sessions_.back());
  sessions_.pop_back();
  if (done) done(how);
}

void stream_handler::stop() {
  while (!sessions_.empty())
    close(sessions_.back(), {errc::stopped});
}

stream_handler::session* stream_handler::find(stream_id stream) noexcept {
  const auto found = std::ranges::find(sessions_, stream, &session::stream);
  return found == sessions_.end() ? nullptr : &*found;
}

std::size_t stream_handler::count(purpose what) const noexcept {
  return static_cast<std::size_t>(std::ranges::count(sessions_, what, &session::what));
}

std::size_t stream_handler::exchanges_awaited() const noexcept {
  return static_cast<std::size_t>(std::ranges::count_if(sessions_, [](const session& each) {
    return each.what == purpose::exchange && each.connected;
  }));
}

bool stream_handler::is_connected(std::uint64_t sequence) const noexcept {
  return std::ranges::any_of(sessions_, [sequence](const session& each) {
    return each.what == purpose::probe && each.sequence == sequence && each.connected;
  });
}

}  // namespace lifering::swim
