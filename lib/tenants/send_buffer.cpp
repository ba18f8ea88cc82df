#include "tenants/send_buffer.hpp"

#include <algorithm>

namespace lifering::tenants_detail {
namespace {

using base::time_point;

/// A message may always wait for about this long. So an idle link normally sends even a late reply,
/// whose caller may still be waiting: deadlines at a holder are a little early.
constexpr std::chrono::milliseconds min_time_left{10};
/// Dropping a message of at most this size would save little, because its caller gets a reply
/// anyway.
constexpr std::size_t max_small_message = 512;
/// About how many bytes a message takes on the wire, besides its strings.
constexpr std::size_t message_overhead = 100;

constexpr const char* too_slow = "the connection to the tenant's holder is overloaded";
constexpr const char* too_full = "the send buffer is full";

std::size_t size_of(const send_buffer::message& measured) {
  if (const auto* made = std::get_if<reply>(&measured)) return message_overhead + made->text.size();
  const auto& req = std::get<request>(measured);
  return message_overhead + req.key.size() + req.body.size() + req.idempotency_key.size();
}

/// Advances the clock reading to the present. The caller takes it for current, so the time in the
/// queue would otherwise shorten the deadlines of its next requests.
void refresh(clock_reading& given, time_point now) {
  if (given.member == 0 || given.steady >= steady_of(now)) return;
  if (given.store != store_time{})
    given.store += std::chrono::milliseconds(steady_of(now) - given.steady);
  given.steady = steady_of(now);
}

}  // namespace

void send_buffer::push(connection_id to, request req, time_point deadline, time_point now) {
  enqueue(to, std::move(req), time_until(steady_of(deadline), now), now);
}

void send_buffer::push(connection_id to, reply made, time_point now) {
  const base::duration time_left = time_until(made.deadline, now);
  enqueue(to, std::move(made), time_left, now);
}

void send_buffer::enqueue(connection_id to, message added, base::duration time_left,
                          time_point now) {
  connection& target = connections_[to];
  time_left = std::max<base::duration>(time_left, min_time_left);
  if (target.bytes == 0) target.drain.start(now);
  const backlog ahead{target.queue.empty() ? base::duration() : now - target.queue.front().queued,
                      target.drain.time_for(target.bytes, now)};
  // Small messages may queue, so that one tenant's large requests don't get the others rejected.
  if (size_of(added) > max_small_message && !admits(ahead, time_left)) {
    if (!drop(to, added, reply_type::busy, too_slow)) return;
  } else if (is_full(to) && bytes_ >= limits_.total) {
    // The link may be fast enough for a burst that the memory can't hold.
    if (!drop(to, added, reply_type::retry, too_full)) return;
  }
  const std::size_t size = size_of(added);
  target.bytes += size;
  bytes_ += size;
  target.queue.push_back({std::move(added), size, now, latest_start(now, time_left)});
}

bool send_buffer::drop(connection_id to, message& dropped, reply_type type, const char* reason) {
  if (const auto* req = std::get_if<request>(&dropped)) {
    unsent_requests_.emplace_back(to, reply{type, reason, {}, req->caller, req->number});
    return false;
  }
  const reply& original = std::get<reply>(dropped);
  if (is_final(original.type) && size_of(dropped) > max_small_message) {
    reply substitute{type, reason, original.sender_clocks, original.caller, original.number};
    substitute.may_be_applied = true;
    dropped.emplace<reply>(std::move(substitute));  // An assignment would keep the text's memory.
  }
  return true;
}

void send_buffer::release(connection& source, std::size_t size) {
  source.bytes -= size;
  bytes_ -= size;
}

std::vector<send_buffer::message> send_buffer::take(connection_id from, time_point now) {
  connection& source = connections_[from];
  if (source.writing_bytes > 0) source.drain.count(source.writing_bytes, now);
  release(source, std::exchange(source.writing_bytes, 0));

  std::vector<message> taken;
  for (; !source.queue.empty() && source.writing_bytes < limits_.write; source.queue.pop_front()) {
    entry& next = source.queue.front();
    const bool is_sent =
        now < next.latest_start || drop(from, next.content, reply_type::busy, too_slow);
    const std::size_t sent_size = is_sent ? size_of(next.content) : 0;
    release(source, next.size - sent_size);
    if (!is_sent) continue;
    source.writing_bytes += sent_size;
    if (auto* made = std::get_if<reply>(&next.content)) refresh(made->sender_clocks, now);
    taken.push_back(std::move(next.content));
  }
  return taken;
}

void send_buffer::close(connection_id closed) {
  if (const auto removed = connections_.extract(closed)) bytes_ -= removed.mapped().bytes;
}

bool send_buffer::is_full(connection_id checked) const {
  const auto found = connections_.find(checked);
  return found != connections_.end() && found->second.bytes >= limits_.queue;
}

}  // namespace lifering::tenants_detail
