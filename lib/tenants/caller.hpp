// The member that has taken a request. It alone repeats the request, until an answer or the
// deadline, so attempts can't multiply. It has no thread and no clock. lib/protocols.md has the
// rules.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/error.hpp>
#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/time.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

using base::time_point;
using std::chrono::milliseconds;

/// How long an attempt may be silent before the next one is made beside it.
inline constexpr milliseconds attempt_time{1000};

/// What a request counts against `tenants_options::queue_max`.
inline std::size_t weight_of(const request& asked) {
  return asked.body.size() + 1024;
}

/// What the application gets for a reply that ends its request.
result<std::string> ending_of(reply last);

class caller {
 public:
  struct attempt {
    std::string address;  ///< Empty for this member, which serves it or names the holder.
    request asked;
  };
  struct effects {
    std::vector<attempt> attempts;
    std::vector<std::pair<std::uint64_t, result<std::string>>> endings;  ///< By number.
  };

  /// No other caller may ever have the same `id`.
  caller(std::uint64_t id, std::size_t queue_max) : id_(id), queue_max_(queue_max) {}

  /// Returns the request's number, and makes its first attempt, which goes to this member.
  std::uint64_t begin(request asked, milliseconds timeout, time_point now);
  /// Takes what has come back from `address` for that request, however late. It makes no attempt.
  void heard(std::uint64_t number, const std::string& address, reply got, time_point now);
  /// Ends the request, unless it has ended.
  void end(std::uint64_t number, result<std::string> ending);
  /// Makes the attempts that are due, and ends the requests whose time is over.
  void advance(time_point now);

  time_point next_deadline() const { return due_.empty() ? base::never : due_.begin()->first; }
  effects& out() { return out_; }

 private:
  struct dated_ticket {
    ticket given{};
    time_point received{};
  };
  struct call {
    request asked;
    time_point deadline;
    time_point due{};
    std::string address{};  ///< Of the next attempt.
    unsigned hops = 0;      ///< Attempts in a row that have followed a reply at once.
    unsigned failures = 0;
    std::string trouble{};
  };
  struct queue {
    std::vector<bool> slots;
    std::size_t bytes = 0;
  };

  void make_attempt(call& open, time_point now);
  void schedule(call& open, time_point due, std::string address);
  static void use_ticket(call& open, const dated_ticket& latest);

  const std::uint64_t id_;
  const std::size_t queue_max_;
  std::uint64_t last_number_ = 0;
  std::uint64_t bytes_ = 0;
  std::map<std::uint64_t, call> calls_;
  std::set<std::pair<time_point, std::uint64_t>> due_;
  std::unordered_map<std::string, queue> queues_;
  /// The latest ticket of each tenant, which saves the next change a round trip.
  std::unordered_map<std::string, dated_ticket> tickets_;
  time_point tickets_cleared_{};
  effects out_;
};

}  // namespace lifering::tenants_detail
