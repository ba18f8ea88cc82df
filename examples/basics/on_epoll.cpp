#include <signal.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <functional>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/ownership.hpp>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

// Stands for your loop. With libuv, post() would use a uv_async_t.
class event_loop {
 public:
  // Has the loop's thread call this function. Any thread may do that.
  void post(std::function<void()> function) {
    const std::lock_guard lock(mutex_);
    posted_.push_back(std::move(function));
    ::eventfd_write(wakeup_, 1);
  }

  void stop() { is_running_ = false; }

  void run(const sigset_t& signals, const std::function<void()>& on_signal) {
    const int epoll = ::epoll_create1(EPOLL_CLOEXEC);
    for (const int source : {wakeup_, ::signalfd(-1, &signals, SFD_CLOEXEC)}) {
      epoll_event wanted{.events = EPOLLIN, .data = {.fd = source}};
      ::epoll_ctl(epoll, EPOLL_CTL_ADD, source, &wanted);
    }
    for (epoll_event event{}; is_running_;) {
      signalfd_siginfo content;
      if (::epoll_wait(epoll, &event, 1, -1) != 1) continue;
      if (::read(event.data.fd, &content, sizeof content) < 0) continue;
      if (event.data.fd != wakeup_) on_signal();
      for (const auto& function : take_posted())
        function();
    }
  }

 private:
  std::vector<std::function<void()>> take_posted() {
    const std::lock_guard lock(mutex_);
    return std::exchange(posted_, {});
  }

  const int wakeup_ = ::eventfd(0, EFD_CLOEXEC);
  bool is_running_ = true;
  std::mutex mutex_;
  std::vector<std::function<void()>> posted_;
};

int main() {
  // Block SIGTERM before you make the cluster. Our threads that run your code inherit this mask.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);

  event_loop loop;  // It comes first, since lifering's threads post to it until they have ended.
  lifering::cluster cluster({.name = "a", .cluster = "embedding", .bind = "127.0.0.1:0"});
  cluster.on_event([&](const lifering::end_event&) {
    loop.post([&] {
      std::cout << "the member has ended\n";
      loop.stop();
    });
  });
  lifering::ownership tenants(cluster.start(), lifering::file_lease_store("leases"), {});

  // A request. The callback may run on another thread, so it only passes the answer to the loop.
  tenants.enter("acme", std::chrono::minutes(1), [&](lifering::result<lifering::entry> answer) {
    loop.post([entered = std::make_shared<decltype(answer)>(std::move(answer))] {
      std::cout << (entered->value.guard ? "acme is held here" : entered->message) << '\n';
      ::kill(::getpid(), SIGTERM);  // As your supervisor would.
    });
  });
  std::cout << "the request waits for the lease, and the loop runs\n";

  loop.run(signals, [&] {
    std::cout << "leaving\n";
    cluster.leave([](const auto&) {});  // The end_event follows, and has the outcome too.
  });
}
