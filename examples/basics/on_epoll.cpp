// Uses lifering with an existing event loop, in place of cluster::run(). Each callback posts its
// result to the loop.
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <csignal>
#include <functional>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/ownership.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

// A placeholder for your event loop. With libuv, it would use a uv_async_t and a uv_signal_t.
class event_loop {
 public:
  // Blocks the signals for signalfd. Threads inherit that, so construct it before any other starts.
  event_loop() {
    sigset_t signals;
    ::sigemptyset(&signals);
    ::sigaddset(&signals, SIGTERM);
    ::sigaddset(&signals, SIGINT);
    ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
    signals_ = ::signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
  }

  // Schedules a function to run on the loop's thread. Thread-safe.
  void post(std::function<void()> function) {
    const std::lock_guard lock(mutex_);
    posted_.push_back(std::move(function));
    ::eventfd_write(wakeup_, 1);
  }

  void stop(int exit_code) { exit_code_ = exit_code; }

  // Returns the exit code that was passed to stop().
  int run(const std::function<void()>& on_signal) {
    const int epoll = ::epoll_create1(EPOLL_CLOEXEC);
    epoll_event event{.events = EPOLLIN, .data = {}};
    for (const int descriptor : {wakeup_, signals_})
      ::epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &event);
    while (!exit_code_) {
      ::epoll_wait(epoll, &event, 1, -1);
      if (signalfd_siginfo signal{}; ::read(signals_, &signal, sizeof signal) > 0) on_signal();
      eventfd_t count = 0;
      ::eventfd_read(wakeup_, &count);
      for (const auto& function : take_posted())
        function();
    }
    return *exit_code_;
  }

 private:
  std::vector<std::function<void()>> take_posted() {
    const std::lock_guard lock(mutex_);
    return std::exchange(posted_, {});
  }

  const int wakeup_ = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  int signals_;
  std::optional<int> exit_code_;
  std::mutex mutex_;
  std::vector<std::function<void()>> posted_;
};

int main() {
  event_loop loop;
  lifering::cluster cluster({.name = "a", .cluster = "embedding", .bind = "127.0.0.1:0"});
  cluster.on_event([&loop](const lifering::end_event& end) {
    loop.post([&loop, outcome = end.outcome] {
      std::cout << "the member terminated: " << outcome << '\n';
      loop.stop(outcome ? 0 : 1);
    });
  });
  lifering::ownership tenants(cluster, lifering::file_lease_store("leases"), {});
  cluster.start([](const lifering::result<>& serving) {
    if (!serving) std::cerr << "Not serving: " << serving.message() << '\n';
  });

  // Simulate a client request. The callback may run on another thread, so it only posts the result
  // to the loop.
  tenants.enter("acme", std::chrono::minutes(1), [&](lifering::result<lifering::entry> result) {
    // A guard is move-only, but std::function requires a copyable lambda.
    const auto entered = std::make_shared<lifering::result<lifering::entry>>(std::move(result));
    loop.post([entered] {
      if (entered->has_value() && (*entered)->guard) {
        std::cout << "this member holds acme\n";
      } else {
        std::cout << entered->message() << '\n';
      }
      std::raise(SIGTERM);  // In production, systemd or Kubernetes sends this.
    });
  });
  std::cout << "the loop runs while the request waits for the lease\n";
  return loop.run([&cluster] {
    cluster.leave([](const lifering::result<>&) {});  // The end_event has the outcome.
  });
}
