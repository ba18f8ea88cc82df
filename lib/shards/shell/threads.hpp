// Starting the library's threads, and waiting for them.
#pragma once

#include <pthread.h>

#include <asio/io_context.hpp>
#include <future>
#include <lifering/shards.hpp>
#include <memory>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "base/signals_blocked.hpp"

namespace lifering::shards::detail {

/// A thread that runs the context, with all signals blocked.
inline std::jthread run_on_thread(asio::io_context& io, const char* name) {
  const base::signals_blocked blocked;
  return std::jthread([&io, name] {
    pthread_setname_np(pthread_self(), name);
    io.run();
  });
}

/// Calls `begin` with a callback, waits until that is called, and returns what it was given.
result<std::string> wait_for_callback(auto begin) {
  const auto promise = std::make_shared<std::promise<result<std::string>>>();
  auto outcome = promise->get_future();
  begin([promise](std::error_code error, std::string bytes) {
    promise->set_value(result_of(error, std::move(bytes)));
  });
  return outcome.get();
}

}  // namespace lifering::shards::detail
