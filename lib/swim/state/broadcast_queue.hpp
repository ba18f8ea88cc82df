// Application broadcasts that wait to be gossiped, and recent ones that peers may still pull.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "swim/values/message.hpp"

namespace lifering::swim {

class broadcast_queue {
 public:
  /// Queues a broadcast that isn't kept yet. Over the limits the oldest are forgotten.
  void put(const broadcast& content);

  /// Appends broadcasts of at most `budget` bytes in all to `out`, those sent least often first,
  /// and counts them as sent; each is sent `limit` times.
  void take(std::size_t budget, unsigned limit, std::vector<broadcast>& out);

  /// Calls `visit` for each kept broadcast of that instance after number `after`, in order of
  /// arrival.
  template <class Visit>
  void for_each_after(std::string_view origin, std::uint64_t epoch, std::uint64_t after,
                      const Visit& visit) const {
    for (const entry& e : entries_) {
      if (e.content.origin == origin && e.content.origin_epoch == epoch &&
          e.content.sequence > after) {
        visit(e.content);
      }
    }
  }

  /// Broadcasts that are still to be sent, and those among them that were never sent.
  std::size_t waiting() const noexcept { return waiting_; }
  std::size_t fresh() const noexcept { return fresh_; }

  /// Grows with each broadcast that is queued.
  std::uint64_t generation() const noexcept { return generation_; }

  static constexpr std::size_t kept_max = 256;
  static constexpr std::size_t bytes_max = std::size_t{256} * 1024;

 private:
  struct entry {
    broadcast content;
    std::size_t bytes = 0;
    unsigned sent = 0;
    bool waits = true;
  };

  void forget_oldest();

  std::vector<entry> entries_;  ///< In order of arrival; few enough for linear search.
  std::vector<std::size_t> order_;
  std::size_t bytes_ = 0;
  std::size_t waiting_ = 0;
  std::size_t fresh_ = 0;
  std::uint64_t generation_ = 0;
};

}  // namespace lifering::swim
