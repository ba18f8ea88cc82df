// Lets the library's private copy of Asio see the thread-local state of the program's copy.
#pragma once

#include <asio/detail/thread_context.hpp>

namespace lifering::net {

/// Accessors of Asio's per-thread stack of running contexts. When the program runs the io_context,
/// that stack is in the program's copy of Asio.
struct program_threads {
  /// The thread's entry for a context, or null.
  asio::detail::thread_info_base* (*contains)(asio::detail::thread_context* context);
  asio::detail::thread_info_base* (*top)();  ///< The innermost context's entry, or null.
};

/// Registers the accessors. Call it, from any thread, before using an executor of the program.
void ask_program_threads(const program_threads& program);

}  // namespace lifering::net
