#include "cluster/loop_thread.hpp"

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>

namespace lifering::cluster_detail {
namespace {

/// The loop that the current thread runs, if any. is_this_thread() uses this instead of thread ids,
/// because the id of a thread that has ended may be given to a new one.
thread_local const void* loop_of_this_thread = nullptr;

}  // namespace

/// The state that the thread uses. The thread shares its ownership, because a handler may destroy
/// the loop_thread while the thread is still running.
struct loop_thread::loop {
  asio::io_context context{1};
  asio::executor_work_guard<asio::io_context::executor_type> work{context.get_executor()};

  void run() {
    loop_of_this_thread = this;
    context.run();
    // After stop(), run the handlers that are ready, but wait for no timer or socket.
    context.restart();
    context.poll();
  }
};

loop_thread::loop_thread(std::string_view name, const base::signal_mask& mask)
    : loop_(std::make_shared<loop>()),
      thread_(base::start_thread(name, mask, [loop = loop_] { loop->run(); })) {}

asio::any_io_executor loop_thread::executor() const {
  return loop_->context.get_executor();
}

bool loop_thread::is_this_thread() const noexcept {
  return loop_of_this_thread == loop_.get();
}

void loop_thread::finish() {
  if (!thread_.joinable()) return;
  loop_->context.stop();
  is_this_thread() ? thread_.detach() : thread_.join();
}

}  // namespace lifering::cluster_detail
