// Lets one thread wait for its sockets, for a deadline and for other threads.
#pragma once

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "base/system/descriptor.hpp"
#include "base/time.hpp"

namespace lifering::base {

/// Only interrupt() is thread-safe.
class poller {
 public:
  /// The ids of the poller's own events.
  static constexpr std::uint64_t interrupt_id = UINT64_MAX;
  static constexpr std::uint64_t timer_id = UINT64_MAX - 1;

  /// Throws std::system_error unless three file descriptors are free.
  poller() {
    checked(control(EPOLL_CTL_ADD, alarm_.get(), EPOLLIN | EPOLLET, interrupt_id));
    checked(control(EPOLL_CTL_ADD, timer_.get(), EPOLLIN | EPOLLET, timer_id));
  }

  /// As epoll_ctl(2).
  int control(int operation, int socket, std::uint32_t events, std::uint64_t id) noexcept {
    ::epoll_event wanted{.events = events, .data = {.u64 = id}};
    return ::epoll_ctl(epoll_.get(), operation, socket, &wanted);
  }

  /// Returns the events, which are valid until the next call. It may return before `deadline`, a
  /// time of steady_now(), because setting a timer for each wait would cost more. By default, it
  /// doesn't wait.
  std::span<const ::epoll_event> wait(time_point deadline = {}) noexcept {
    const bool waits = deadline > time_point{};
    if (waits && deadline < timer_due_) set_timer(deadline);
    const int count = ::epoll_wait(epoll_.get(), events_.data(), static_cast<int>(events_.size()),
                                   waits ? -1 : 0);
    const auto ready = std::span(events_).first(static_cast<std::size_t>(std::max(count, 0)));
    for (const ::epoll_event& each : ready)
      if (each.data.u64 == timer_id) timer_due_ = never;
    return ready;
  }

  /// Lets one wait() return the events of this many sockets.
  void reserve(std::size_t sockets) { events_.resize(std::max(events_.size(), sockets + 2)); }

  /// Ends the current wait(), or else the next one.
  void interrupt() const noexcept { ::eventfd_write(alarm_.get(), 1); }

 private:
  void set_timer(time_point due) noexcept {
    const auto seconds = std::chrono::floor<std::chrono::seconds>(due.time_since_epoch());
    ::itimerspec once{};
    once.it_value.tv_sec = seconds.count();
    once.it_value.tv_nsec = (due.time_since_epoch() - seconds).count();
    ::timerfd_settime(timer_.get(), TFD_TIMER_ABSTIME, &once, nullptr);
    timer_due_ = due;
  }

  const descriptor epoll_{::epoll_create1(EPOLL_CLOEXEC)};
  const descriptor alarm_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  const descriptor timer_{::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)};
  time_point timer_due_ = never;
  std::vector<::epoll_event> events_ = std::vector<::epoll_event>(128);
};

}  // namespace lifering::base
