#include "cluster/events/dispatcher.hpp"

#include <asio/post.hpp>
#include <tuple>
#include <utility>

#include "base/check.hpp"

namespace lifering::cluster_detail {

/// Each queued message counts against the limit with its payload plus this many bytes.
constexpr std::size_t message_overhead = 128;

dispatcher::dispatcher(asio::any_io_executor executor, const limit_options& limits,
                       std::function<void(const std::string&)> on_exception)
    : strand_(asio::make_strand(std::move(executor))),
      on_exception_(std::move(on_exception)),
      message_bytes_max_(limits.message_queue),
      events_(event_queue::default_events_max, event_queue::ring_bytes_max) {}

template <class Value>
listener_id dispatcher::add(listeners<Value> dispatcher::*to,
                            std::function<void(const Value&)> listener) {
  const base::unique_lock lock(mutex_);
  const listener_id id{++last_listener_};
  if (listener) (this->*to).emplace(id, std::make_shared<decltype(listener)>(std::move(listener)));
  schedule();
  return id;
}

listener_id dispatcher::on_event(std::function<void(const event&)> listener) {
  return add(&dispatcher::event_listeners_, std::move(listener));
}

listener_id dispatcher::on_ring(std::function<void(const ring_event&)> listener) {
  return add(&dispatcher::ring_listeners_, std::move(listener));
}

listener_id dispatcher::on_message(std::function<void(const message&)> listener) {
  return add(&dispatcher::message_listeners_, std::move(listener));
}

listener_id dispatcher::on_query(std::function<void(const incoming_query&)> listener) {
  return add(&dispatcher::query_listeners_, std::move(listener));
}

void dispatcher::remove_listener(listener_id id) {
  base::unique_lock lock(mutex_);
  const auto removed = std::tuple(event_listeners_.extract(id), ring_listeners_.extract(id),
                                  message_listeners_.extract(id), query_listeners_.extract(id));
  progressed_.wait(lock, [&]() LIFERING_REQUIRES(mutex_) {
    return called_listener_ != id || !is_calling_elsewhere();
  });
  // Destroying the listener runs code of the application, which must not happen under the lock.
  lock.unlock();
}

void dispatcher::push(std::vector<member_change> members, std::vector<ring_event> rings,
                      std::span<const connectivity_event> connectivity_events) {
  const base::unique_lock lock(mutex_);
  if (closed_ || (event_listeners_.empty() && ring_listeners_.empty())) return;
  for (auto& change : members) {
    if (change.kind == event_kind::declared_failed) message_is_next_ = false;
    events_.push(std::move(change));
  }
  for (auto& change : rings)
    events_.push(std::move(change));
  for (const auto& each : connectivity_events)
    events_.push(each);
  schedule();
}

void dispatcher::push(own_event change) {
  const base::unique_lock lock(mutex_);
  const bool is_end = std::holds_alternative<end_event>(change);
  if (closed_ || (event_listeners_.empty() && !is_end)) return;
  events_.push(std::move(change));
  schedule();
}

void dispatcher::set_events_max(std::size_t count) {
  const base::unique_lock lock(mutex_);
  events_.set_events_max(count);
}

void dispatcher::push(message value) {
  const base::unique_lock lock(mutex_);
  if (!fits(value.payload.size())) {
    ++counts_.messages_dropped;
    return;
  }
  counts_.message_bytes += value.payload.size() + message_overhead;
  messages_.push_back(std::move(value));
  schedule();
}

void dispatcher::push(incoming_query query) {
  asio::post(strand_, [self = shared_from_this(), query = std::move(query)] {
    base::unique_lock lock(self->mutex_);
    self->deliver(lock, self->query_listeners_, query);
  });
}

bool dispatcher::takes_queries() const {
  const base::unique_lock lock(mutex_);
  return !query_listeners_.empty();
}

bool dispatcher::takes_messages() const {
  const base::unique_lock lock(mutex_);
  return !message_listeners_.empty();
}

bool dispatcher::has_room(std::size_t payload) {
  const base::unique_lock lock(mutex_);
  const bool room = fits(payload);
  if (!room) ++counts_.messages_refused;
  return room;
}

bool dispatcher::fits(std::size_t payload) const noexcept {
  return !closed_ && !message_listeners_.empty() &&
         counts_.message_bytes + payload + message_overhead <= message_bytes_max_;
}

/// Whether a listener was added too late for the end_event.
bool dispatcher::owes_end() const noexcept {
  return delivered_end_ &&
         event_listeners_.upper_bound(last_told_of_end_) != event_listeners_.end();
}

bool dispatcher::is_calling_elsewhere() const noexcept {
  return calling_thread_ != std::thread::id() && calling_thread_ != std::this_thread::get_id();
}

void dispatcher::schedule() {
  const bool has_work = !closed_ && (events_.size() > 0 || !messages_.empty() || owes_end());
  if (!has_work || std::exchange(scheduled_, true)) return;
  asio::post(strand_, [self = shared_from_this()] { self->deliver_some(); });
}

void dispatcher::deliver_some() {
  // After this many calls, queries get a turn.
  constexpr int deliveries_max = 64;
  base::unique_lock lock(mutex_);
  for (int i = 0; i < deliveries_max && !closed_; ++i) {
    const bool prefers_message = std::exchange(message_is_next_, !message_is_next_);
    if (owes_end()) {
      const listener_id told = std::exchange(last_told_of_end_, listener_id{last_listener_});
      deliver(lock, event_listeners_, event(*delivered_end_), told);
    } else if (!messages_.empty() && (prefers_message || events_.size() == 0)) {
      const message first = std::move(messages_.front());
      messages_.pop_front();
      counts_.message_bytes -= first.payload.size() + message_overhead;
      ++counts_.messages_delivered;
      deliver(lock, message_listeners_, first);
    } else if (const auto first = events_.pop()) {
      ++counts_.delivered;
      if (std::holds_alternative<end_event>(*first)) {
        delivered_end_ = first;
        last_told_of_end_ = listener_id{last_listener_};
      }
      const auto* ring = std::get_if<ring_event>(&*first);
      if (ring == nullptr || ring->service.empty()) deliver(lock, event_listeners_, *first);
      if (ring != nullptr) deliver(lock, ring_listeners_, *ring);
    } else {
      message_is_next_ = false;
      break;
    }
  }
  scheduled_ = false;
  schedule();
  progressed_.notify_all();
}

template <class Value>
void dispatcher::deliver(unique_lock& lock, const listeners<Value>& to, const Value& value,
                         listener_id after) {
  // A listener may add or remove listeners, which invalidates iterators. So the next listener is
  // looked up by its id after each call. Listeners that are added meanwhile are not called.
  const listener_id last{last_listener_};
  for (auto next = to.upper_bound(after); next != to.end() && next->first <= last;) {
    const auto id = next->first;
    auto listener = next->second;
    call_unlocked(lock, id, [&] { (*std::exchange(listener, nullptr))(value); });
    next = to.upper_bound(id);
  }
}

void dispatcher::call_unlocked(unique_lock& lock, listener_id id,
                               const std::function<void()>& function) {
  if (closed_) return;
  LIFERING_CHECK(calling_thread_ == std::thread::id());
  calling_thread_ = std::this_thread::get_id();
  called_listener_ = id;
  lock.unlock();
  try {
    function();
  } catch (...) {
    report_exception(std::current_exception());
  }
  lock.lock();
  calling_thread_ = {};
  progressed_.notify_all();
}

void dispatcher::report_exception(std::exception_ptr thrown) {
  {
    const base::unique_lock lock(mutex_);
    ++counts_.thrown;
  }
  try {
    std::rethrow_exception(thrown);
  } catch (const std::exception& error) {
    on_exception_(error.what());
  } catch (...) {
    on_exception_("something that is not a std::exception");
  }
}

void dispatcher::close() {
  base::unique_lock lock(mutex_);
  closed_ = true;
  progressed_.notify_all();
  progressed_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) { return !is_calling_elsewhere(); });
}

void dispatcher::await_idle() {
  base::unique_lock lock(mutex_);
  LIFERING_CHECK(calling_thread_ != std::this_thread::get_id());
  progressed_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) {
    return !is_calling_elsewhere() && (closed_ || !scheduled_);
  });
}

dispatcher::counts dispatcher::count() const {
  const base::unique_lock lock(mutex_);
  counts result = counts_;
  result.queued = events_.size();
  result.merged = events_.merged();
  return result;
}

}  // namespace lifering::cluster_detail
