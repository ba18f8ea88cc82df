#include "tenants/caller.hpp"

#include <algorithm>
#include <array>

#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// How many times in a row we resend a request without a pause, because the reply was a redirect or
/// demanded a new ticket.
constexpr unsigned hops_max = 6;
/// The range of the pause before a failed request is sent again.
constexpr milliseconds first_pause{20};
constexpr milliseconds longest_pause{250};
/// The pending requests of all tenants together may take this many times `max_queue_size` bytes.
constexpr std::uint64_t full_queues_max = 64;
/// For how long we reuse a ticket. The older it is, the more the clocks may have drifted.
constexpr milliseconds ticket_cache_time{10'000};
/// For how long after its timeout a change may still be stored, and its response is kept. It covers
/// the last save, and the error of our estimate of the store's clock.
constexpr milliseconds expiry_margin{30'000};
/// A request that crashes its holder would crash each next one. But one repeat is needed, so that
/// the other requests of that holder outlast the crash.
constexpr std::size_t silent_holders_max = 2;
/// Timeouts that are this far apart are unrelated; see caller::has_frequent_timeouts().
constexpr milliseconds unrelated_timeouts_gap{60'000};

}  // namespace

result<std::string> result_of(reply last) {
  if (last.type == reply_type::succeeded) return {{}, std::move(last.text)};
  const std::array<std::error_code, 5> codes{
      make_error_code(std::errc::invalid_argument), errc::message_too_large,
      make_error_code(std::errc::bad_message), errc::not_found, errc::idempotency_key_reused};
  const auto index =
      static_cast<std::size_t>(last.type) - static_cast<std::size_t>(reply_type::rejected);
  return {{codes.at(index), std::move(last.text)}, {}};
}

std::uint64_t caller::begin(request asked, milliseconds timeout, time_point now) {
  const std::uint64_t number = ++last_number_;
  const auto waiting = queued_bytes_.find(asked.key);
  const bool is_queue_full =
      waiting != queued_bytes_.end() && waiting->second + queued_size_of(asked) > queue_max_;
  if (is_queue_full || pending_bytes_ >= full_queues_max * queue_max_) {
    const std::string subject =
        is_queue_full ? "tenant " + base::quoted(asked.key) : "all tenants combined";
    out_.results.push_back(
        {number,
         {{errc::busy, "too many pending requests for " + subject + " (max_queue_size is " +
                           std::to_string(queue_max_) + " bytes); retry later"},
          {}}});
    return number;
  }

  queued_bytes_[asked.key] += queued_size_of(asked);
  pending_bytes_ += queued_size_of(asked);
  asked.caller = id_;
  asked.number = number;
  call& pending =
      calls_.emplace(number, call{std::move(asked), now + timeout, timeout}).first->second;
  make_attempt(pending, now);
  return number;
}

void caller::take_ticket(const std::string& address, const ticket& given, time_point now) {
  if (given.member == 0 || given.store == store_time{}) return;
  if (!tickets_.insert_or_assign(address, dated_ticket{given, now}).second) return;
  std::erase_if(tickets_,
                [&](const auto& each) { return now >= each.second.received + ticket_cache_time; });
}

bool caller::must_spare(const call& pending, std::uint64_t member) {
  return pending.silent_holders.size() >= silent_holders_max &&
         std::ranges::count(pending.silent_holders, member) == 0;
}

void caller::use_ticket(call& pending, time_point now) {
  request& asked = pending.asked;
  asked.holder = 0;
  const auto found = tickets_.find(pending.address);
  if (found == tickets_.end()) return;
  const auto& [given, received] = found->second;
  if (now >= received + ticket_cache_time || must_spare(pending, given.member)) return;

  // Express the request's deadline on the holder's clock: the timestamp in the holder's ticket,
  // plus the time from the ticket's arrival to our deadline, minus 1/64 for clock drift. The result
  // is a little early, which is the safe side.
  const auto left = std::max<std::int64_t>((pending.deadline - received) / milliseconds(1), 0);
  asked.holder = given.member;
  asked.deadline = given.steady + static_cast<std::uint64_t>(left - left / 64);
  if (asked.expires == store_time{})
    asked.expires = given.store + milliseconds(left) + expiry_margin;
  asked.is_repeat = pending.may_be_executed || !pending.silent_holders.empty();
  if (std::ranges::count(pending.silent_holders, given.member) == 0)
    pending.silent_holders.push_back(given.member);
}

void caller::make_attempt(call& pending, time_point now) {
  if (pending.address.empty()) pending.hops = 0;
  // A live connection loses nothing. Resending on it would only add to an overload.
  if (std::ranges::count(pending.awaited, pending.address) == 0) {
    use_ticket(pending, now);
    request& sent =
        out_.attempts.emplace_back(attempt{pending.address, pending.asked, pending.deadline}).asked;
    if (sent.holder == 0) sent.body.clear();  // Without a ticket, the request can't be executed.
    if (!pending.address.empty()) {
      pending.awaited.push_back(pending.address);
      if (pending.failures == 0)
        pending.last_error = "no response from the tenant's holder at " + pending.address;
    }
  }
  schedule(pending, now + holder_check_interval, "");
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
  std::erase(pending.awaited, address);
  // A reply from another member must carry our caller id and this request's number. If it doesn't,
  // ignore its content and retry.
  if (!address.empty() && (got.caller != id_ || got.number != number))
    got = {reply_type::retry, address + " sent a response for a different request"};
  take_ticket(address, got.new_ticket, now);

  if (is_final(got.type)) return end(number, result_of(std::move(got)));
  if (got.type == reply_type::needs_ticket && must_spare(pending, got.new_ticket.member)) {
    return end(number, {{errc::unreachable, "not retrying the request for tenant " +
                                                base::quoted(pending.asked.key) +
                                                " because it may be causing crashes: two members "
                                                "became unresponsive while handling it"},
                        {}});
  }
  const bool had_ticket = std::erase(pending.silent_holders, got.new_ticket.member) != 0;
  pending.may_be_executed |= got.type == reply_type::retry || pending.asked.is_repeat;
  // A request expires at its holder slightly before our deadline; see use_ticket(). Resending it
  // for the remaining time would only add to the overload that has delayed it.
  if (got.type == reply_type::needs_ticket && had_ticket &&
      now >= pending.deadline - pending.timeout / 32)
    return schedule(pending, pending.deadline, "");
  if (got.type != reply_type::retry && ++pending.hops <= hops_max) {
    schedule(pending, now, got.type == reply_type::redirect ? got.text : address);
    // An attempt at this member is left to advance(), or the driver could recurse without end.
    if (!pending.address.empty() && now < pending.deadline) make_attempt(pending, now);
    return;
  }

  if (got.type == reply_type::retry) pending.last_error = got.text;
  if (got.type == reply_type::redirect)
    pending.last_error = "members disagree about which member holds the tenant";
  const milliseconds pause = std::min(first_pause * ++pending.failures, longest_pause);
  if (now + pause < pending.due) schedule(pending, now + pause, "");
}

void caller::handle_failure(std::uint64_t number, const std::string& address,
                            const std::string& reason, time_point now) {
  const std::string text = "cannot reach the tenant's holder at " + address + ": " + reason;
  handle_reply(number, address, {reply_type::retry, text, {}, id_, number}, now);
}

void caller::end(std::uint64_t number, result<std::string> outcome) {
  const auto ended = calls_.extract(number);
  if (!ended) return;
  const request& asked = ended.mapped().asked;
  due_.erase({ended.mapped().due, number});
  pending_bytes_ -= queued_size_of(asked);
  if ((queued_bytes_.at(asked.key) -= queued_size_of(asked)) == 0) queued_bytes_.erase(asked.key);
  if (outcome.error == errc::timed_out)
    timeout_score_ = std::min(timeout_score_ + score_per_timeout, 5 * score_per_timeout);
  else if (timeout_score_ > 0)
    --timeout_score_;
  out_.results.emplace_back(number, std::move(outcome));
}

void caller::advance(time_point now) {
  while (next_deadline() <= now) {
    call& pending = calls_.at(due_.begin()->second);
    if (now < pending.deadline) {
      make_attempt(pending, now);
      continue;
    }
    if (now >= std::exchange(last_timeout_, now) + unrelated_timeouts_gap) timeout_score_ = 0;
    const std::string why = pending.last_error.empty()
                                ? "the tenant is busy or is moving to another member"
                                : pending.last_error;
    end(pending.asked.number,
        {{errc::timed_out,
          "request for tenant " + base::quoted(pending.asked.key) + " timed out: " + why},
         {}});
  }
}

}  // namespace lifering::tenants_detail
