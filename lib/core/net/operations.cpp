#include "net/operations.hpp"

#include <asio/post.hpp>

namespace lifering::net {

void io::post(const executor& on, std::function<void()> work) {
  asio::post(on, std::move(work));
}

pending_operations::work_guard pending_operations::begin() {
  if (count_++ == 0) owner_kept_alive_ = owner_.lock();
  return work_guard(this);
}

void pending_operations::post(std::function<void()> work) {
  asio::post(executor_, [guard = begin(), work = std::move(work)] { work(); });
}

void pending_operations::wait(io::timer& timer, std::function<void()> work) {
  timer.async_wait([guard = begin(), work = std::move(work)](std::error_code canceled) {
    if (!canceled) work();
  });
}

void pending_operations::when_idle(std::function<void()> done) {
  if (!done) return;
  if (count_ == 0) return io::post(executor_, std::move(done));
  idle_callbacks_.push_back(std::move(done));
}

void pending_operations::end() {
  LIFERING_CHECK(count_ > 0);
  if (--count_ != 0) return;
  // This may be the last reference to the owner. Then the owner, and this object with it, is
  // destroyed when the function returns.
  const auto owner = std::move(owner_kept_alive_);
  for (auto& done : std::exchange(idle_callbacks_, {}))
    io::post(executor_, std::move(done));
}

}  // namespace lifering::net
