// Preloaded before libfaketime, which shifts the absolute times of a timerfd by its offset even if
// the monotonic clock is to stay real. Asio arms an overdue timer with such a time, so that timer
// would never fire. A real change of the system's clock doesn't touch these timers.
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

int timerfd_settime(int timer, int flags, const itimerspec* value, itimerspec* old) noexcept {
  return static_cast<int>(::syscall(SYS_timerfd_settime, timer, flags, value, old));
}
