// A named thread that runs an io_context. The library's own threads are of this class.
#pragma once

#include <asio/any_io_executor.hpp>
#include <functional>
#include <memory>
#include <string_view>
#include <thread>

#include "cluster/forked.hpp"

namespace lifering::cluster_detail {

/// One thread with one io_context. Signals are blocked on it, so that the program's handlers run on
/// the program's threads.
class loop_thread {
 public:
  /// Starts the thread. Linux keeps only the first 15 bytes of its name. If a handler throws, the
  /// exception is passed to `on_throw` and the loop continues; without `on_throw` the program
  /// terminates.
  explicit loop_thread(std::string_view name,
                       std::function<void(std::exception_ptr)> on_throw = {});

  /// Calls finish().
  ~loop_thread();

  asio::any_io_executor executor() const;

  bool is_this_thread() const noexcept;

  /// Lets the thread run the handlers that are ready, and waits for it to end. When called on the
  /// thread itself, it detaches the thread instead of waiting. Does nothing in a forked child.
  void finish();

 private:
  struct loop;
  std::shared_ptr<loop> loop_;
  fork_detector process_;
  std::jthread thread_;
};

}  // namespace lifering::cluster_detail
