#include "net/virtual_time.hpp"

#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <thread>

namespace {

using std::chrono::nanoseconds;

/// What the steady clock shows, in nanoseconds. Zero means that it shows the real time.
std::atomic<nanoseconds::rep> shown{0};

}  // namespace

// This definition replaces the C library's, from which std::chrono::steady_clock reads.
extern "C" int clock_gettime(clockid_t clock, timespec* now) noexcept {
  const nanoseconds::rep time = shown;
  if (clock != CLOCK_MONOTONIC || time == 0)
    return static_cast<int>(::syscall(SYS_clock_gettime, clock, now));
  now->tv_sec = time / std::nano::den;
  now->tv_nsec = time % std::nano::den;
  return 0;
}

namespace lifering::net::test {

virtual_time::virtual_time() {
  shown = nanoseconds(std::chrono::steady_clock::now().time_since_epoch()).count();
}

virtual_time::~virtual_time() {
  shown = 0;
}

bool virtual_time::is_active() {
  return shown != 0;
}

void virtual_time::tick() {
  constexpr nanoseconds step = std::chrono::milliseconds(1);
  std::this_thread::sleep_for(step);
  shown += step.count();
}

}  // namespace lifering::net::test
