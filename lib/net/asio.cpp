// Compiles Asio once for the whole library. This copy is private, so the application can have its
// own. If the application gives us no executor, its Asio may even be another version.
#include "net/asio_threads.hpp"

#include <atomic>

namespace {

std::atomic<decltype(lifering::net::program_threads::contains)> program_contains{nullptr};
std::atomic<decltype(lifering::net::program_threads::top)> program_top{nullptr};

}  // namespace

namespace asio::detail {

using thread_stack = call_stack<thread_context, thread_info_base>;

// Asio keeps a thread-local stack of the io_contexts that a thread is running, and each copy of
// Asio has its own stack. These two functions replace Asio's accessors: they look in our stack
// first, and then in the application's. Without that, our sockets would crash in
// scheduler::compensating_work_started() when the application runs the io_context.

template <>
thread_info_base* thread_stack::contains(thread_context* key) {
  for (const context* each = top_; each != nullptr; each = each->next_) {
    if (each->key_ == key) return each->value_;
  }
  const auto ask = program_contains.load(std::memory_order_relaxed);
  return ask != nullptr ? ask(key) : nullptr;
}

template <>
thread_info_base* thread_stack::top() {
  if (const context* innermost = top_) return innermost->value_;
  const auto ask = program_top.load(std::memory_order_relaxed);
  return ask != nullptr ? ask() : nullptr;
}

}  // namespace asio::detail

#include <asio/impl/src.hpp>

namespace lifering::net {

void ask_program_threads(const program_threads& program) {
  // If the linker has merged the two copies of Asio, the application's functions are ours, and
  // calling them would recurse for ever.
  if (program.contains == &asio::detail::thread_stack::contains) return;
  program_contains = program.contains;
  program_top = program.top;
}

}  // namespace lifering::net
