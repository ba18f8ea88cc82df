#include "worker.hpp"

#include <numeric>
#include <utility>

#include "connection.hpp"

namespace memcache {
namespace {

using namespace std::chrono_literals;

// A client that holds borrowed memory, but neither reads nor sends, is disconnected after one of
// these times. The short one applies while other clients are blocked waiting for memory. The long
// one applies while memory is short, but no client is blocked.
constexpr auto stall_limit_while_others_wait = 1s;
constexpr auto stall_limit_otherwise = 10s;

}  // namespace

bool worker::try_borrow(std::size_t bytes) {
  if (lent_ + bytes > memory_ / 2) {
    schedule_stall_check();
    return false;
  }
  lent_ += bytes;
  return true;
}

void worker::borrow(std::size_t bytes, std::chrono::steady_clock::time_point deadline,
                    std::function<void(bool)> done) {
  waiters_.push_back({bytes, deadline, std::move(done)});
  release(0);  // Grants the memory immediately if there is enough.
  check_waiters();
}

void worker::release(std::size_t bytes) {
  lent_ -= bytes;
  waiters_.remove_if([this](waiter& each) {
    if (lent_ + each.bytes > memory_) return false;
    lent_ += each.bytes;
    asio::post(io, std::bind_front(std::move(each.done), true));
    return true;
  });
}

void worker::check_waiters() {
  waiters_.remove_if([this, now = std::chrono::steady_clock::now()](waiter& each) {
    if (now < each.deadline) return false;
    asio::post(io, std::bind_front(std::move(each.done), false));
    return true;
  });
  if (!waiters_.empty()) schedule_stall_check();
}

void worker::schedule_stall_check() {
  if (std::exchange(is_check_scheduled_, true)) return;
  timer_.expires_after(100ms);
  timer_.async_wait([this](std::error_code) {
    is_check_scheduled_ = false;
    const auto stall_limit =
        waiters_.empty() ? stall_limit_otherwise : stall_limit_while_others_wait;
    const auto now = std::chrono::steady_clock::now();
    for (connection* each : connections) {
      if (each->probe_for_stall(now - stall_limit)) each->shut_down();
    }
    check_waiters();
  });
}

void worker::count(verb name, outcome result) {
  auto& counter = counts_.at(static_cast<std::size_t>(name)).at(static_cast<std::size_t>(result));
  counter.store(counter.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
}

std::uint64_t worker::command_count(verb name, std::optional<outcome> result) const {
  const auto& by_outcome = counts_.at(static_cast<std::size_t>(name));
  if (result) return by_outcome.at(static_cast<std::size_t>(*result));
  return std::accumulate(by_outcome.begin(), by_outcome.end(), std::uint64_t{0});
}

}  // namespace memcache
