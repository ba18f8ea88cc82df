#include "tenants/send_buffer.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

namespace lifering::tenants_detail {
namespace {

using base::time_point;

/// A message may always wait for this many milliseconds. So an idle link normally sends even a
/// late reply, whose caller may still be waiting: deadlines at a holder are a little early.
constexpr std::uint64_t wait_min = 10;

/// A reply that only leads to another attempt has no deadline, so it gets this many milliseconds.
/// The notice that replaces it has the same effect.
constexpr std::uint64_t interim_reply_time = 1000;
/// About how many bytes a reply takes on the wire, without its text.
constexpr std::size_t reply_overhead = 64;

constexpr const char* too_slow = "the connection is too slow";
constexpr const char* too_full = "the send buffer is full";

/// When a message that is queued now is dropped. The last eighth of the time is reserved for the
/// kernel's buffers and the peer. Without that margin, a saturated link would carry only messages
/// that arrive just too late.
std::uint64_t expiry_of(std::uint64_t deadline, time_point now) {
  const std::uint64_t steady = steady_of(now);
  const std::uint64_t left = std::max(deadline, steady) - steady;
  return steady + std::max(left - left / 8, wait_min);
}

/// A small reply to the same request.
reply substitute_for(const reply& original, reply_type type, std::string text) {
  return {type, std::move(text), original.new_ticket, original.caller, original.number};
}

/// Adds a dropped reply to a notice. All requests on a connection have the same caller.
void add_to_notice(std::optional<reply>& notice, const reply& dropped, const char* reason) {
  if (notice) return notice->other_numbers.push_back(dropped.number);
  notice = substitute_for(
      dropped, reply_type::retry,
      std::string("the member that holds the tenant failed to send the response: ") + reason);
}

/// Advances the ticket to the present. The caller takes it for current, so the time in the queue
/// would otherwise shorten the deadlines of its next requests.
void refresh(ticket& given, time_point now) {
  if (given.member == 0 || given.steady >= steady_of(now)) return;
  if (given.store != store_time{})
    given.store += std::chrono::milliseconds(steady_of(now) - given.steady);
  given.steady = steady_of(now);
}

}  // namespace

void send_buffer::push(connection_id to, request asked, time_point deadline, time_point now) {
  const std::size_t size =
      sizeof(entry) + asked.key.size() + asked.body.size() + asked.idempotency_key.size();
  enqueue(to, {std::move(asked), size, expiry_of(steady_of(deadline), now)}, now);
}

void send_buffer::push(connection_id to, reply made, time_point now) {
  const std::size_t size = made.text.size();
  if (size > capacity_) {
    made = substitute_for(made, reply_type::too_large,
                          "the response is too large: " + std::to_string(size) +
                              " bytes, but the responding member's send buffer holds only " +
                              std::to_string(capacity_) + " bytes");
  }
  const std::uint64_t expires =
      expiry_of(is_final(made.type) ? made.deadline : steady_of(now) + interim_reply_time, now);
  if (made.text.size() > small_reply_max) return enqueue(to, {std::move(made), size, expires}, now);
  const std::size_t wire_size = reply_overhead + made.text.size();
  connection& target = connections_[to];
  target.small_bytes += wire_size;
  target.small_replies.push_back({std::move(made), wire_size, expires});
}

void send_buffer::enqueue(connection_id to, entry added, time_point now) {
  connection& target = connections_[to];
  target.bytes += added.size;
  bytes_ += added.size;
  target.queue.push_back(std::move(added));
  make_room(now);
}

void send_buffer::release(connection& source, std::size_t size) {
  source.bytes -= size;
  bytes_ -= size;
}

void send_buffer::make_room(time_point now) {
  const auto weight = [](const auto& each) {
    return each.second.queue.empty() ? 0 : each.second.bytes;
  };
  while (bytes_ > capacity_) {
    const auto largest = std::ranges::max_element(connections_, {}, weight);
    if (weight(*largest) <= batch_size_) return;
    connection& victim = largest->second;
    const entry& dropped = victim.queue.back();
    if (const auto* made = std::get_if<reply>(&dropped.content)) {
      victim.displaced.push_back(
          {substitute_for(*made, reply_type::retry, ""), dropped.size, dropped.expires});
    } else {
      failures_.push_back({largest->first, std::get<request>(dropped.content).number, too_full});
    }
    release(victim, dropped.size);
    victim.queue.pop_back();
    if (victim.bytes == 0) starved_at_ = now;
  }
}

void send_buffer::take_small_replies(connection& source, std::size_t freed, std::uint64_t now,
                                     batch& to) const {
  // They may use as much of the link as the large messages did, which would otherwise starve them.
  const std::size_t share = std::max(batch_size_, freed);
  const bool has_backlog = source.small_bytes > share;
  std::deque<entry>& queue = source.small_replies;
  for (std::size_t taken = 0; !queue.empty() && taken < share; queue.pop_front()) {
    entry& next = queue.front();
    source.small_bytes -= next.size;
    if (has_backlog && now >= next.expires) {
      add_to_notice(to.late_notice, std::get<reply>(next.content), too_slow);
    } else {
      taken += next.size;
      to.small_replies.push_back(std::move(next.content));
    }
  }
}

void send_buffer::take_queued(connection_id from, connection& source, std::uint64_t now,
                              batch& to) {
  for (; !source.queue.empty() && source.writing_bytes < batch_size_; source.queue.pop_front()) {
    entry& next = source.queue.front();
    if (now < next.expires) {
      source.writing_bytes += next.size;
      to.queued.push_back(std::move(next.content));
      continue;
    }
    release(source, next.size);
    if (const auto* made = std::get_if<reply>(&next.content))
      add_to_notice(to.late_notice, *made, too_slow);
    else
      failures_.push_back({from, std::get<request>(next.content).number, too_slow});
  }
}

/// Each notice causes a retry, which computes the reply again. If we invited more retries than
/// there is room for, their replies would only be dropped again.
void send_buffer::report_displaced(connection& source, std::size_t freed, std::uint64_t now,
                                   batch& to) {
  // Only the end of a write is sure to bring another call, so an idle connection reports all.
  const bool may_wait = source.writing_bytes > 0;
  for (std::size_t invited = 0; !source.displaced.empty(); source.displaced.pop_front()) {
    const entry& next = source.displaced.front();
    if (may_wait && invited >= freed && now < next.expires) return;
    invited += next.size;
    add_to_notice(to.displaced_notice, std::get<reply>(next.content), too_full);
  }
}

std::vector<send_buffer::message> send_buffer::take(connection_id from, time_point now) {
  connection& source = connections_[from];
  const std::size_t freed = std::exchange(source.writing_bytes, 0);
  release(source, freed);
  source.writing_since = now;

  batch parts;
  take_small_replies(source, freed, steady_of(now), parts);
  take_queued(from, source, steady_of(now), parts);
  report_displaced(source, freed, steady_of(now), parts);

  std::vector<message> taken = std::move(parts.small_replies);
  if (parts.late_notice) taken.push_back(std::move(*parts.late_notice));
  if (parts.displaced_notice) taken.push_back(std::move(*parts.displaced_notice));
  std::ranges::move(parts.queued, std::back_inserter(taken));
  for (message& each : taken) {
    if (auto* made = std::get_if<reply>(&each)) refresh(made->new_ticket, now);
  }
  return taken;
}

void send_buffer::close(connection_id closed) {
  if (const auto removed = connections_.extract(closed)) bytes_ -= removed.mapped().bytes;
}

bool send_buffer::is_blocking_others(connection_id checked) const {
  const auto found = connections_.find(checked);
  return found != connections_.end() && found->second.writing_bytes > batch_size_ &&
         starved_at_ >= found->second.writing_since + blocking_time_max;
}

}  // namespace lifering::tenants_detail
