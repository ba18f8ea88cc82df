#include "tenants/caller.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// How many times in a row we resend a request without a pause, because the reply was a redirect or
/// demanded a new clock reading.
constexpr unsigned max_hops = 6;
/// The range of the pause before a failed request is sent again.
constexpr milliseconds first_pause{20};
constexpr milliseconds longest_pause{250};
/// The pending requests of all tenants together may take this many times `max_queue_size` bytes.
constexpr std::uint64_t max_full_queues = 64;
/// For how long we reuse a clock reading. The older it is, the more the clocks may have drifted.
constexpr milliseconds clock_reading_ttl{10'000};
/// For how long after its timeout a change may still be stored, and its response is kept. It covers
/// the last save, and the error of our estimate of the store's clock.
constexpr milliseconds expiry_margin{30'000};
/// A request that crashes its holder would crash each next one. But one retry is needed, so that
/// the other requests of that holder survive the crash.
constexpr std::size_t max_unresponsive_holders = 2;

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

result<std::string> request_failure(errc code, const request& req, const std::string& what) {
  return failure(code, "request for tenant " + base::quoted(req.key) + ' ' + what);
}

}  // namespace

result<std::string> result_of(reply last, std::span<const std::error_category* const> categories) {
  const auto error = [&](std::error_code code) { return failure(code, std::move(last.text)); };
  switch (last.type) {
    case reply_type::succeeded:
      return std::move(last.text);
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

std::uint64_t caller::begin(request req, milliseconds timeout, time_point now) {
  const std::uint64_t number = ++last_number_;
  const result<> allowed =
      timeout > milliseconds::zero()
          ? check_room(req)
          : request_failure(errc::timed_out, req,
                            "timed out: its timeout had expired before the call");
  if (!allowed) {
    out_.results.push_back({number, req.type, std::move(req.key), {}, failure(allowed)});
    return number;
  }

  timeout = std::min(timeout, max_timeout);
  queued_bytes_[req.key] += queued_size_of(req);
  pending_bytes_ += queued_size_of(req);
  req.caller = id_;
  req.number = number;
  call& pending =
      calls_.emplace(number, call{std::move(req), now + timeout, timeout}).first->second;
  make_attempt(pending, now);
  return number;
}

result<> caller::check_room(const request& req) const {
  const auto waiting = queued_bytes_.find(req.key);
  const bool is_queue_full = waiting != queued_bytes_.end() &&
                             waiting->second + queued_size_of(req) > options_.max_queue_size;
  if (!is_queue_full && pending_bytes_ < max_full_queues * options_.max_queue_size) return {};
  const std::string scope =
      is_queue_full ? "tenant " + base::quoted(req.key) : "all tenants combined";
  return failure(errc::busy, "too many pending requests for " + scope + " (max_queue_size is " +
                                 std::to_string(options_.max_queue_size) + " bytes); retry later");
}

void caller::cache_clock_reading(const std::string& address, const clock_reading& given,
                                 time_point now) {
  if (given.member == 0 || given.store == store_time{}) return;
  if (!clock_readings_.insert_or_assign(address, cached_reading{given, now}).second) return;
  std::erase_if(clock_readings_,
                [&](const auto& each) { return now >= each.second.received + clock_reading_ttl; });
}

bool caller::must_not_send_to(const call& pending, std::uint64_t member) {
  return pending.unresponsive_holders.size() >= max_unresponsive_holders &&
         std::ranges::count(pending.unresponsive_holders, member) == 0;
}

void caller::use_clock_reading(call& pending, time_point now) {
  request& req = pending.req;
  req.holder = 0;
  const auto found = clock_readings_.find(pending.address);
  if (found == clock_readings_.end()) return;
  const auto& [given, received] = found->second;
  if (now >= received + clock_reading_ttl || must_not_send_to(pending, given.member)) return;

  // Express the request's deadline on the holder's clock: the holder's clock reading, plus the time
  // from the reading's arrival to our deadline, minus 1/64 for clock drift. The result is a little
  // early, which is the safe side.
  const auto left = std::max<std::int64_t>((pending.deadline - received) / milliseconds(1), 0);
  req.holder = given.member;
  req.deadline = given.steady + static_cast<std::uint64_t>(left - left / 64);
  if (req.expires == store_time{}) req.expires = given.store + milliseconds(left) + expiry_margin;
  req.is_retry = pending.may_be_applied || pending.open_attempts > 0;
  if (std::ranges::count(pending.unresponsive_holders, given.member) == 0)
    pending.unresponsive_holders.push_back(given.member);
}

void caller::make_attempt(call& pending, time_point now) {
  if (pending.address.empty()) pending.hops = 0;
  // A live connection loses nothing. Resending on it would only add to an overload.
  if (std::ranges::count(pending.awaited, pending.address) == 0) {
    use_clock_reading(pending, now);
    ++pending.open_attempts;
    request& sent =
        out_.attempts.emplace_back(attempt{pending.address, pending.req, pending.deadline}).req;
    if (sent.holder == 0)
      sent.body.clear();  // Without a clock reading, the request can't be executed.
    if (!pending.address.empty()) {
      pending.awaited.push_back(pending.address);
      if (pending.failures == 0)
        pending.last_error = "no response from the tenant's holder at " + pending.address;
    }
  }
  schedule(pending, now + holder_check_interval, "");
}

void caller::schedule(call& pending, time_point due, std::string address) {
  due_.erase({pending.due, pending.req.number});
  pending.due = std::min(due, pending.deadline);
  pending.address = std::move(address);
  due_.emplace(pending.due, pending.req.number);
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
  cache_clock_reading(address, got.sender_clocks, now);

  if (is_final(got.type))
    return end(number, result_of(std::move(got), options_.error_categories), now);
  if (got.type == reply_type::stopped && address.empty())
    return end(number, failure(errc::stopped, std::move(got.text)), now);
  pending.may_be_applied |= got.may_be_applied;
  if (got.type == reply_type::busy) pending.overload = got.text;
  pending.overload ? give_up(pending, now) : retry(pending, address, got, now);
}

/// errc::busy promises that the request is never applied, so it must hold for every attempt.
void caller::give_up(call& pending, time_point now) {
  const request& req = pending.req;
  const bool is_read = req.type == operation::read;
  if (!is_read && pending.open_attempts > 0) return schedule(pending, pending.deadline, "");
  end(req.number,
      !is_read && pending.may_be_applied
          ? request_failure(
                errc::unreachable, req,
                "may have been applied, but was not retried because " + *pending.overload)
          : request_failure(errc::busy, req, "failed because " + *pending.overload),
      now);
}

void caller::retry(call& pending, const std::string& address, const reply& got, time_point now) {
  if (got.type == reply_type::needs_clock_reading &&
      must_not_send_to(pending, got.sender_clocks.member)) {
    return end(pending.req.number,
               failure(errc::unreachable, "not retrying the request for tenant " +
                                              base::quoted(pending.req.key) +
                                              " because it may be causing crashes: two members "
                                              "became unresponsive while handling it"),
               now);
  }
  const bool was_executable =
      std::erase(pending.unresponsive_holders, got.sender_clocks.member) != 0;
  // A request expires at its holder slightly before our deadline; see use_clock_reading().
  // Resending it for the remaining time would only add to the overload that has delayed it.
  if (got.type == reply_type::needs_clock_reading && was_executable &&
      now >= pending.deadline - pending.timeout / 32)
    return schedule(pending, pending.deadline, "");
  const bool is_error =
      got.type != reply_type::redirect && got.type != reply_type::needs_clock_reading;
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
  request& req = ended.req;
  due_.erase({ended.due, number});
  pending_bytes_ -= queued_size_of(req);
  if ((queued_bytes_.at(req.key) -= queued_size_of(req)) == 0) queued_bytes_.erase(req.key);
  const time_point began = ended.deadline - ended.timeout;
  out_.results.push_back({number, req.type, std::move(req.key), now - began, std::move(outcome)});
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
    end(pending.req.number, request_failure(errc::timed_out, pending.req, "timed out: " + why),
        now);
  }
}

}  // namespace lifering::tenants_detail
