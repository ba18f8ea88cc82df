// Application broadcasts that wait to be gossiped. Recent ones are kept afterwards, so that we can
// resend them to a peer that has missed them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/time.hpp"
#include "swim/values/message.hpp"

namespace lifering::swim {

class broadcast_queue {
 public:
  struct entry {
    broadcast content;
    base::time_point queued;
    std::size_t bytes = 0;  ///< An upper bound of the broadcast's encoded size.
    bool is_own = false;    ///< This member is the origin.
    unsigned times_sent = 0;
    bool is_waiting = true;  ///< False once it has been gossiped often enough.

    std::uint64_t age_ms(base::time_point now) const noexcept {
      return content.age_ms + base::to_milliseconds(now - queued);
    }
    /// The broadcast with its current age, as it is sent.
    broadcast as_of(base::time_point now) const;
  };

  /// An upper bound of the broadcast's encoded size at any age.
  static std::size_t size_at_any_age(const broadcast& content) noexcept;

  /// Queues a broadcast that is not in the queue yet. If that exceeds a limit, the oldest ones are
  /// evicted. Our own broadcasts and relayed ones have separate limits.
  void put(const broadcast& content, bool is_own, base::time_point now);

  /// The entry that is evicted when another broadcast of our own is queued, or null.
  const entry* displaced_by_own() const noexcept;

  /// Appends broadcasts of at most `budget` bytes in all to `out`, and counts them as sent. Those
  /// sent least often come first. A broadcast stops being gossiped when it has been sent `limit`
  /// times.
  void take(std::size_t budget, unsigned limit, base::time_point now, std::vector<broadcast>& out);

  /// The kept broadcasts, in order of arrival, whether or not they are still being gossiped.
  const std::vector<entry>& kept() const noexcept { return entries_; }

  /// The number of broadcasts that are still being gossiped, and of those that were never sent.
  std::size_t waiting() const noexcept { return waiting_; }
  std::size_t never_sent() const noexcept { return never_sent_; }

  /// A counter that grows with each queued broadcast, so that a caller can tell whether anything
  /// new was queued.
  std::uint64_t generation() const noexcept { return generation_; }

  /// The most broadcasts of our own, and the most relayed ones, that we keep for gossiping and
  /// resending.
  static constexpr std::size_t max_kept = 256;
  /// The most bytes that the relayed broadcasts may take together.
  static constexpr std::size_t max_relayed_bytes = std::size_t{256} * 1024;

 private:
  struct usage {
    std::size_t count = 0;
    std::size_t bytes = 0;
  };

  std::vector<entry> entries_;  ///< In order of arrival; few enough for linear search.
  std::vector<std::size_t> send_order_;
  usage own_;
  usage relayed_;
  std::size_t waiting_ = 0;       ///< How many entries are still being gossiped.
  std::size_t never_sent_ = 0;    ///< How many entries have not been sent to any peer yet.
  std::uint64_t generation_ = 0;  ///< Grows with each queued broadcast.
};

}  // namespace lifering::swim
