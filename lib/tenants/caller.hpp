// The state machine of the member that has received a request from the application. Only this
// member retries the request, until a response or the deadline, so attempts can't multiply. It uses
// no thread and no clock. lib/protocols.md has the rules.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/tenants.hpp>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/time.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

using base::time_point;
using std::chrono::milliseconds;

/// How often a caller checks whether the tenant of a pending request has moved to another holder.
inline constexpr milliseconds holder_check_interval{1000};

/// A longer request_options::timeout counts as this one, because responses are stored for as long.
inline constexpr milliseconds max_timeout = std::chrono::hours{1};

/// Converts the final reply to a request into the result for the application. `categories` is
/// tenants_options::error_categories.
result<std::string> result_of(reply last, std::span<const std::error_category* const> categories);

/// Sends the application's requests to their tenants' holders, and retries until the deadline.
class caller {
 public:
  /// One sending of a request to one member.
  struct attempt {
    /// The member to send to. Empty means this member, which serves the request or names the
    /// holder.
    std::string address;
    request req;
    time_point deadline;  ///< When the request times out.
  };
  /// A request that has ended.
  struct ended_call {
    std::uint64_t number;
    operation type;
    std::string key;
    base::duration latency;
    result<std::string> outcome;
  };
  /// The I/O driver sends these attempts and delivers these results, and then clears them.
  struct effects {
    std::vector<attempt> attempts;
    std::vector<ended_call> results;
  };

  /// No other caller may ever have the same `id`. The options must outlive this object.
  caller(std::uint64_t id, const tenants_options& options) : id_(id), options_(options) {}

  /// Returns the request's number, and makes its first attempt, which goes to this member.
  std::uint64_t begin(request req, milliseconds timeout, time_point now);
  /// Handles a reply from `address` to any attempt of that request, however late.
  void handle_reply(std::uint64_t number, const std::string& address, reply got, time_point now);
  /// Reports that `address` won't reply to that request, because the connection has failed. The
  /// driver must end each attempt with exactly one reply or failure, or the request times out.
  void handle_failure(std::uint64_t number, const std::string& address, const std::string& reason,
                      bool may_be_delivered, time_point now);
  /// Caches a clock reading of the member at `address`, which is empty for this member.
  void cache_clock_reading(const std::string& address, const clock_reading& given, time_point now);
  /// Ends the request, unless it has ended.
  void end(std::uint64_t number, result<std::string> outcome, time_point now);
  /// Makes the attempts that are due, and ends the requests whose time is over.
  void advance(time_point now);

  time_point next_deadline() const { return due_.empty() ? base::never : due_.begin()->first; }
  effects& out() { return out_; }

 private:
  /// A member's clock reading, and when we received it.
  struct cached_reading {
    clock_reading given{};
    time_point received{};
  };
  /// A request that has not ended yet.
  struct call {
    request req;
    time_point deadline;
    milliseconds timeout;
    time_point due{};       ///< When the next attempt is made, or the request times out.
    std::string address{};  ///< Where the next attempt goes.
    /// How many times in a row the request was resent immediately, after a redirect or with a new
    /// clock reading.
    unsigned hops = 0;
    unsigned failures = 0;  ///< The failed attempts so far. Each lengthens the next pause.
    std::string last_error{};
    /// The addresses that have received the request on a live connection, and still owe a reply.
    std::vector<std::string> awaited{};
    /// The members that have been allowed to execute the request, and have not replied that it
    /// should be retried.
    std::vector<std::uint64_t> unresponsive_holders{};
    unsigned open_attempts = 0;   ///< The attempts that still lack a reply or a failure.
    bool may_be_applied = false;  ///< One of the other attempts may have been applied.
    /// The text of a reply_type::busy. Once it is set, there are no further attempts.
    std::optional<std::string> overload{};
  };

  /// Returns the error if there is no room for another pending request.
  result<> check_room(const request& req) const;
  /// Ends a request that was rejected as `busy`, as soon as we know what to report.
  void give_up(call& pending, time_point now);
  /// Schedules the next attempt after a reply that is not final.
  void retry(call& pending, const std::string& address, const reply& got, time_point now);
  void make_attempt(call& pending, time_point now);
  /// Sets when the request's next attempt is made, and the address to which it goes.
  void schedule(call& pending, time_point due, std::string address);
  /// Allows the member at call::address to execute the next attempt, if we have its clock reading.
  void use_clock_reading(call& pending, time_point now);
  /// Whether that member must not get the request, because it may have crashed two others.
  static bool must_not_send_to(const call& pending, std::uint64_t member);

  const std::uint64_t id_;  ///< Identifies this caller in its requests.
  const tenants_options& options_;
  std::uint64_t last_number_ = 0;        ///< The number that our latest request got.
  std::uint64_t pending_bytes_ = 0;      ///< The size of all pending requests.
  std::map<std::uint64_t, call> calls_;  ///< The pending requests, by number.
  /// The numbers of the pending requests, ordered by call::due.
  std::set<std::pair<time_point, std::uint64_t>> due_;
  /// The size of each tenant's pending requests, by its key.
  std::unordered_map<std::string, std::size_t> queued_bytes_;
  /// The latest clock reading from each address. Reusing it saves the next request a round trip.
  std::map<std::string, cached_reading> clock_readings_;
  effects out_;
};

}  // namespace lifering::tenants_detail
