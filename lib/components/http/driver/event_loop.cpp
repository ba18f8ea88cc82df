#include "http/driver/event_loop.hpp"

#include "base/run_catching.hpp"

namespace lifering::http_detail {

event_loop::event_loop(std::function<void(const std::string&)> warn) : warn_(std::move(warn)) {
  sender_.mailbox_->interrupt_with(poller_);
}

void event_loop::run() {
  running_ = sender_.mailbox_.get();
  while (!is_stopped_) {
    poll();
    // After a pause of the process, whatever has arrived meanwhile is thus read before a timeout.
    while (!timers_.empty() && timers_.begin()->first <= slept_at_) {
      wakeup& due = *timers_.extract(timers_.begin()).mapped();
      due.timer_.reset();
      due.notify();
    }
    resume_woken();
  }
}

void event_loop::stop() {
  is_stopped_ = true;
  if (sender_.is_on_loop()) running_ = nullptr;
  sender_.mailbox_->close();
}

void event_loop::report(const std::exception_ptr& thrown) noexcept try {
  warn_(base::run_catching([&] { std::rethrow_exception(thrown); }).message());
} catch (...) {  // NOLINT(bugprone-empty-catch): there is no memory even for the log.
}

void event_loop::poll() {
  const base::time_point deadline = timers_.empty() ? base::never : timers_.begin()->first;
  const bool has_work = first_woken_ != nullptr || !repeats_.empty() || deadline <= now_;
  const auto events = has_work ? poller_->wait() : poller_->wait(deadline);
  slept_at_ = std::exchange(now_, base::steady_now());

  const auto repeated = std::ssize(repeats_);
  for (std::ptrdiff_t each = 0; each < repeated; ++each)
    dispatch(static_cast<std::size_t>(repeats_.begin()[each]), 0);
  repeats_.erase(repeats_.begin(), repeats_.begin() + repeated);

  bool has_mail = false;
  for (const ::epoll_event& each : events) {
    has_mail |= each.data.u64 == base::poller::interrupt_id;
    dispatch(static_cast<std::size_t>(each.data.u64), each.events);
  }
  if (!has_mail) return;
  sender_.mailbox_->run_tasks();
  now_ = base::steady_now();
}

void event_loop::dispatch(std::size_t socket, std::uint32_t events) const noexcept {
  if (socket < watchers_.size() && watchers_[socket] != nullptr)
    watchers_[socket]->on_events(events);
}

/// Those that are woken meanwhile wait for the next turn.
void event_loop::resume_woken() {
  last_woken_ = &first_woken_;
  for (wakeup* next = std::exchange(first_woken_, nullptr); next != nullptr && !is_stopped_;) {
    wakeup& woken = *std::exchange(next, std::exchange(next->next_woken_, nullptr));
    woken.sleeper_.resume();
    if (next != nullptr) now_ = base::steady_now();
  }
}

bool loop_socket::watch(event_loop::watcher& user, bool writes) {
  const auto index = static_cast<std::size_t>(socket_);
  auto& watchers = loop_.watchers_;
  if (index >= watchers.size()) {
    loop_.poller_->reserve(index + 1);
    watchers.resize(index + 1);
  }
  const int operation = std::exchange(watchers[index], &user) ? EPOLL_CTL_MOD : EPOLL_CTL_ADD;
  const std::uint32_t events = EPOLLIN | EPOLLPRI | EPOLLRDHUP | EPOLLET | (writes ? EPOLLOUT : 0U);
  return loop_.poller_->control(operation, socket_, events, index) == 0;
}

/// A child process that has yet to call exec() keeps the socket in epoll. Its events then count as
/// spurious ones of the next socket with this descriptor.
void loop_socket::close() noexcept {
  if (!is_open()) return;
  const auto index = static_cast<std::size_t>(socket_);
  if (index < loop_.watchers_.size()) loop_.watchers_[index] = nullptr;
  ::close(std::exchange(socket_, -1));
}

void wakeup::set_timer(base::time_point deadline) {
  const auto added = loop_.timers_.emplace(deadline, this);
  if (const auto replaced = std::exchange(timer_, added)) loop_.timers_.erase(*replaced);
}

}  // namespace lifering::http_detail
