// Linked into every program that is built with ThreadSanitizer, so that a test can signal it at
// any moment of its start.
//
// The sanitizer of g++ 12 allocates a thread's table of pending signals in the thread's first
// blocking call, and loses a signal that interrupts this allocation. The main thread therefore
// makes such a call before the program can have a handler.
#include <poll.h>

namespace {

[[gnu::constructor]] void prepare_sanitizer_for_signals() {
  ::poll(nullptr, 0, 0);
}

}  // namespace
