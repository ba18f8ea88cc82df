// Application broadcasts that wait to be gossiped, and recent ones that peers may still pull.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "swim/values/message.hpp"

namespace lifering::swim {

class broadcast_queue {
 public:
  struct entry {
    broadcast content;
    std::size_t bytes = 0;
    unsigned sent = 0;
    bool waits = true;
  };

  /// Queues a broadcast that isn't kept yet. Over the limits the oldest are forgotten.
  void put(const broadcast& content);

  /// Appends broadcasts of at most `budget` bytes in all to `out`, those sent least often first,
  /// and counts them as sent; each is sent `limit` times.
  void take(std::size_t budget, unsigned limit, std::vector<broadcast>& out);

  /// The kept broadcasts, in order of arrival, whether or not they are still being gossiped.
  const std::vector<entry>& kept() const noexcept { return entries_; }

  /// Broadcasts that are still to be sent, and those among them that were never sent.
  std::size_t waiting() const noexcept { return waiting_; }
  std::size_t fresh() const noexcept { return fresh_; }

  /// Grows with each broadcast that is queued.
  std::uint64_t generation() const noexcept { return generation_; }

  static constexpr std::size_t kept_max = 256;
  static constexpr std::size_t bytes_max = std::size_t{256} * 1024;

 private:
  void forget_oldest();

  std::vector<entry> entries_;  ///< In order of arrival; few enough for linear search.
  std::vector<std::size_t> order_;
  std::size_t bytes_ = 0;
  std::size_t waiting_ = 0;
  std::size_t fresh_ = 0;
  std::uint64_t generation_ = 0;
};

}  // namespace lifering::swim
