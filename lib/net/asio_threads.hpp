// Lets the library's private copy of Asio see the thread-local state of the program's copy.
#pragma once

#include <asio/detail/thread_context.hpp>

namespace lifering::net {

/// Functions that read the application's copy of Asio's thread-local stack of running contexts. We
/// need them when the application runs the io_context; asio.cpp explains why.
struct program_threads {
  /// Returns the entry of that context if this thread is running it, and otherwise null.
  asio::detail::thread_info_base* (*contains)(asio::detail::thread_context* context);
  asio::detail::thread_info_base* (*top)();  ///< The innermost context's entry, or null.
};

/// Registers these functions. Call it, from any thread, before using an executor of the
/// application.
void ask_program_threads(const program_threads& program);

}  // namespace lifering::net
