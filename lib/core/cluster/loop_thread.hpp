// A named thread that runs an io_context. The library's own threads are of this class.
#pragma once

#include <asio/any_io_executor.hpp>
#include <memory>
#include <string_view>
#include <thread>

#include "base/threads/thread.hpp"

namespace lifering::cluster_detail {

/// One thread with one io_context. A handler that throws ends the program.
class loop_thread {
 public:
  /// Starts the thread. Linux keeps only the first 15 bytes of its name.
  explicit loop_thread(std::string_view name,
                       const base::signal_mask& mask = base::signal_mask::of_library());

  ~loop_thread() { finish(); }

  asio::any_io_executor executor() const;

  bool is_this_thread() const noexcept;

  /// Lets the thread run the handlers that are ready, and waits for it to end. When called on the
  /// thread itself, it detaches the thread instead of waiting.
  void finish();

 private:
  struct loop;
  std::shared_ptr<loop> loop_;
  std::jthread thread_;
};

}  // namespace lifering::cluster_detail
