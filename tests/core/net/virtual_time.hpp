// Virtual time for tests on real sockets. With a probe interval of 100 ms, a member on a crowded
// machine misses acks merely because its thread doesn't get to run. A test that expects no
// suspicion therefore needs a clock that ignores how long the thread computes, or waits for a core.
#pragma once

namespace lifering::net::test {

/// While an object of this class exists, std::chrono::steady_clock stands still, except in tick().
/// Asio's timers follow that clock. Only one object may exist at a time.
class virtual_time {
 public:
  virtual_time();
  virtual_time(const virtual_time&) = delete;
  virtual_time& operator=(const virtual_time&) = delete;
  ~virtual_time();

  static bool is_active();

  /// Advances the clock by a millisecond. This takes at least as long in real time, so that the
  /// kernel's timers, on which Asio waits, are never late.
  static void tick();
};

}  // namespace lifering::net::test
