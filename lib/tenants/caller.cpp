#include "tenants/caller.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// How many times in a row we resend a request without a pause, because the reply was a redirect or
/// demanded a new ticket.
constexpr unsigned max_hops = 6;
/// The range of the pause before a failed request is sent again.
constexpr milliseconds first_pause{20};
constexpr milliseconds longest_pause{250};
/// The pending requests of all tenants together may take this many times `max_queue_size` bytes.
constexpr std::uint64_t max_full_queues = 64;
/// For how long we reuse a ticket. The older it is, the more the clocks may have drifted.
constexpr milliseconds ticket_cache_time{10'000};
/// For how long after its timeout a change may still be stored, and its response is kept. It covers
/// the last save, and the error of our estimate of the store's clock.
constexpr milliseconds expiry_margin{30'000};
/// A request that crashes its holder would crash each next one. But one repeat is needed, so that
/// the other requests of that holder outlast the crash.
constexpr std::size_t max_silent_holders = 2;

/// Stands in for the category of a rejection's code, if the application has not listed that.
class unlisted_category final : public std::error_category {
 public:
  const char* name() const noexcept override { return "lifering.rejection"; }
  std::string message(int value) const override {
    return "the tenant rejected the request with code " + std::to_string(value);
  }
};

/// Never returns lifering's own category, so a rejection can't be taken for one of our errors.
std::error_code rejection_code(const portable_code& code,
                               std::span<const std::error_category* const> categories) {
  const int value = code.value != 0 ? code.value : -1;  // Zero would mean success.
  for (const std::error_category* each : {&std::generic_category(), &std::system_category()}) {
    if (code.category == each->name()) return {value, *each};
  }
  for (const std::error_category* each : categories) {
    if (code.category == each->name()) return {value, *each};
  }
  static const unlisted_category unlisted;
  return {value, unlisted};
}

result<std::string> failure(errc code, const request& asked, const std::string& what) {
  return {{code, "request for tenant " + base::quoted(asked.key) + ' ' + what}, {}};
}

}  // namespace

result<std::string> result_of(reply last, std::span<const std::error_category* const> categories) {
  const auto error = [&](std::error_code code) {
    return result<std::string>{{code, std::move(last.text)}, {}};
  };
  switch (last.type) {
    case reply_type::succeeded:
      return {{}, std::move(last.text)};
    case reply_type::rejected:
      return error(rejection_code(last.code, categories));
    case reply_type::too_large:
      return error(errc::message_too_large);
    case reply_type::undecodable:
      return error(errc::undecodable_state);
    case reply_type::forgotten:
      return error(errc::not_found);
    case reply_type::key_reused:
      return error(errc::idempotency_key_reused);
    default:
      LIFERING_CHECK(last.type == reply_type::threw);
      return error(errc::internal_error);
  }
}

std::uint64_t caller::begin(request asked, milliseconds timeout, time_point now) {
  const std::uint64_t number = ++last_number_;
  const result<> allowed =
      timeout > milliseconds::zero()
          ? check_room(asked)
          : failure(errc::timed_out, asked, "timed out: its timeout had expired before the call");
  if (!allowed) {
    out_.results.push_back({number, asked.type, std::move(asked.key), {}, {allowed, {}}});
    return number;
  }

  timeout = std::min(timeout, max_timeout);
  queued_bytes_[asked.key] += queued_size_of(asked);
  pending_bytes_ += queued_size_of(asked);
  asked.caller = id_;
  asked.number = number;
  call& pending =
      calls_.emplace(number, call{std::move(asked), now + timeout, timeout}).first->second;
  make_attempt(pending, now);
  return number;
}

result<> caller::check_room(const request& asked) const {
  const auto waiting = queued_bytes_.find(asked.key);
  const bool is_queue_full = waiting != queued_bytes_.end() &&
                             waiting->second + queued_size_of(asked) > options_.max_queue_size;
  if (!is_queue_full && pending_bytes_ < max_full_queues * options_.max_queue_size) return {};
  const std::string subject =
      is_queue_full ? "tenant " + base::quoted(asked.key) : "all tenants combined";
  return {errc::busy, "too many pending requests for " + subject + " (max_queue_size is " +
                          std::to_string(options_.max_queue_size) + " bytes); retry later"};
}

void caller::take_ticket(const std::string& address, const ticket& given, time_point now) {
  if (given.member == 0 || given.store == store_time{}) return;
  if (!tickets_.insert_or_assign(address, dated_ticket{given, now}).second) return;
  std::erase_if(tickets_,
                [&](const auto& each) { return now >= each.second.received + ticket_cache_time; });
}

bool caller::must_spare(const call& pending, std::uint64_t member) {
  return pending.silent_holders.size() >= max_silent_holders &&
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
  asked.is_repeat = pending.may_be_applied || pending.open_attempts > 0;
  if (std::ranges::count(pending.silent_holders, given.member) == 0)
    pending.silent_holders.push_back(given.member);
}

void caller::make_attempt(call& pending, time_point now) {
  if (pending.address.empty()) pending.hops = 0;
  // A live connection loses nothing. Resending on it would only add to an overload.
  if (std::ranges::count(pending.awaited, pending.address) == 0) {
    use_ticket(pending, now);
    ++pending.open_attempts;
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
  if (pending.open_attempts > 0) --pending.open_attempts;
  // A reply from another member must carry our caller id and this request's number. If it doesn't,
  // ignore its content and retry.
  if (!address.empty() && (got.caller != id_ || got.number != number))
    got = {.text = address + " sent a response for a different request", .may_be_applied = true};
  take_ticket(address, got.new_ticket, now);

  if (is_final(got.type))
    return end(number, result_of(std::move(got), options_.error_categories), now);
  if (got.type == reply_type::stopped && address.empty())
    return end(number, {{errc::stopped, std::move(got.text)}, {}}, now);
  pending.may_be_applied |= got.may_be_applied;
  if (got.type == reply_type::busy) pending.overload = got.text;
  pending.overload ? give_up(pending, now) : retry(pending, address, got, now);
}

/// errc::busy promises that the request is never applied, so it must hold for every attempt.
void caller::give_up(call& pending, time_point now) {
  const request& asked = pending.asked;
  const bool is_read = asked.type == operation::read;
  if (!is_read && pending.open_attempts > 0) return schedule(pending, pending.deadline, "");
  end(asked.number,
      !is_read && pending.may_be_applied
          ? failure(errc::unreachable, asked,
                    "may have been applied, but was not retried because " + *pending.overload)
          : failure(errc::busy, asked, "was rejected because " + *pending.overload),
      now);
}

void caller::retry(call& pending, const std::string& address, const reply& got, time_point now) {
  if (got.type == reply_type::needs_ticket && must_spare(pending, got.new_ticket.member)) {
    return end(pending.asked.number,
               {{errc::unreachable, "not retrying the request for tenant " +
                                        base::quoted(pending.asked.key) +
                                        " because it may be causing crashes: two members "
                                        "became unresponsive while handling it"},
                {}},
               now);
  }
  const bool had_ticket = std::erase(pending.silent_holders, got.new_ticket.member) != 0;
  // A request expires at its holder slightly before our deadline; see use_ticket(). Resending it
  // for the remaining time would only add to the overload that has delayed it.
  if (got.type == reply_type::needs_ticket && had_ticket &&
      now >= pending.deadline - pending.timeout / 32)
    return schedule(pending, pending.deadline, "");
  const bool is_error = got.type != reply_type::redirect && got.type != reply_type::needs_ticket;
  if (!is_error && ++pending.hops <= max_hops) {
    schedule(pending, now, got.type == reply_type::redirect ? got.text : address);
    // An attempt at this member is left to advance(), or the driver could recurse without end.
    if (!pending.address.empty() && now < pending.deadline) make_attempt(pending, now);
    return;
  }

  if (is_error) pending.last_error = got.text;
  if (got.type == reply_type::redirect)
    pending.last_error = "members disagree about which member holds the tenant";
  const milliseconds pause = std::min(first_pause * ++pending.failures, longest_pause);
  if (now + pause < pending.due) schedule(pending, now + pause, "");
}

void caller::handle_failure(std::uint64_t number, const std::string& address,
                            const std::string& reason, bool may_be_delivered, time_point now) {
  handle_reply(number, address,
               {.text = "cannot reach the tenant's holder at " + address + ": " + reason,
                .caller = id_,
                .number = number,
                .may_be_applied = may_be_delivered},
               now);
}

void caller::end(std::uint64_t number, result<std::string> outcome, time_point now) {
  const auto removed = calls_.extract(number);
  if (!removed) return;
  call& ended = removed.mapped();
  request& asked = ended.asked;
  due_.erase({ended.due, number});
  pending_bytes_ -= queued_size_of(asked);
  if ((queued_bytes_.at(asked.key) -= queued_size_of(asked)) == 0) queued_bytes_.erase(asked.key);
  const time_point began = ended.deadline - ended.timeout;
  out_.results.push_back(
      {number, asked.type, std::move(asked.key), now - began, std::move(outcome)});
}

void caller::advance(time_point now) {
  while (next_deadline() <= now) {
    call& pending = calls_.at(due_.begin()->second);
    if (now < pending.deadline) {
      make_attempt(pending, now);
      continue;
    }
    const std::string why = pending.last_error.empty()
                                ? "the tenant is busy or is moving to another member"
                                : pending.last_error;
    end(pending.asked.number, failure(errc::timed_out, pending.asked, "timed out: " + why), now);
  }
}

}  // namespace lifering::tenants_detail
