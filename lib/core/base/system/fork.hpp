// Helpers for surviving fork(). A child process has copies of our objects, but none of our threads,
// so it must not wait for those threads or for locks that they held. Our sockets are closed there
// already (see sockets.hpp), so the destructor of a public object only has to leak its state.
#pragma once

#include <unistd.h>

#include <atomic>
#include <memory>
#include <utility>

namespace lifering::base {

/// Remembers the process in which it was constructed, to tell later whether we are in a forked
/// child.
class fork_detector {
 public:
  bool is_forked_child() const noexcept { return creator_pid_ != ::getpid(); }

 private:
  pid_t creator_pid_ = ::getpid();
};

/// Keeps an object alive permanently, because its destructor would hang in a forked child. The
/// object stays reachable from a global, so that leak checkers do not report it.
inline void leak_on_purpose(std::shared_ptr<void> object) {
  /// A node of the linked list of all objects that were leaked on purpose.
  struct leaked {
    std::shared_ptr<void> object;
    leaked* previous = nullptr;
  };
  static std::atomic<leaked*> last{nullptr};
  auto* added = new leaked{std::move(object)};
  added->previous = last.exchange(added);
}

}  // namespace lifering::base
