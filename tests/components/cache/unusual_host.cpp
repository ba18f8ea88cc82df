// Preloaded into a process by hosts_test.py, this makes its host an unusual one.
//
// With WITHOUT_IPV6, the kernel has no IPv6. CLOCKS names a file of two 64-bit numbers, which the
// test may change: the seconds by which the wall clock is ahead, and those that the host has spent
// suspended.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstdlib>

extern "C" int socket(int family, int type, int protocol) noexcept {
  if (family != AF_INET6 || std::getenv("WITHOUT_IPV6") == nullptr)
    return static_cast<int>(::syscall(SYS_socket, family, type, protocol));
  errno = EAFNOSUPPORT;
  return -1;
}

extern "C" int clock_gettime(clockid_t clock, timespec* now) noexcept {
  static const auto* const offsets = static_cast<const volatile std::int64_t*>(::mmap(
      nullptr, 16, PROT_READ, MAP_SHARED, ::open(std::getenv("CLOCKS"), O_RDONLY | O_CLOEXEC), 0));
  const auto outcome = static_cast<int>(::syscall(SYS_clock_gettime, clock, now));
  if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)
    now->tv_sec += offsets[0] + offsets[1];
  if (clock == CLOCK_BOOTTIME) now->tv_sec += offsets[1];
  return outcome;
}

extern "C" time_t time(time_t* also) noexcept {
  timespec now{};
  clock_gettime(CLOCK_REALTIME, &now);
  return also != nullptr ? *also = now.tv_sec : now.tv_sec;
}
