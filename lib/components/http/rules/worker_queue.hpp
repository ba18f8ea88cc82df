// Decides which request gets the next worker of the application's server.
//
// Requests wait here instead of in the server's own queue. There they would delay other keys and
// the probe, and they could neither follow their key nor be dropped when their client has gone.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "base/time.hpp"

namespace lifering::http_detail {

/// A key gets at most half of the workers, and its requests get them in order. A free worker goes
/// to the waiting key that has used the least worker time. If the keys took turns instead, a key
/// with many fast requests would starve behind keys with slow ones.
///
/// This is start-time fair queuing (Goyal, Vin and Cheng, SIGCOMM 1996). As in Kubernetes' API
/// Priority and Fairness, a request is charged an estimate when it starts, which is corrected when
/// it ends. Otherwise one key would get every free worker until its first request had ended.
///
/// Each operation takes O(log n) time for n keys that have requests.
class worker_queue {
 public:
  class ticket;

 private:
  /// Thousands of workers would overflow a count of nanoseconds within weeks.
  using worker_time = std::chrono::duration<double>;

  /// A stream would otherwise be charged for hours.
  static constexpr worker_time max_cost{5};

  /// Once requests that overtook others have cost this much, the key that has waited longest goes
  /// next. After one slow request, a key would otherwise wait until each of hundreds of keys had
  /// used as much, and its requests would time out.
  static constexpr worker_time max_overtaking{1};

  struct key_state;
  using key_map = std::map<std::string, key_state>;
  using usage_order = std::multimap<worker_time, key_state*>;
  using waiting_order = std::list<key_state*>;

  /// Where a key stands while it is ready, which means that it waits and is below its limit.
  struct ready_position {
    usage_order::iterator by_usage;
    waiting_order::iterator by_wait;
  };

  struct key_state {
    std::size_t limit = 0;
    std::size_t running = 0;
    std::list<ticket*> waiting{};
    worker_time usage{};      ///< Only its distance from `virtual_time_` matters.
    worker_time last_cost{};  ///< The estimate for its next request.
    std::optional<ready_position> ready{};

    bool is_idle() const noexcept { return running == 0 && waiting.empty(); }
  };

 public:
  /// One request's place in the queue, and later its worker. Destroying it releases either.
  class ticket {
   public:
    /// `on_start` is called when the ticket gets a worker. It must not use the queue.
    ticket(worker_queue& queue, const std::string& key, std::function<void()> on_start)
        : queue_(queue), key_(queue.keys_.try_emplace(key).first), on_start_(std::move(on_start)) {
      key_state& state = key_->second;
      state.limit = key.empty() ? queue.workers_ : std::max<std::size_t>(queue.workers_ / 2, 1);
      // A key saves up no credit while it waits for nothing.
      if (state.waiting.empty()) state.usage = std::max(state.usage, queue.virtual_time_);
      position_ = state.waiting.insert(state.waiting.end(), this);
      queue_.on_change(state);
    }

    ~ticket() {
      key_state& state = key_->second;
      if (position_) {
        state.waiting.erase(*position_);
      } else {
        queue_.end_request(state, *this);
      }
      queue_.on_change(state);
      if (state.is_idle()) queue_.keys_.erase(key_);
    }

    ticket(const ticket&) = delete;
    ticket& operator=(const ticket&) = delete;

    bool has_worker() const noexcept { return !position_; }

   private:
    friend worker_queue;

    worker_queue& queue_;
    const key_map::iterator key_;
    const std::function<void()> on_start_;
    std::optional<std::list<ticket*>::iterator> position_;
    base::time_point started_at_{};
    worker_time estimate_{};
    bool has_overtaken_ = false;
  };

  worker_queue(std::size_t workers, std::function<base::time_point()> clock)
      : workers_(workers), clock_(std::move(clock)) {}

  std::size_t free_workers() const noexcept { return workers_ - running_; }

 private:
  void on_change(key_state& changed) {
    update_readiness(changed);
    while (free_workers() > 0 && !by_wait_.empty()) {
      if (overtaking_ < max_overtaking) {
        start_request(*by_usage_.begin()->second);
      } else {
        // Its excess is forgiven, or it would have to wait like this for each further request.
        key_state& longest_waiting = *by_wait_.front();
        set_usage(longest_waiting, std::min(longest_waiting.usage, virtual_time_));
        start_request(longest_waiting);
      }
    }
  }

  void start_request(key_state& key) {
    ticket& first = *key.waiting.front();
    first.position_.reset();
    first.started_at_ = clock_();
    first.estimate_ = key.last_cost;
    first.has_overtaken_ = &key != by_wait_.front();
    key.waiting.pop_front();
    ++key.running;
    ++running_;

    virtual_time_ = std::max(virtual_time_, key.usage);
    remove_from_ready(key);
    set_usage(key, key.usage + first.estimate_);
    update_readiness(key);
    first.on_start_();
  }

  void end_request(key_state& key, const ticket& ended) {
    --key.running;
    --running_;
    const worker_time cost = std::min<worker_time>(clock_() - ended.started_at_, max_cost);
    key.last_cost = cost;
    set_usage(key, key.usage + cost - ended.estimate_);
    if (ended.has_overtaken_ && !by_wait_.empty()) overtaking_ += cost;
    // An idle key is forgotten, so future keys are charged in its place. Otherwise a steady supply
    // of new keys would overtake every key that has used anything.
    if (key.is_idle()) virtual_time_ += cost / static_cast<double>(keys_.size());
  }

  void set_usage(key_state& key, worker_time usage) {
    key.usage = usage;
    if (!key.ready) return;
    auto node = by_usage_.extract(key.ready->by_usage);
    node.key() = usage;
    key.ready->by_usage = by_usage_.insert(std::move(node));
  }

  void update_readiness(key_state& key) {
    const bool is_ready = !key.waiting.empty() && key.running < key.limit;
    if (is_ready && !key.ready)
      key.ready = {by_usage_.emplace(key.usage, &key), by_wait_.insert(by_wait_.end(), &key)};
    if (!is_ready && key.ready) remove_from_ready(key);
  }

  void remove_from_ready(key_state& key) {
    if (&key == by_wait_.front()) overtaking_ = {};
    by_usage_.erase(key.ready->by_usage);
    by_wait_.erase(key.ready->by_wait);
    key.ready.reset();
  }

  const std::size_t workers_;
  const std::function<base::time_point()> clock_;
  std::size_t running_ = 0;
  key_map keys_;                ///< The keys that have requests.
  usage_order by_usage_;        ///< The ready keys. Those with equal usage take turns.
  waiting_order by_wait_;       ///< The same keys, by how long they have waited for a worker.
  worker_time virtual_time_{};  ///< The usage with which a new key begins.
  worker_time overtaking_{};    ///< It begins anew with each first key of `by_wait_`.
};

}  // namespace lifering::http_detail
