// Starting the library's threads, and waiting for them.
#pragma once

#include <pthread.h>
#include <signal.h>

#include <asio/io_context.hpp>
#include <future>
#include <memory>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

namespace lifering::shards::detail {

/// A thread that runs the context, with all signals blocked.
inline std::jthread run_on_thread(asio::io_context& io, const char* name) {
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  const auto restore = [](sigset_t* mask) { pthread_sigmask(SIG_SETMASK, mask, nullptr); };
  const std::unique_ptr<sigset_t, decltype(restore)> guard(&before, restore);
  return std::jthread([&io, name] {
    pthread_setname_np(pthread_self(), name);
    io.run();
  });
}

/// Calls `begin` with a callback, and waits until that is called.
std::string wait_for_callback(std::error_code& error, auto begin) {
  const auto promise = std::make_shared<std::promise<std::string>>();
  auto result = promise->get_future();
  begin([promise, &error](std::error_code code, std::string bytes) {
    error = code;
    promise->set_value(std::move(bytes));
  });
  return result.get();
}

/// Calls a function that takes an std::error_code, and throws what it reports.
std::string or_throw(auto call) {
  std::error_code error;
  std::string result = call(error);
  if (error) throw std::system_error(error);
  return result;
}

}  // namespace lifering::shards::detail
