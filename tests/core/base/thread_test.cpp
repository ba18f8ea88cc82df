// Which signals the library's threads block, and what waits for its callbacks.
#include "base/threads/thread.hpp"

#include <latch>
#include <set>
#include <vector>

#include "base/threads/callback_thread.hpp"
#include "base/threads/thread_pool.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/signals.hpp"

using lifering_test::blocked_signals;

TEST_CASE("a library thread blocks all signals except those for crashes and profilers") {
  const auto ours = blocked_signals();
  std::set<int> blocked;
  lifering::base::start_thread("test", [&] { blocked = blocked_signals(); }).join();
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGPIPE, SIGCHLD, SIGUSR1})
    CHECK(blocked.contains(number));
  for (const int number : {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGPROF, SIGVTALRM})
    CHECK(!blocked.contains(number));
  CHECK(blocked_signals() == ours);
}

TEST_CASE("all threads of a pool have the signal mask of the thread that made the pool") {
  std::vector<std::set<int>> blocked(3);
  std::latch all_run(3);
  auto pool = lifering_test::made_while_blocking(
      SIGUSR1, [] { return lifering::base::thread_pool("test"); });
  lifering::base::start_thread("test", [&] {
    for (auto& each : blocked) {
      pool.post([&] {
        each = blocked_signals();
        all_run.arrive_and_wait();
      });
    }
  }).join();
  pool.finish(0, std::chrono::minutes(1));
  CHECK(blocked == std::vector(3, std::set{SIGUSR1}));
}

TEST_CASE("flush() also waits for the tasks that tasks have posted") {
  std::atomic<int> remaining = 20;
  std::function<void()> step;
  lifering::base::callback_thread tasks({});
  step = [&] {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    if (--remaining > 0) tasks.post(step);
  };
  tasks.start();
  tasks.post(step);
  tasks.flush();
  CHECK(remaining == 0);
}

TEST_CASE("a suppressed SIGPIPE is not delivered later, and the signal mask is restored") {
  const auto blocked = lifering_test::made_while_blocking(SIGUSR1, [] {
    {
      const lifering::base::sigpipe_suppressed suppressed;
      raise(SIGPIPE);
    }
    return blocked_signals();
  });
  CHECK(blocked == std::set{SIGUSR1});
}
