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

namespace lifering::http_detail {

/// A key gets at most half of the workers, and its requests get them in order. The keys that wait
/// take turns, so that a long backlog delays another key by only one request.
class worker_queue {
 public:
  class ticket;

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
    std::optional<std::list<ticket*>::iterator> position_;
  };

  explicit worker_queue(std::size_t workers) noexcept : workers_(workers) {}

  std::size_t free_workers() const noexcept { return workers_ - running_; }

 private:
  void on_change(key_state& changed) {
    update_turn(changed);
    while (free_workers() > 0 && !turns_.empty()) {
      key_state& next = *turns_.front();
      ticket& first = *next.waiting.front();
      next.waiting.pop_front();
      first.position_.reset();
      ++next.running;
      ++running_;
      turns_.splice(turns_.end(), turns_, turns_.begin());
      update_turn(next);
      first.on_turn_();
    }
  }

  void update_turn(key_state& key) {
    const bool needs_turn = !key.waiting.empty() && key.running < key.limit;
    if (needs_turn && !key.turn) key.turn = turns_.insert(turns_.end(), &key);
    if (!needs_turn && key.turn) turns_.erase(*std::exchange(key.turn, std::nullopt));
  }

  const std::size_t workers_;
  std::size_t running_ = 0;
  key_map keys_;
  std::list<key_state*> turns_;  ///< The keys that wait and are below their limit.
};

}  // namespace lifering::http_detail
