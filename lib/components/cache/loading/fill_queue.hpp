// The flow control for fills, which are the requests that store loaded values at their owners.
#pragma once

#include <algorithm>
#include <cstddef>
#include <deque>
#include <memory>
#include <utility>

#include "cache/loading/load_queue.hpp"

namespace lifering::cache_detail {

/// A load that has ended, with the outcome that is to be stored at the key's owner.
struct finished_load {
  std::size_t value_size() const { return outcome && outcome->value ? outcome->value->size() : 0; }

  load ended;
  load_outcome outcome;
  bool is_late = false;  ///< The load ended after we had abandoned it, so no caller is waiting.
};
using finished_ptr = std::shared_ptr<finished_load>;

/// Bounds the memory of the loaded values that are on their way to their owners.
class fill_queue {
 public:
  enum class admission : std::uint8_t {
    send_now,  ///< The value is small, so it must not wait behind large ones for a slow owner.
    queued,    ///< pop_sendable() will return the fill.
    rejected   ///< The queue is full, and the loader can't be paused.
  };

  admission push(const finished_ptr& fill, instant now) {
    const std::size_t size = fill->value_size();
    if (size < min_queued_value_size) {
      in_flight_bytes_ += size;
      return admission::send_now;
    }
    if (is_full() && now < urgent_until_) return admission::rejected;
    unsent_bytes_ += size;
    unsent_.push_back(fill);
    return admission::queued;
  }

  /// Returns the next fill that may be sent now, or null.
  finished_ptr pop_sendable() {
    if (unsent_.empty() || in_flight_bytes_ >= max_in_flight_bytes) return nullptr;
    finished_ptr next = std::move(unsent_.front());
    unsent_.pop_front();
    unsent_bytes_ -= next->value_size();
    in_flight_bytes_ += next->value_size();
    return next;
  }

  /// Must be called when the request of a sent fill has ended, while the fill still has its value.
  void acknowledge(const finished_load& fill) { in_flight_bytes_ -= fill.value_size(); }

  /// Whether the retry of a failed fill may include the value, or must only release the lock.
  bool has_room_for_retry() const { return retrying_bytes_ < max_in_flight_bytes; }
  void begin_retry(std::size_t size) { retrying_bytes_ += size; }
  void end_retry(std::size_t size) { retrying_bytes_ -= size; }

  bool pauses_loader(instant now) const { return is_full() && now >= urgent_until_; }
  /// Keeps the loader running until that time, for a caller that has used half of its timeout.
  void keep_loading_until(instant time) { urgent_until_ = std::max(urgent_until_, time); }

 private:
  static constexpr std::size_t min_queued_value_size = 16 << 10;
  static constexpr std::size_t max_unsent_bytes = std::size_t{32} << 20;
  /// This limit is lower, because a value is copied several times while it is sent.
  static constexpr std::size_t max_in_flight_bytes = std::size_t{4} << 20;

  bool is_full() const { return unsent_bytes_ >= max_unsent_bytes; }

  std::deque<finished_ptr> unsent_;
  std::size_t unsent_bytes_ = 0;
  std::size_t in_flight_bytes_ = 0;  ///< The values whose owners have yet to respond.
  std::size_t retrying_bytes_ = 0;   ///< The retries whose owners have yet to respond.
  instant urgent_until_{};
};

}  // namespace lifering::cache_detail
