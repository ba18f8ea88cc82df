#include "tenants/send_buffer.hpp"

#include <algorithm>
#include <utility>

namespace lifering::tenants_detail {
namespace {

using base::time_point;

/// A message may always wait for this many milliseconds. So an idle link normally sends even a
/// late reply, whose caller may still be waiting: deadlines at a holder are a little early.
constexpr std::uint64_t wait_min = 10;

/// A small reply to the same request.
reply substitute_for(const reply& original, reply_type type, std::string text) {
  return {type, std::move(text), original.new_ticket, original.caller, original.number};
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
  enqueue(to, std::move(asked), size, steady_of(deadline), now);
}

void send_buffer::push(connection_id to, reply made, time_point now) {
  const std::size_t size = made.text.size();
  if (size > capacity_) {
    made = substitute_for(made, reply_type::too_large,
                          "the response is too large: " + std::to_string(size) +
                              " bytes, but the responding member's send buffer holds only " +
                              std::to_string(capacity_) + " bytes");
  }
  if (made.text.size() <= small_reply_max)
    return connections_[to].small_replies.push_back(std::move(made));
  const std::uint64_t deadline = made.deadline;
  enqueue(to, std::move(made), size, deadline, now);
}

void send_buffer::enqueue(connection_id to, message content, std::size_t size,
                          std::uint64_t deadline, time_point now) {
  // The last eighth of the time is reserved for the kernel's buffers and the peer. Without that
  // margin, a saturated link would carry only messages that arrive just too late.
  const std::uint64_t steady = steady_of(now);
  const std::uint64_t left = std::max(deadline, steady) - steady;
  connection& target = connections_[to];
  target.queue.push_back({std::move(content), size, steady + std::max(left - left / 8, wait_min)});
  target.bytes += size;
  bytes_ += size;
  make_room(now);
}

void send_buffer::make_room(time_point now) {
  const auto weight = [](const auto& each) {
    return each.second.queue.empty() ? 0 : each.second.bytes;
  };
  while (bytes_ > capacity_) {
    const auto largest = std::ranges::max_element(connections_, {}, weight);
    if (weight(*largest) <= batch_size_) return;
    connection& victim = largest->second;
    drop(largest->first, victim.queue.back(), "the send buffer is full");
    victim.queue.pop_back();
    if (victim.bytes == 0) starved_at_ = now;
  }
}

void send_buffer::drop(connection_id from, const entry& dropped, const char* reason) {
  connection& source = connections_.at(from);
  source.bytes -= dropped.size;
  bytes_ -= dropped.size;
  if (const auto* asked = std::get_if<request>(&dropped.content))
    return failures_.push_back({from, asked->number, reason});
  source.small_replies.push_back(
      substitute_for(std::get<reply>(dropped.content), reply_type::retry,
                     "the member that holds the tenant failed to send the response (" +
                         std::to_string(dropped.size) + " bytes): " + reason));
}

std::vector<send_buffer::message> send_buffer::take(connection_id from, time_point now) {
  connection& source = connections_[from];
  source.bytes -= source.writing_bytes;
  bytes_ -= std::exchange(source.writing_bytes, 0);
  source.writing_since = now;

  std::vector<message> taken = std::exchange(source.small_replies, {});
  for (; !source.queue.empty() && source.writing_bytes < batch_size_; source.queue.pop_front()) {
    entry& next = source.queue.front();
    if (steady_of(now) >= next.expires) {
      drop(from, next, "the connection is too slow");
    } else {
      source.writing_bytes += next.size;
      taken.push_back(std::move(next.content));
    }
  }
  for (message& substitute : std::exchange(source.small_replies, {}))
    taken.push_back(std::move(substitute));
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
