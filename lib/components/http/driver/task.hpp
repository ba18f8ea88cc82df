// The return type of the router's coroutines.
#pragma once

#include <coroutine>
#include <exception>
#include <optional>
#include <type_traits>
#include <utility>

namespace lifering::http_detail {

template <class T>
struct task_result {
  void return_value(T returned) { value.emplace(std::move(returned)); }

  std::optional<T> value;
};

template <>
struct task_result<void> {
  void return_void() noexcept {}
};

/// A coroutine that runs when it is called. So one that needn't wait costs little more than a
/// function, and doesn't suspend its caller. Destroying the task abandons the coroutine.
template <class T = void>
class [[nodiscard]] task {
 public:
  struct promise_type : task_result<T> {
    struct resume_caller : std::suspend_always {
      std::coroutine_handle<> await_suspend(std::coroutine_handle<promise_type> ended) noexcept {
        return ended.promise().caller;
      }
    };

    task get_return_object() noexcept { return task(frame::from_promise(*this)); }
    std::suspend_never initial_suspend() noexcept { return {}; }
    resume_caller final_suspend() noexcept { return {}; }
    void unhandled_exception() noexcept { thrown = std::current_exception(); }

    std::coroutine_handle<> caller = std::noop_coroutine();
    std::exception_ptr thrown;
  };

  task(task&& other) noexcept : frame_(std::exchange(other.frame_, nullptr)) {}
  ~task() {
    if (frame_) frame_.destroy();
  }

  bool await_ready() const noexcept { return frame_.done(); }
  void await_suspend(std::coroutine_handle<> caller) noexcept { frame_.promise().caller = caller; }
  T await_resume() {
    promise_type& ended = frame_.promise();
    if (ended.thrown) std::rethrow_exception(ended.thrown);
    if constexpr (!std::is_void_v<T>) return std::move(*ended.value);
  }

 private:
  using frame = std::coroutine_handle<promise_type>;

  explicit task(frame begun) noexcept : frame_(begun) {}

  frame frame_;
};

/// A coroutine that nobody awaits. It frees itself when it ends, and must not throw.
struct detached_task {
  struct promise_type {
    detached_task get_return_object() noexcept { return {}; }
    std::suspend_never initial_suspend() noexcept { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() noexcept {}
    void unhandled_exception() noexcept { std::terminate(); }
  };
};

}  // namespace lifering::http_detail
