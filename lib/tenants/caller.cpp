#include "tenants/caller.hpp"

#include <algorithm>
#include <array>

#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// How many times in a row we resend a request without a pause, because the reply was a redirect or
/// demanded a new ticket (the holder's permission to send changes).
constexpr unsigned hops_max = 6;
/// The range of the pause before a failed request is sent again.
constexpr milliseconds first_pause{20};
constexpr milliseconds longest_pause{250};
/// The pending requests of all tenants together may take this many times `queue_max` bytes.
constexpr std::uint64_t full_queues_max = 64;
/// For how long we reuse a ticket, the holder's permission to send changes. The holder refuses a
/// change whose ticket is older than the answers that it still remembers, so this is far shorter
/// than the minute for which it remembers them.
constexpr milliseconds ticket_cache_time{10'000};
constexpr std::size_t tickets_max = 65536;  ///< The most tenants whose tickets we cache.

}  // namespace

result<std::string> result_of(reply last) {
  if (last.type == reply_type::answered) return {{}, std::move(last.text)};
  const std::array<std::error_code, 6> codes{
      std::error_code(), make_error_code(std::errc::invalid_argument), errc::message_too_large,
      errc::busy,        make_error_code(std::errc::bad_message),      errc::not_found};
  return {{codes.at(static_cast<std::size_t>(last.type)), std::move(last.text)}, {}};
}

std::uint64_t caller::begin(request asked, milliseconds timeout, time_point now) {
  const std::uint64_t number = ++last_number_;
  const auto waiting = queues_.find(asked.key);
  const bool is_queue_full =
      waiting != queues_.end() && waiting->second.bytes + queued_size_of(asked) > queue_max_;
  if (is_queue_full || pending_bytes_ >= full_queues_max * queue_max_) {
    const std::string subject = is_queue_full ? base::quoted(asked.key) : "all tenants together";
    out_.results.push_back({number,
                            {{errc::busy, "too many requests wait for " + subject +
                                              "; queue_max is " + std::to_string(queue_max_)},
                             {}}});
    return number;
  }

  queue& usage = queues_[asked.key];
  if (asked.type != operation::read) {
    const auto slot = static_cast<std::size_t>(
        std::find(usage.slots.begin(), usage.slots.end(), false) - usage.slots.begin());
    if (slot == usage.slots.size()) usage.slots.emplace_back();
    usage.slots[slot] = true;
    asked.slot = slot;
  }
  usage.bytes += queued_size_of(asked);
  pending_bytes_ += queued_size_of(asked);
  asked.caller = id_;
  asked.number = number;
  const time_point deadline =
      now + std::clamp<milliseconds>(timeout, milliseconds(0), std::chrono::hours{1});
  call& pending = calls_.emplace(number, call{std::move(asked), deadline}).first->second;

  if (now >= tickets_cleared_at_ + ticket_cache_time || tickets_.size() >= tickets_max) {
    tickets_.clear();
    tickets_cleared_at_ = now;
  }
  if (const auto known = tickets_.find(pending.asked.key); known != tickets_.end())
    use_ticket(pending, known->second);
  make_attempt(pending, now);
  return number;
}

void caller::use_ticket(call& pending, const dated_ticket& latest) {
  // Express the request's deadline on the holder's clock: the timestamp in the holder's ticket,
  // plus the time from the ticket's arrival to our deadline, minus 1/64 for clock drift. The result
  // is a little early, which is the safe side.
  const auto left =
      std::max<std::int64_t>((pending.deadline - latest.received) / milliseconds(1), 0);
  ticket& change_ticket = pending.asked.change_ticket;
  // Take `sequence`, the tenant's count of saves, only from the request's first ticket. It tells
  // the holder how far back an earlier attempt of this change could have been applied.
  if (change_ticket.load_id == 0) change_ticket.sequence = latest.given.sequence;
  change_ticket.load_id = latest.given.load_id;
  change_ticket.time = latest.given.time + static_cast<std::uint64_t>(left - left / 64);
}

void caller::make_attempt(call& pending, time_point now) {
  if (pending.address.empty()) pending.hops = 0;
  out_.attempts.push_back({pending.address, pending.asked});
  if (!pending.address.empty() && pending.failures == 0)
    pending.last_error = pending.address + " has not answered";
  schedule(pending, now + attempt_timeout, "");
}

void caller::schedule(call& pending, time_point due, std::string address) {
  due_.erase({pending.due, pending.asked.number});
  pending.due = std::min(due, pending.deadline);
  pending.address = std::move(address);
  due_.emplace(pending.due, pending.asked.number);
}

void caller::handle_reply(std::uint64_t number, const std::string& address, reply got,
                          time_point now) {
  const auto found = calls_.find(number);
  if (found == calls_.end()) return;
  call& pending = found->second;
  // A reply from another member must carry our caller id and this request's number. If it doesn't,
  // ignore its content and retry.
  const bool names_this_request = address.empty() || (got.caller == id_ && got.number == number);
  if (!names_this_request && got.type != reply_type::retry)
    got = {reply_type::retry, address + " has sent the reply to another request"};
  if (got.new_ticket.load_id != 0)
    use_ticket(pending, tickets_[pending.asked.key] = {got.new_ticket, now});

  if (got.type < reply_type::needs_ticket) return end(number, result_of(std::move(got)));
  if (got.type == reply_type::in_progress) {
    if (pending.failures == 0) pending.last_error.clear();
    return;
  }
  if (got.type != reply_type::retry && ++pending.hops <= hops_max)
    return schedule(pending, now, got.type == reply_type::redirect ? got.text : address);

  pending.last_error =
      got.type == reply_type::retry ? got.text : "the members disagree about its holder";
  const milliseconds pause = std::min(first_pause * ++pending.failures, longest_pause);
  if (now + pause < pending.due) schedule(pending, now + pause, "");
}

void caller::end(std::uint64_t number, result<std::string> outcome) {
  const auto ended = calls_.extract(number);
  if (!ended) return;
  const request& asked = ended.mapped().asked;
  due_.erase({ended.mapped().due, number});
  queue& usage = queues_.at(asked.key);
  if (asked.type != operation::read) usage.slots[static_cast<std::size_t>(asked.slot)] = false;
  usage.bytes -= queued_size_of(asked);
  pending_bytes_ -= queued_size_of(asked);
  if (usage.bytes == 0) queues_.erase(asked.key);
  out_.results.emplace_back(number, std::move(outcome));
}

void caller::advance(time_point now) {
  while (next_deadline() <= now) {
    call& pending = calls_.at(due_.begin()->second);
    if (now < pending.deadline) {
      make_attempt(pending, now);
      continue;
    }
    const std::string why =
        pending.last_error.empty() ? "it is busy or on the move" : pending.last_error;
    end(pending.asked.number,
        {{errc::timed_out, "no answer for " + base::quoted(pending.asked.key) + " in time: " + why},
         {}});
  }
}

}  // namespace lifering::tenants_detail
