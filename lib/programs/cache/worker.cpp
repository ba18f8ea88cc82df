#include "worker.hpp"

#include <asio/post.hpp>
#include <numeric>
#include <utility>

#include "session.hpp"

namespace memcache {
namespace {

using namespace std::chrono_literals;

// How long a client may keep borrowed memory waiting, while others can't go on without it, and
// while others merely can't work ahead.
constexpr auto patience_while_blocked = 1s;
constexpr auto patience_while_slowed = 10s;
}  // namespace

bool worker::try_borrow(std::size_t bytes) {
  if (lent_ + bytes > memory_ / 2) {
    watch_slow_clients();
    return false;
  }
  lent_ += bytes;
  return true;
}

void worker::borrow(std::size_t bytes, std::chrono::steady_clock::time_point deadline,
                    std::function<void(bool)> done) {
  waiters_.push_back({bytes, deadline, std::move(done)});
  give_back(0);
  refuse_overdue_waiters();
  if (!waiters_.empty()) watch_slow_clients();
}

void worker::give_back(std::size_t bytes) {
  lent_ -= bytes;
  waiters_.remove_if([this](waiter& each) {
    if (lent_ + each.bytes > memory_) return false;
    lent_ += each.bytes;
    asio::post(io, std::bind_front(std::move(each.done), true));
    return true;
  });
}

void worker::refuse_overdue_waiters() {
  waiters_.remove_if([this, now = std::chrono::steady_clock::now()](waiter& each) {
    if (now < each.deadline) return false;
    asio::post(io, std::bind_front(std::move(each.done), false));
    return true;
  });
}

void worker::watch_slow_clients() {
  if (std::exchange(watching_, true)) return;
  timer_.expires_after(100ms);
  timer_.async_wait([this](std::error_code) {
    watching_ = false;
    const auto patience = waiters_.empty() ? patience_while_slowed : patience_while_blocked;
    const auto now = std::chrono::steady_clock::now();
    for (session* each : sessions) {
      if (each->stalled_before(now - patience)) each->shut_down();
    }
    refuse_overdue_waiters();
    if (!waiters_.empty()) watch_slow_clients();
  });
}

void worker::count(verb name, outcome result) {
  auto& counter = counts_.at(static_cast<std::size_t>(name)).at(static_cast<std::size_t>(result));
  counter.store(counter.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
}

std::uint64_t worker::counted(verb name, outcome result) const {
  return counts_.at(static_cast<std::size_t>(name)).at(static_cast<std::size_t>(result));
}

std::uint64_t worker::counted(verb name) const {
  const auto& by_outcome = counts_.at(static_cast<std::size_t>(name));
  return std::accumulate(by_outcome.begin(), by_outcome.end(), std::uint64_t{0});
}

}  // namespace memcache
