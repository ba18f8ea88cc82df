// A named thread that runs an io_context: the library's own threads.
#pragma once

#include <asio/any_io_executor.hpp>
#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "cluster/forked.hpp"

namespace lifering::cluster_detail {

/// One thread with one io_context. Signals are blocked on it, so that the program's handlers run on
/// the program's threads.
class loop_thread {
 public:
  /// Starts the thread; the system keeps 15 bytes of its name. `on_throw` receives the exceptions
  /// of handlers, and the loop goes on. Without it, an exception terminates the program.
  explicit loop_thread(std::string name, std::function<void(std::exception_ptr)> on_throw = {});

  /// As finish().
  ~loop_thread();

  asio::any_io_executor executor() const;

  bool is_this_thread() const noexcept;

  /// Runs the handlers that are ready, then joins the thread; or detaches it, if called on the
  /// thread itself. Does nothing in a forked child.
  void finish();

 private:
  struct loop;
  std::shared_ptr<loop> loop_;
  fork_detector process_;
  std::thread thread_;
};

}  // namespace lifering::cluster_detail
