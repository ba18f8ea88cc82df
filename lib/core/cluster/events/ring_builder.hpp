// The thread `lifering-ring`, which builds the rings that would block a strand for too long.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/execution_context.hpp>
#include <asio/query.hpp>
#include <optional>

#include "base/threads/mutex.hpp"
#include "cluster/loop_thread.hpp"

namespace lifering::cluster_detail {

/// There is one ring_builder for each execution context (it is an Asio service), and all members on
/// that context build their rings on its one thread. With a thread for each member, hundreds of
/// members in one process would take CPU time away from the thread that responds to probes.
///
/// The thread starts with the first build and ends with the context.
class ring_builder final : public asio::execution_context::service {
 public:
  /// Asio looks up a service of an execution context by this type and this id.
  using key_type = ring_builder;
  static inline asio::execution_context::id id;

  /// The service of the executor's context. Thread-safe.
  static ring_builder& of(const asio::any_io_executor& executor) {
    return asio::use_service<ring_builder>(asio::query(executor, asio::execution::context));
  }

  explicit ring_builder(asio::execution_context& owner) : service(owner) {}

  /// The thread's executor. Throws std::system_error if no thread can be started. Thread-safe.
  asio::any_io_executor executor() {
    const base::unique_lock lock(mutex_);
    if (!thread_) thread_.emplace("lifering-ring");
    return thread_->executor();
  }

  // No lock: the context is being destroyed, so no thread calls executor() any more.
  void shutdown() override LIFERING_NO_THREAD_SAFETY_ANALYSIS { thread_.reset(); }

 private:
  base::mutex mutex_;
  std::optional<loop_thread> thread_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::cluster_detail
