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

/// A key gets at most half of the workers, but at least one, and its requests get them in order.
/// The empty key has no limit. Two rules choose among the waiting keys. Where they disagree, both
/// rules get the same total cost. A request's *cost* is the time for which it holds a worker, up to
/// `max_cost`.
///
///   - By usage: the key that has recently used the least worker time goes next. Without this rule,
///     a key with many fast requests would starve behind keys with slow ones.
///   - By wait: the keys take turns, so a key that has used much time still gets one request per
///     round. Without this rule, it would wait until hundreds of other keys had used as much.
///
/// The first rule is start-time fair queuing (Goyal, Vin and Cheng, SIGCOMM 1996). A request's cost
/// is not known when it starts, so its key is charged the cost of its last request that has ended.
/// A new or returning key is charged nothing until one has ended.
///
/// Each operation takes O(log n) time for n keys that have requests. Only the constructor of a
/// ticket allocates memory, and it does so before it changes the order of the requests.
class worker_queue {
 public:
  class ticket;

 private:
  /// Thousands of workers would overflow a count of nanoseconds within weeks.
  using worker_time = std::chrono::duration<double>;

  /// The limit for a request's cost, and for a key's debt or credit relative to `virtual_time_`.
  /// A stream would otherwise affect the order for hours.
  static constexpr worker_time max_cost{5};

  /// The rule that has chosen a request.
  enum class rule { by_usage, by_wait, both };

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
    worker_time last_cost{};  ///< What its next request is charged.
    worker_time unpaid{};     ///< The cost of its ended requests, minus all its charges.
    std::optional<ready_position> ready{};

    // It keeps its nodes of `by_usage_` and `by_wait_` while it is not ready.
    usage_order::node_type usage_node = usage_order{{usage, this}}.extract(usage);
    waiting_order wait_node{this};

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
      // A key earns no credit while it has no waiting requests.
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
    rule chosen_by_{};
  };

  worker_queue(std::size_t workers, std::function<base::time_point()> clock)
      : workers_(workers), clock_(std::move(clock)) {}

  std::size_t free_workers() const noexcept { return workers_ - running_; }

 private:
  void on_change(key_state& changed) {
    update_readiness(changed);
    while (free_workers() > 0 && !by_wait_.empty())
      start_next_request();
  }

  void start_next_request() {
    key_state& least_used = *by_usage_.begin()->second;
    key_state& longest_waiting = *by_wait_.front();
    virtual_time_ = std::max(virtual_time_, least_used.usage);
    if (&least_used == &longest_waiting) {
      start_request(least_used, rule::both);
    } else if (balance_ <= worker_time::zero()) {
      start_request(least_used, rule::by_usage);
    } else {
      // This rule pays in advance, or it would fill all workers before its first request ends.
      balance_ -= max_cost;
      start_request(longest_waiting, rule::by_wait);
    }
  }

  void start_request(key_state& key, rule chosen_by) {
    ticket& first = *key.waiting.front();
    key.waiting.pop_front();
    first.position_.reset();
    first.started_at_ = clock_();
    first.chosen_by_ = chosen_by;
    ++key.running;
    ++running_;

    remove_from_ready(key);
    key.usage =
        std::clamp(key.usage + key.last_cost, virtual_time_ - max_cost, virtual_time_ + max_cost);
    key.unpaid -= key.last_cost;
    update_readiness(key);
    first.on_start_();
  }

  void end_request(key_state& key, const ticket& ended) {
    --key.running;
    --running_;
    key.last_cost = std::min<worker_time>(clock_() - ended.started_at_, max_cost);
    if (ended.chosen_by_ == rule::by_usage) balance_ += key.last_cost;
    if (ended.chosen_by_ == rule::by_wait) balance_ += max_cost - key.last_cost;
    key.unpaid += key.last_cost;
    if (key.is_idle()) advance_virtual_time(key);
  }

  /// An idle key's usage is forgotten, and it returns as a new key. If `virtual_time_` stood still,
  /// a steady supply of new keys would starve every key that stays. So it advances by the key's
  /// unpaid cost, but at least by that of its last request, divided among it and the ready keys.
  void advance_virtual_time(const key_state& idle) {
    const auto sharing_keys = static_cast<double>(by_wait_.size() + 1);
    virtual_time_ += std::max(idle.unpaid, idle.last_cost) / sharing_keys;
  }

  void update_readiness(key_state& key) {
    const bool is_ready = !key.waiting.empty() && key.running < key.limit;
    if (is_ready && !key.ready) add_to_ready(key);
    if (!is_ready && key.ready) remove_from_ready(key);
  }

  void add_to_ready(key_state& key) {
    key.usage_node.key() = key.usage;
    key.ready = {by_usage_.insert(std::move(key.usage_node)), key.wait_node.begin()};
    by_wait_.splice(by_wait_.end(), key.wait_node);
  }

  void remove_from_ready(key_state& key) {
    key.usage_node = by_usage_.extract(key.ready->by_usage);
    key.wait_node.splice(key.wait_node.end(), by_wait_, key.ready->by_wait);
    key.ready.reset();
  }

  const std::size_t workers_;
  const std::function<base::time_point()> clock_;
  std::size_t running_ = 0;
  key_map keys_;                ///< The keys that have requests.
  usage_order by_usage_;        ///< The ready keys. Those with equal usage take turns.
  waiting_order by_wait_;       ///< The same keys, by how long they have waited for their turn.
  worker_time virtual_time_{};  ///< The usage with which a new key begins.

  /// What the rule by usage has spent beyond the rule by wait. A running request counts as
  /// `max_cost` if it was chosen by wait, and as zero otherwise.
  worker_time balance_{};
};

}  // namespace lifering::http_detail
