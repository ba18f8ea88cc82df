#include "tenants/caller.hpp"

#include <algorithm>
#include <array>

#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

constexpr unsigned hops_max = 6;
constexpr milliseconds first_pause{20};
constexpr milliseconds longest_pause{250};
constexpr std::uint64_t full_queues_max = 64;
/// Far less than a receipt lasts, so that a change doesn't begin behind the horizon.
constexpr milliseconds ticket_time{10'000};
constexpr std::size_t tickets_max = 65536;

}  // namespace

result<std::string> ending_of(reply last) {
  if (last.what == outcome::answered) return {{}, std::move(last.text)};
  const std::array<std::error_code, 6> codes{
      std::error_code(), make_error_code(std::errc::invalid_argument), errc::message_too_large,
      errc::busy,        make_error_code(std::errc::bad_message),      errc::not_found};
  return {{codes.at(static_cast<std::size_t>(last.what)), std::move(last.text)}, {}};
}

std::uint64_t caller::begin(request asked, milliseconds timeout, time_point now) {
  const std::uint64_t number = ++last_number_;
  const auto waiting = queues_.find(asked.key);
  const bool is_long =
      waiting != queues_.end() && waiting->second.bytes + weight_of(asked) > queue_max_;
  if (is_long || bytes_ >= full_queues_max * queue_max_) {
    const std::string whom = is_long ? base::quoted(asked.key) : "all tenants together";
    out_.endings.push_back({number,
                            {{errc::busy, "too many requests wait for " + whom + "; queue_max is " +
                                              std::to_string(queue_max_)},
                             {}}});
    return number;
  }

  queue& its = queues_[asked.key];
  if (asked.what != operation::read) {
    const auto slot = static_cast<std::size_t>(
        std::find(its.slots.begin(), its.slots.end(), false) - its.slots.begin());
    if (slot == its.slots.size()) its.slots.emplace_back();
    its.slots[slot] = true;
    asked.slot = slot;
  }
  its.bytes += weight_of(asked);
  bytes_ += weight_of(asked);
  asked.caller = id_;
  asked.number = number;
  const time_point deadline =
      now + std::clamp<milliseconds>(timeout, milliseconds(0), std::chrono::hours{1});
  call& open = calls_.emplace(number, call{std::move(asked), deadline}).first->second;

  if (now >= tickets_cleared_ + ticket_time || tickets_.size() >= tickets_max) {
    tickets_.clear();
    tickets_cleared_ = now;
  }
  if (const auto known = tickets_.find(open.asked.key); known != tickets_.end())
    use_ticket(open, known->second);
  make_attempt(open, now);
  return number;
}

void caller::use_ticket(call& open, const dated_ticket& latest) {
  // The ticket was made before it was received, so this deadline passes no later than ours. A 64th
  // is taken off for the rates of the two clocks.
  const auto left = std::max<std::int64_t>((open.deadline - latest.received) / milliseconds(1), 0);
  ticket& permit = open.asked.permit;
  // The request can't have been applied before its first ticket, but at any time since.
  if (permit.copy == 0) permit.sequence = latest.given.sequence;
  permit.copy = latest.given.copy;
  permit.time = latest.given.time + static_cast<std::uint64_t>(left - left / 64);
}

void caller::make_attempt(call& open, time_point now) {
  if (open.address.empty()) open.hops = 0;
  out_.attempts.push_back({open.address, open.asked});
  if (!open.address.empty() && open.failures == 0)
    open.trouble = open.address + " has not answered";
  schedule(open, now + attempt_time, "");
}

void caller::schedule(call& open, time_point due, std::string address) {
  due_.erase({open.due, open.asked.number});
  open.due = std::min(due, open.deadline);
  open.address = std::move(address);
  due_.emplace(open.due, open.asked.number);
}

void caller::heard(std::uint64_t number, const std::string& address, reply got, time_point now) {
  const auto found = calls_.find(number);
  if (found == calls_.end()) return;
  call& open = found->second;
  // A reason to try again is harmless, wherever it comes from. Anything else must be for this call.
  const bool is_for_it = address.empty() || (got.caller == id_ && got.number == number);
  if (!is_for_it && got.what != outcome::again)
    got = {outcome::again, address + " has sent the reply to another request"};
  if (got.offer.copy != 0) use_ticket(open, tickets_[open.asked.key] = {got.offer, now});

  if (got.what < outcome::needs_ticket) return end(number, ending_of(std::move(got)));
  if (got.what == outcome::under_way) {
    if (open.failures == 0) open.trouble.clear();
    return;
  }
  if (got.what != outcome::again && ++open.hops <= hops_max)
    return schedule(open, now, got.what == outcome::elsewhere ? got.text : address);

  open.trouble = got.what == outcome::again ? got.text : "the members disagree about its holder";
  const milliseconds pause = std::min(first_pause * ++open.failures, longest_pause);
  if (now + pause < open.due) schedule(open, now + pause, "");
}

void caller::end(std::uint64_t number, result<std::string> ending) {
  const auto ended = calls_.extract(number);
  if (!ended) return;
  const request& asked = ended.mapped().asked;
  due_.erase({ended.mapped().due, number});
  queue& its = queues_.at(asked.key);
  if (asked.what != operation::read) its.slots[static_cast<std::size_t>(asked.slot)] = false;
  its.bytes -= weight_of(asked);
  bytes_ -= weight_of(asked);
  if (its.bytes == 0) queues_.erase(asked.key);
  out_.endings.emplace_back(number, std::move(ending));
}

void caller::advance(time_point now) {
  while (next_deadline() <= now) {
    call& open = calls_.at(due_.begin()->second);
    if (now < open.deadline) {
      make_attempt(open, now);
      continue;
    }
    const std::string why = open.trouble.empty() ? "it is busy or on the move" : open.trouble;
    end(open.asked.number,
        {{errc::timed_out, "no answer for " + base::quoted(open.asked.key) + " in time: " + why},
         {}});
  }
}

}  // namespace lifering::tenants_detail
