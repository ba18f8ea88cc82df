// Asio itself, compiled once for the whole library and private to it: the program may have another
// copy, and even another version where it gives us no executor.
#include "net/asio_threads.hpp"

#include <atomic>

namespace {

std::atomic<decltype(lifering::net::program_threads::contains)> program_contains{nullptr};
std::atomic<decltype(lifering::net::program_threads::top)> program_top{nullptr};

}  // namespace

namespace asio::detail {

using thread_stack = call_stack<thread_context, thread_info_base>;

// As Asio's own functions, but they fall back to the program's copy of Asio. Without that a socket
// of ours on the program's io_context crashes in scheduler::compensating_work_started().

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
  // If the linker has merged the two copies, falling back would recurse.
  if (program.contains == &asio::detail::thread_stack::contains) return;
  program_contains = program.contains;
  program_top = program.top;
}

}  // namespace lifering::net
