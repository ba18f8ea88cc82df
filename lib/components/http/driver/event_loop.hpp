// The router's event loop. Asio's would add a failing read to each request, and a timer operation
// to each wait, which together cost more than parsing the request.
#pragma once

#include <coroutine>
#include <cstdint>
#include <exception>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/system/clock_and_seed.hpp"
#include "base/system/poller.hpp"
#include "base/threads/mailbox.hpp"

namespace lifering::http_detail {

class loop_socket;
class wakeup;

/// Only remote() and post() are thread-safe.
class event_loop {
 public:
  class watcher {
   public:
    /// Gets the edge-triggered events of epoll, which may be spurious. It must run no user code,
    /// and destroy no watcher.
    virtual void on_events(std::uint32_t events) noexcept = 0;

   protected:
    ~watcher() = default;
  };

  /// A copy may outlive the loop, and is thread-safe.
  class sender {
   public:
    /// Runs `work` on the loop's thread, unless the loop stops first.
    void post(auto work) const {
      mailbox_->post([loop = loop_, work = std::move(work)] mutable {
        try {
          work();
        } catch (...) {
          loop->report(std::current_exception());
        }
      });
    }

    bool is_on_loop() const noexcept { return mailbox_.get() == running_; }

   private:
    friend event_loop;
    explicit sender(event_loop& loop) : loop_(&loop) {}

    event_loop* loop_;
    std::shared_ptr<base::mailbox> mailbox_ = std::make_shared<base::mailbox>();
  };

  /// `warn` logs the text of an exception after which the loop continues.
  explicit event_loop(std::function<void(const std::string&)> warn);
  ~event_loop() { stop(); }

  /// Returns after stop().
  void run();
  /// Drops what has been posted, and what will be.
  void stop();
  void report(const std::exception_ptr& thrown) noexcept;

  const sender& remote() const noexcept { return sender_; }
  void post(auto work) const { sender_.post(std::move(work)); }

  /// When the running coroutine was resumed. That is exact enough for a timeout, and saves a
  /// request twenty readings of the clock.
  base::time_point now() const noexcept { return now_; }
  /// The events of this turn were collected after this time.
  base::time_point slept_at() const noexcept { return slept_at_; }

 private:
  friend loop_socket;
  friend wakeup;
  using timer_map = std::multimap<base::time_point, wakeup*>;

  void poll();
  void dispatch(std::size_t socket, std::uint32_t events) const noexcept;
  void resume_woken();

  static constinit inline thread_local const base::mailbox* running_ = nullptr;

  const std::function<void(const std::string&)> warn_;
  const sender sender_{*this};
  const std::shared_ptr<base::poller> poller_ = std::make_shared<base::poller>();
  std::vector<watcher*> watchers_;  ///< By descriptor.
  std::vector<int> repeats_;
  timer_map timers_;
  wakeup* first_woken_ = nullptr;
  wakeup** last_woken_ = &first_woken_;
  base::time_point slept_at_{};
  base::time_point now_ = base::steady_now();
  bool is_stopped_ = false;
};

/// Owns a socket, or -1.
class loop_socket {
 public:
  loop_socket(event_loop& loop, int socket) noexcept : loop_(loop), socket_(socket) {}
  loop_socket(loop_socket&& other) noexcept
      : loop_(other.loop_), socket_(std::exchange(other.socket_, -1)) {}
  ~loop_socket() { close(); }

  event_loop& loop() const noexcept { return loop_; }
  int get() const noexcept { return socket_; }
  bool is_open() const noexcept { return socket_ >= 0; }
  void close() noexcept;

  /// Reports when the socket becomes readable and, with `writes`, writable. A second call replaces
  /// the first. If it fails, it returns false and sets errno.
  bool watch(event_loop::watcher& user, bool writes);
  /// Calls the watcher without events, when the other sockets have had their turn.
  void repeat() { loop_.repeats_.push_back(socket_); }

 private:
  event_loop& loop_;
  int socket_;
};

/// Lets one coroutine sleep until it is woken, or until a deadline. As with a condition variable,
/// it may wake earlier.
class wakeup {
 public:
  explicit wakeup(event_loop& loop) noexcept : loop_(loop) {}
  ~wakeup() {
    if (timer_) loop_.timers_.erase(*timer_);
  }
  wakeup(const wakeup&) = delete;
  wakeup& operator=(const wakeup&) = delete;

  struct [[nodiscard]] sleep : std::suspend_always {
    ~sleep() { owner.is_asleep_ = false; }  // The coroutine may be abandoned.

    void await_suspend(std::coroutine_handle<> sleeper) const noexcept {
      owner.sleeper_ = sleeper;
      owner.is_asleep_ = true;
    }

    wakeup& owner;
  };

  /// An earlier deadline stays in force, so most waits change no timer.
  sleep wait_until(base::time_point deadline) {
    if (!timer_ || deadline < (*timer_)->first) set_timer(deadline);
    return {{}, *this};
  }

  /// Has no effect unless the coroutine sleeps, and never resumes it within the call.
  void notify() noexcept {
    if (std::exchange(is_asleep_, false)) *std::exchange(loop_.last_woken_, &next_woken_) = this;
  }

 private:
  friend event_loop;

  void set_timer(base::time_point deadline);

  event_loop& loop_;
  std::coroutine_handle<> sleeper_;
  bool is_asleep_ = false;
  wakeup* next_woken_ = nullptr;
  std::optional<event_loop::timer_map::iterator> timer_;
};

}  // namespace lifering::http_detail
