// Decides which request gets the next worker of the application's server.
//
// Requests wait here instead of in the server's own queue. There they would delay other keys and
// the probe, and they could neither follow their key nor be dropped when their client has gone.
#pragma once

#include <algorithm>
#include <cstddef>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "base/time.hpp"

namespace lifering::http_detail {

/// A key gets at most half of the workers, and its requests get them in order. The keys that wait
/// take turns, so that a long backlog delays another key by only one turn.
///
/// In its turn, a key uses one worker for the requests that were waiting when the turn began, one
/// after another. With only one request per turn, a key with many fast requests would starve behind
/// keys with slow ones. So would the requests with an empty key, which share one turn.
class worker_queue {
 public:
  class ticket;

  /// A turn begins no further request after this time.
  static constexpr std::chrono::milliseconds max_turn{100};

 private:
  struct key_state {
    std::size_t limit = 0;
    std::size_t running = 0;
    std::list<ticket*> waiting{};
    std::optional<std::list<key_state*>::iterator> turn{};  ///< Its position in `turns_`.
  };
  using key_map = std::map<std::string, key_state>;

 public:
  /// One request's place in the queue, and later its worker. Destroying it releases either.
  class ticket {
   public:
    /// `on_turn` is called when the ticket gets a worker. It must not use the queue.
    ticket(worker_queue& queue, const std::string& key, std::function<void()> on_turn)
        : queue_(queue), key_(queue.keys_.try_emplace(key).first), on_turn_(std::move(on_turn)) {
      key_state& state = key_->second;
      state.limit = key.empty() ? queue.workers_ : std::max<std::size_t>(queue.workers_ / 2, 1);
      position_ = state.waiting.insert(state.waiting.end(), this);
      queue_.on_change(state);
    }

    ~ticket() {
      key_state& state = key_->second;
      if (position_) {
        state.waiting.erase(*position_);
      } else {
        --state.running;
        --queue_.running_;
        queue_.continue_turn(state, turn_began_at_);
      }
      queue_.on_change(state);
      if (state.running == 0 && state.waiting.empty()) queue_.keys_.erase(key_);
    }

    ticket(const ticket&) = delete;
    ticket& operator=(const ticket&) = delete;

    bool has_worker() const noexcept { return !position_; }

   private:
    friend worker_queue;

    worker_queue& queue_;
    const key_map::iterator key_;
    const std::function<void()> on_turn_;
    const base::time_point arrived_at_ = queue_.clock_();
    base::time_point turn_began_at_{};
    std::optional<std::list<ticket*>::iterator> position_;
  };

  worker_queue(std::size_t workers, std::function<base::time_point()> clock)
      : workers_(workers), clock_(std::move(clock)) {}

  std::size_t free_workers() const noexcept { return workers_ - running_; }

 private:
  void on_change(key_state& changed) {
    update_turn(changed);
    while (free_workers() > 0 && !turns_.empty()) {
      key_state& next = *turns_.front();
      turns_.splice(turns_.end(), turns_, turns_.begin());
      start_next_request(next, clock_());
    }
  }

  void continue_turn(key_state& key, base::time_point began_at) {
    const bool was_waiting = !key.waiting.empty() && key.waiting.front()->arrived_at_ < began_at;
    if (was_waiting && clock_() < began_at + max_turn) start_next_request(key, began_at);
  }

  void start_next_request(key_state& key, base::time_point turn_began_at) {
    ticket& first = *key.waiting.front();
    key.waiting.pop_front();
    first.position_.reset();
    first.turn_began_at_ = turn_began_at;
    ++key.running;
    ++running_;
    update_turn(key);
    first.on_turn_();
  }

  void update_turn(key_state& key) {
    const bool needs_turn = !key.waiting.empty() && key.running < key.limit;
    if (needs_turn && !key.turn) key.turn = turns_.insert(turns_.end(), &key);
    if (!needs_turn && key.turn) turns_.erase(*std::exchange(key.turn, std::nullopt));
  }

  const std::size_t workers_;
  const std::function<base::time_point()> clock_;
  std::size_t running_ = 0;
  key_map keys_;
  std::list<key_state*> turns_;  ///< The keys that wait and are below their limit.
};

}  // namespace lifering::http_detail
